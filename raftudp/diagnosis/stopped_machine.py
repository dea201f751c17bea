"""Explains a user's state machine that has not enough memory for a command."""

from collections.abc import Iterable
from typing import Final, NamedTuple

from raftudp.diagnosis.advice import MACHINE_STOPPED, SKIP
from raftudp.diagnosis.commands import Site, client_command
from raftudp.diagnosis.finding import Finding
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.limits import STATUS_TEXT_BYTES_MAXIMUM

_INDEX: Final = "machine_stopped_at"
_CLASS: Final = "class:"


class StoppedMachine(NamedTuple):
    """A state machine that ran out of memory for a command. A replica applies nothing until this
    command is executed or skipped.
    """

    name: str
    """The name of the state machine's class."""
    stopped_at: int
    """The log index of the command that raised MemoryError."""

    def figures(self) -> dict[str, int]:
        """Encode the class name and the log index as named values for a `DiagnosisAnswer`."""
        name = (_CLASS + self.name).encode()[:STATUS_TEXT_BYTES_MAXIMUM].decode(errors="ignore")
        return {_INDEX: self.stopped_at, name: 1}

    def finding(self, servers: Iterable[str], site: Site | None = None) -> Finding:
        """Return the finding that the state machine has stopped on `servers`. If `site` is given,
        the finding offers the `raftudp skip` command.
        """
        found = MACHINE_STOPPED.found(servers=servers, machine=self.name, index=self.stopped_at)
        if site is None:
            return found
        command = client_command(site, "skip", str(self.stopped_at))
        return found._replace(remedy=command.remedy(SKIP, site.places))


def stopped_machine(diagnosis: DiagnosisAnswer) -> StoppedMachine | None:
    """Decode the stopped state machine in a replica's diagnosis. Returns None if the
    machine runs.
    """
    figures = dict(diagnosis.figures)
    if _INDEX not in figures:
        return None
    name = next((name for name in figures if name.startswith(_CLASS)), "")
    return StoppedMachine(name.removeprefix(_CLASS), figures[_INDEX])
