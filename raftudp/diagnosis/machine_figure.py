"""How a server reports that it runs a user's state machine, and an empty server which one."""

from collections.abc import Iterable
from typing import Final

from raftudp.core.store.commands import UseMachine
from raftudp.diagnosis.figures import machine_as_received, measurements_of
from raftudp.diagnosis.measurements import ReportedMachine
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
    reported = measurements_of(answer).machine
    expected = machine_as_received(ReportedMachine(machine.name, machine.version))
    return reported is not None and reported != expected


def any_has_machine(answers: Iterable[DiagnosisAnswer]) -> bool:
    """Whether one of these servers reports that it was started with `--machine`."""
    return any(measurements_of(answer).has_machine for answer in answers)
