"""How an empty server reports which user-defined state machine it is configured to run."""

from __future__ import annotations

from typing import Final

from raftudp.core.store.commands import UseMachine
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.limits import STATUS_TEXT_BYTES_MAXIMUM

_PREFIX: Final = "machine:"


def machine_figure(machine: UseMachine | None) -> dict[str, int]:
    """Return a diagnosis value that is named after the state machine's class and holds its
    version.
    """
    name, version = (machine.name, machine.version) if machine else ("", 0)
    return {(_PREFIX + name).encode()[:STATUS_TEXT_BYTES_MAXIMUM].decode(errors="ignore"): version}


def runs_other_machine(answer: DiagnosisAnswer, machine: UseMachine) -> bool:
    """Whether a server reports that it does not run `machine`. Earlier versions report nothing."""
    told = {name: value for name, value in answer.figures if name.startswith(_PREFIX)}
    return bool(told) and told != machine_figure(machine)
