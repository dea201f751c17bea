"""How a replica reports that it gave up committed entries which its leader lacked."""

from typing import Final, NamedTuple

from raftudp.diagnosis import advice
from raftudp.diagnosis.finding import Finding

_PREFIX: Final = "writes_lost:"


class LostWrites(NamedTuple):
    """Where a replica has put the data that its leader lacked."""

    folder: str | None
    """The name of the folder in its data directory; None if it kept no data."""

    def figures(self) -> dict[str, int]:
        """Encode the report as a named value for a `DiagnosisAnswer`."""
        return {_PREFIX + (self.folder or ""): 1}

    def finding(self, server: str) -> Finding:
        """Return the finding about the replica `server`."""
        if self.folder is None:
            return advice.WRITES_LOST.found(servers=[server])
        return advice.WRITES_SET_ASIDE.found(servers=[server], folder=self.folder)
