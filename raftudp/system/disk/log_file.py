"""Reads and writes one segment of the log: a file of fixed size, filled with zeros at first, to
which batches of records are added.

The first batch has one record, the header. A batch takes one write and one sync, and the next one
is written only after that sync returned. So only the last batch of the last segment can be
incomplete after a crash.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from raftudp.errors import DamageError, DecodeError
from raftudp.limits import LARGE_BATCH_BYTES, MIB, SECTOR_BYTES, SEGMENT_NUMBER_MAXIMUM
from raftudp.system.disk.expected_files import Sample
from raftudp.system.disk.files import File, Files, number_in_name
from raftudp.system.disk.log_records import (
    HEAD_BYTES,
    BadRecord,
    Header,
    Record,
    RecordBoundary,
    RecordType,
    frame,
    header_from,
    header_record,
    unframe,
)
from raftudp.system.disk.sectors import ROOM, Sectors, sectors_of, to_sectors

PREFIX: Final = "log-"
_DIGITS: Final = len(str(SEGMENT_NUMBER_MAXIMUM))
_ORIGIN: Final = RecordBoundary(0, 0)
"""The sequence number and initial checksum with which every segment's header record is encoded."""
_LENGTH_BYTES: Final = 4
_ZEROS: Final = bytes(MIB)


def segment_name(number: int) -> str:
    """The name of a segment's file."""
    return f"{PREFIX}{number:0{_DIGITS}}"


def segment_number(name: str) -> int | None:
    """The number in the name of a segment's file; None for any other file."""
    return number_in_name(name, PREFIX, _DIGITS)


def segment_numbers(files: Files) -> list[int]:
    """The numbers of the segments in a directory, in ascending order."""
    numbers = map(segment_number, files.names())
    return sorted(filter(None, numbers))


# ---- writing


class Segment:
    """A segment that is being written."""

    def __init__(self, file: File, header: Header, header_sector: bytes) -> None:
        """Continue writing `file`, which has only `header_sector`, the encoded `header`."""
        self.header = header
        self.place = header.before
        """The sequence number and the initial checksum of the next record."""
        self.sample = Sample(header.size_bytes, (0, header_sector))
        """The latest sector that was written. An older copy of the file lacks it."""
        self._file = file
        self._sector = 1
        self._batches = 0

    @property
    def has_large_batches(self) -> bool:
        """Whether the batches that were added are large on average."""
        return 0 < self._batches * LARGE_BATCH_BYTES <= self._sector * SECTOR_BYTES

    def fits(self, batch_bytes: int) -> bool:
        """Whether a batch of this size still fits."""
        free = self.header.size_bytes // SECTOR_BYTES - self._sector
        return batch_bytes <= free * ROOM

    def append(self, records: list[Record]) -> None:
        """Write records as one batch and wait until they are durable. After an OSError it is
        unknown whether they are, and nothing more may be written. Raises FileNotFoundError if the
        file was deleted.
        """
        batch, place = frame(records, self.place)
        data = to_sectors(batch)
        self._file.write(self._sector * SECTOR_BYTES, data)
        self._file.sync()
        if not self._file.is_linked():
            raise FileNotFoundError(2, "the log was deleted while it was in use")

        self.place = place
        self._sector += len(data) // SECTOR_BYTES
        self._batches += 1
        self.sample.part = ((self._sector - 1) * SECTOR_BYTES, data[-SECTOR_BYTES:])

        if len(data) >= LARGE_BATCH_BYTES:
            self._file.release_cache(self._sector * SECTOR_BYTES)

    def close(self) -> None:
        self._file.mark_changed()  # its size never changes
        self._file.close()


def size_for(batch_bytes: int, size_bytes: int) -> int:
    """The size of a segment that has room for its header and this batch: at least `size_bytes`."""
    return max(size_bytes, (1 + sectors_of(batch_bytes)) * SECTOR_BYTES)


def make_segment(files: Files, header: Header, name: str, *, for_large_batches: bool) -> Segment:
    """Create a segment file that contains its header, followed by zeros. The content is synced, but
    the directory entry is not.

    Writing the zeros in advance means that later syncs need not update the file system's metadata.
    That pays off only for many small batches, because the disk writes each byte twice. With
    `for_large_batches`, the space is therefore only reserved, if possible.
    """
    file = files.create(name)
    size = header.size_bytes
    if not (for_large_batches and file.reserve(size)):
        for offset in range(0, size, len(_ZEROS)):
            file.write(offset, _ZEROS[: size - offset])

    batch, _ = frame([header_record(header)], _ORIGIN)
    data = to_sectors(batch)
    assert len(data) == SECTOR_BYTES, "a header fits one sector"

    file.write(0, data)
    file.sync()
    return Segment(file, header, data)


# ---- reading


class SegmentContent(NamedTuple):
    """The content of a segment."""

    header: Header
    records: list[Record]
    place: RecordBoundary
    """The sequence number and initial checksum for a record that follows the last one."""
    is_torn: bool
    """Whether an incomplete write, left by a crash, follows the last record."""


def read_header(file: File, number: int) -> Header:
    """The header of segment `number`. Raises DamageError if the file does not start with it."""
    data = file.read(0, SECTOR_BYTES)
    name = segment_name(number)
    sectors = Sectors(data) if len(data) >= SECTOR_BYTES else None
    if sectors is None or not sectors.begins(0):
        raise DamageError(f"{name} has no header")

    batch, _ = sectors.batch_at(0)
    try:
        record, end, _ = unframe(batch, 0, _ORIGIN)
        header = header_from(record.payload)
    except BadRecord, DecodeError:
        raise DamageError(f"{name} has no valid header") from None

    if (
        record.type is not RecordType.HEADER
        or header.number != number
        or not _is_padding(batch, end)
    ):
        raise DamageError(f"{name} has the header of another segment")
    if header.size_bytes != file.size() or header.size_bytes % SECTOR_BYTES:
        raise DamageError(
            f"{name} has {file.size()} bytes, and had {header.size_bytes} when it was created"
        )
    return header


def read_segment(file: File, number: int, until: RecordBoundary | None) -> SegmentContent:
    """Read a segment up to `until`, the end that the next segment's header records. For the last
    segment, `until` is None and the last write may be incomplete. Raises DamageError if records are
    missing.
    """
    header = read_header(file, number)
    sectors = Sectors(file.read(0, header.size_bytes))
    reader = _Reader(sectors, number, header.before)

    records = []
    if reader.place != until:
        for record in reader.records():
            records.append(record)
            if reader.place == until:
                break

    if until is not None and reader.place != until:
        raise DamageError(f"{segment_name(number)} ends before segment {number + 1} begins")
    return SegmentContent(header, records, reader.place, reader.is_torn)


def read_end(file: File, header: Header) -> RecordBoundary:
    """Where the valid records of a segment end. The segment may be damaged, or still be written."""
    sectors = Sectors(file.read(0, header.size_bytes))
    reader = _Reader(sectors, header.number, header.before)
    with suppress(DamageError):
        for _ in reader.records():
            pass
    return reader.place


class _Reader:
    """Reads the batches of a segment."""

    def __init__(self, sectors: Sectors, number: int, place: RecordBoundary) -> None:
        self.place = place
        self.is_torn = False
        self._sectors = sectors
        self._name = segment_name(number)

    def records(self) -> Iterator[Record]:
        """Yield the records after the header. Raises DamageError if they are followed by anything
        but the end of the segment or an incomplete write.
        """
        sectors = self._sectors
        sector = 1  # after the header
        while sector < len(sectors):
            if sectors.is_zero(sector):
                self._check_end(sector)
                return
            if not sectors.begins(sector):
                raise self._damage(sector)

            batch, end = sectors.batch_at(sector)
            offset = 0
            while not _is_padding(batch, offset):
                try:
                    record, next_offset, place = unframe(batch, offset, self.place)
                except BadRecord as bad:
                    self._check_bad_record(sector, offset, bad.needed)
                    return

                self.place = place
                offset = next_offset
                if record.type is RecordType.HEADER:
                    raise self._damage(sector)
                yield record
            sector = end

    def _check_end(self, sector: int) -> None:
        """Check that the segment may end at `sector`, which was never written. Any later written
        sectors must belong to one incomplete batch that lost its first sector in a crash. Raises
        DamageError otherwise.
        """
        sectors = self._sectors
        if sectors.is_all_zero_from(sector):
            return
        if sectors.any_begins_after(sector):
            raise self._damage(sector)
        self.is_torn = True

    def _check_bad_record(self, sector: int, offset: int, needed: int) -> None:
        """Set `is_torn` if an invalid record comes from an interrupted write; otherwise raise
        DamageError.

        A write was interrupted only if a sector of the record was never written and no later batch
        exists, because a batch is written only after the previous batch is durable.
        """
        sectors = self._sectors
        first = sector + offset // ROOM
        last = sector + (offset + needed - 1) // ROOM
        if last >= len(sectors) or sectors.any_begins_after(sector):
            raise self._damage(sector)
        if not any(sectors.is_zero(each) for each in range(first, last + 1)):
            raise self._damage(sector)
        self.is_torn = True

    def _damage(self, sector: int) -> DamageError:
        return DamageError(
            f"{self._name} is damaged in the batch at byte {sector * SECTOR_BYTES}, after record"
            f" {self.place.sequence}"
        )


def _is_padding(batch: bytes, offset: int) -> bool:
    """Whether the batch ends at this offset: the rest is shorter than a sector, and all zeros."""
    rest = batch[offset : offset + ROOM]
    if rest[:_LENGTH_BYTES].strip(b"\0"):
        return False
    return len(batch) - offset < ROOM and not rest.strip(b"\0")


assert HEAD_BYTES < ROOM
