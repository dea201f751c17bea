"""How a replica reports that it gave up committed entries which its leader lacked."""

from typing import NamedTuple

from raftudp.diagnosis import advice
from raftudp.diagnosis.finding import Finding


class LostWrites(NamedTuple):
    """Where a replica has put the data that its leader lacked."""

    folder: str | None
    """The name of the folder in its data directory; None if it kept no data."""

    def finding(self, server: str) -> Finding:
        """Return the finding about the replica `server`."""
        if self.folder is None:
            return advice.WRITES_LOST.found(servers=[server])
        return advice.WRITES_SET_ASIDE.found(servers=[server], folder=self.folder)
