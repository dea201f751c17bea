"""How much data the servers hold, and how much they may hold."""

from typing import NamedTuple

from raftudp.common.sizes import size_text
from raftudp.diagnosis.figures import measurements_of
from raftudp.formats.wire.admin_messages import DiagnosisAnswer

NEARLY_FULL_PERCENT = 80


class DataUse(NamedTuple):
    """The amount of data on one server, and its limit. The names are those of its metrics and of
    the JSON fields.
    """

    keys: int
    data_bytes: int
    data_memory_bytes: int
    data_bytes_maximum: int

    @property
    def text(self) -> str:
        """The number of keys, their memory and its limit, as a short text."""
        keys = "1 key uses" if self.keys == 1 else f"{self.keys:,} keys use"
        used = size_text(self.data_memory_bytes)
        maximum = size_text(self.data_bytes_maximum)
        return f"{keys} {used} of {maximum}"

    @property
    def is_nearly_full(self) -> bool:
        """Whether the data uses at least `NEARLY_FULL_PERCENT` percent of its memory limit."""
        return self.data_memory_bytes * 100 >= self.data_bytes_maximum * NEARLY_FULL_PERCENT


def data_use(diagnosis: DiagnosisAnswer | None) -> DataUse | None:
    """How full a server's store is; None if it has not answered, or has not measured that yet."""
    measured = measurements_of(diagnosis)
    if (
        measured.keys is None
        or measured.data_bytes is None
        or measured.data_memory_bytes is None
        or measured.data_bytes_maximum is None
    ):
        return None

    return DataUse(
        keys=measured.keys,
        data_bytes=measured.data_bytes,
        data_memory_bytes=measured.data_memory_bytes,
        data_bytes_maximum=measured.data_bytes_maximum,
    )
