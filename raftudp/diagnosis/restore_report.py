"""The report on an unfinished restore that a replica includes in its `DiagnosisAnswer`."""

from typing import Final, NamedTuple

from raftudp.limits import STATUS_TEXT_BYTES_MAXIMUM

_FILE: Final = "restore:"
"""The prefix of the `DiagnosisAnswer.figures` entry that reports a restore's progress. The entry is
named `restore:<backup file>`, and its value is the percentage restored.
"""
_FLAGS: Final = "restore"
_INTERRUPTED: Final = 1
_CLOSED: Final = 2
_PLACEHOLDER: Final = 4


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

    def figures(self) -> dict[str, int]:
        """Encode the report as named values for a `DiagnosisAnswer`. Only the end of a long file
        name is kept.
        """
        file = "".join(each if each.isprintable() else "?" for each in self.file)
        if len(file.encode()) > (room := STATUS_TEXT_BYTES_MAXIMUM - len(_FILE)):
            file = "..." + file.encode()[len("...") - room :].decode(errors="ignore")
        flags = 0
        if self.is_interrupted:
            flags |= _INTERRUPTED
        if self.is_closed:
            flags |= _CLOSED
        if self.is_placeholder:
            flags |= _PLACEHOLDER
        return {_FLAGS: flags, _FILE + file: self.percent}

    @property
    def effect(self) -> str:
        """The effect of the restore on reads and writes, as the beginning of a sentence."""
        if self.is_closed:
            return "Reads and writes are refused"
        return "Reads get the earlier data, and writes are refused"
