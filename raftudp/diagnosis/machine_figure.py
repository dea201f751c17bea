"""How a server reports that it runs a user's state machine, and an empty server which one."""

from collections.abc import Iterable
from typing import Final

from raftudp.core.store.commands import UseMachine
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.limits import STATUS_TEXT_BYTES_MAXIMUM

HAS_MACHINE: Final = "has_machine"
_PREFIX: Final = "machine:"


def machine_figure(machine: UseMachine | None) -> dict[str, int]:
    """Return a diagnosis value that is named after the state machine's class and holds its
    version.
    """
    name, version = (machine.name, machine.version) if machine else ("", 0)
    return {(_PREFIX + name).encode()[:STATUS_TEXT_BYTES_MAXIMUM].decode(errors="ignore"): version}


def runs_other_machine(answer: DiagnosisAnswer, machine: UseMachine) -> bool:
    """Whether a server reports that it does not run `machine`. Only an empty one tells."""
    told = {name: value for name, value in answer.figures if name.startswith(_PREFIX)}
    return bool(told) and told != machine_figure(machine)


def any_has_machine(answers: Iterable[DiagnosisAnswer]) -> bool:
    """Whether one of these servers reports that it was started with `--machine`."""
    return any(figure.name == HAS_MACHINE for answer in answers for figure in answer.figures)
