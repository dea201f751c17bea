"""The report on an unfinished restore that a replica includes in its `DiagnosisAnswer`."""

from typing import NamedTuple


class RestoreReport(NamedTuple):
    """A running or interrupted restore."""

    file: str
    percent: int
    """The percentage of the backup's keys that the replica has received."""
    is_interrupted: bool
    """Whether the `raftudp restore` process has ended without finishing, or is blocked."""
    is_closed: bool
    """Whether reads are refused as well as writes, because the cluster had no data before the
    restore.
    """
    is_placeholder: bool = False
    """Whether `raftudp restore` has only created the cluster so far, so that the options of the
    restore are not known.
    """

    @property
    def effect(self) -> str:
        """The effect of the restore on reads and writes, as the beginning of a sentence."""
        if self.is_closed:
            return "Reads and writes are refused"
        return "Reads get the earlier data, and writes are refused"
