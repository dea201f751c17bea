"""Explains a user's state machine that has not enough memory for a command."""

from collections.abc import Iterable
from typing import NamedTuple

from raftudp.diagnosis.advice import MACHINE_STOPPED, SKIP
from raftudp.diagnosis.commands import Site, client_command
from raftudp.diagnosis.finding import Finding


class StoppedMachine(NamedTuple):
    """A state machine that ran out of memory for a command. A replica applies nothing until this
    command is executed or skipped.
    """

    name: str
    """The name of the state machine's class."""
    stopped_at: int
    """The log index of the command that raised MemoryError."""

    def finding(self, servers: Iterable[str], site: Site | None = None) -> Finding:
        """Return the finding that the state machine has stopped on `servers`. If `site` is given,
        the finding offers the `raftudp skip` command.
        """
        found = MACHINE_STOPPED.found(servers=servers, machine=self.name, index=self.stopped_at)
        if site is None:
            return found
        command = client_command(site, "skip", str(self.stopped_at))
        return found._replace(remedy=command.remedy(SKIP, site.places))
