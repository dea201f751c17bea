"""The format of a backup: a header line in JSON, then the stream of a snapshot
(`encoding.snapshots`).

The last record of the stream is a digest of everything before it, so a reader can tell a complete
backup from a part of one.
"""

from __future__ import annotations

import codecs
import json
import zlib
from collections.abc import Container, Iterator
from datetime import UTC, datetime
from itertools import starmap
from typing import BinaryIO, Final, NamedTuple

from raftudp.administration.backup_places import BackupSource, Destination
from raftudp.consensus.vocabulary import Cluster
from raftudp.encoding.snapshots import SnapshotDecoder
from raftudp.errors import BackupError, DecodeError
from raftudp.feature_level import KEYSPACE
from raftudp.limits import KIB
from raftudp.store.keys.items import Item
from raftudp.store.keys.leases import lease_from
from raftudp.store.keys.records import KeyValue, head_bytes, index_of, key_value_of
from raftudp.store.keys.shared_leases import lease_id
from raftudp.store.keys.slices import LeasesSlice, RecordsSlice
from raftudp.store.slices import MachineSlice, RevisionsSlice, SharedLeasesSlice, Slice
from raftudp.version import __version__

FORMAT: Final = 2
"""The highest one that this version reads. It writes it only from the feature level `KEYSPACE` on,
so that older versions can restore all other backups, and say clearly why they can't restore these.
"""
_NAME: Final = "raftudp_backup"
FIRST_BYTES: Final = f'{{"{_NAME}":'.encode()
"""Every backup begins with these."""
_LINE_BYTES_MAXIMUM: Final = 1 * KIB
_READ_BYTES: Final = 256 * KIB


class BackupFacts(NamedTuple):
    """Facts about a backup."""

    made_at: str
    """UTC, in the format of ISO 8601."""
    made_by: str
    """The version of raftudp."""
    cluster: Cluster
    """The cluster from which it was made."""
    index: int  # type: ignore[assignment]  # hides tuple.index
    """The last log index that it includes."""
    term: int
    keys: int
    size_bytes: int
    """Of the file."""
    machine: str = ""
    """The user's own state machine whose data it has besides the keys."""
    leased: frozenset[bytes] = frozenset()
    """The keys with a time to live. They are not restored."""
    latest_token: int = 0
    """The latest fencing token; 0 if there is none."""
    revision: int = 0
    """The revision that etcd's clients saw; 0 below the feature level `KEYSPACE`."""
    shared_leases: tuple[tuple[int, int], ...] = ()
    """The ID of each, and its time to live in milliseconds."""

    @property
    def size_text(self) -> str:
        """For messages, such as "3 keys, 120 bytes"."""
        return f"{self.keys} key{'' if self.keys == 1 else 's'}, {self.size_bytes} bytes"


class BackupWriter:
    """Writes one backup to its destination; raises OSError if that can't be written."""

    def __init__(self, destination: Destination) -> None:
        self._destination = destination
        self._made_at = datetime.now(UTC).isoformat(timespec="seconds")
        self._begin()

    def restart(self) -> None:
        """Discard what was written, because the next blocks are from another moment."""
        self._destination.restart()
        self._begin()

    def _begin(self) -> None:
        self._contents = _Contents()
        self._size_bytes = 0
        self._first_bytes = b""
        """The beginning of the stream, until it tells the format."""

    def _write_line(self, level: int) -> None:
        facts: dict[str, object] = {
            _NAME: FORMAT if level >= KEYSPACE else 1,
            "made_at": self._made_at,
            "made_by": __version__,
        }
        self._write((json.dumps({**facts, "check": _check(facts)}) + "\n").encode())

    def write(self, data: bytes) -> None:
        """Add bytes of the stream; raises DecodeError if they are not valid."""
        for taken in self._contents.decoder.feed(data):
            self._contents.add(taken)
        head = self._contents.decoder.head
        if self._size_bytes:
            self._write(data)
        elif head is None:
            self._first_bytes += data
        else:
            self._write_line(head.level)
            self._write(self._first_bytes + data)

    def _write(self, data: bytes) -> None:
        self._size_bytes += len(data)
        self._destination.write(data)

    @property
    def is_complete(self) -> bool:
        """Whether the end of the stream was written, and its digest is correct."""
        return self._contents.decoder.is_complete

    def finish(self) -> BackupFacts:
        """Finish the complete backup."""
        facts = self._contents.facts(
            self._destination, self._made_at, __version__, self._size_bytes
        )
        self._destination.finish()
        return facts


class _Contents:
    """Collects the facts about a backup while it is written or read."""

    def __init__(self) -> None:
        self.decoder = SnapshotDecoder()
        self._keys = self._latest_token = 0
        self._machine = ""
        self._leased: list[bytes] = []
        self._revision = 0
        self._shared_leases: list[tuple[int, int]] = []

    def add(self, taken: Slice) -> None:
        """Add the next slice."""
        if isinstance(taken, RecordsSlice):
            self._keys += len(taken.keys)
        elif isinstance(taken, LeasesSlice):
            self._leased += taken.keys
            self._latest_token = taken.latest_token
        elif isinstance(taken, SharedLeasesSlice):
            for name, record in zip(*taken, strict=True):
                self._shared_leases.append((lease_id(name), lease_from(record).ttl_ms))
        elif isinstance(taken, RevisionsSlice):
            self._revision = taken.changed_at + taken.revisions.offset
        elif isinstance(taken, MachineSlice):
            self._machine = taken.name

    def facts(self, name: object, made_at: str, made_by: str, size_bytes: int) -> BackupFacts:
        """Of the complete backup. Raises BackupError if it is empty."""
        head = self.decoder.head
        assert head is not None and self.decoder.is_complete
        if head.opened is None:
            raise BackupError(
                f"The backup {name} is empty: its cluster was never open to clients. Use another"
                " backup."
            )
        return BackupFacts(
            made_at,
            made_by,
            head.opened,
            head.index,
            head.term,
            self._keys,
            size_bytes,
            self._machine,
            frozenset(self._leased),
            self._latest_token,
            self._revision,
            tuple(self._shared_leases),
        )


def verify(path: BackupSource) -> BackupFacts:
    """Read and check all of a backup; raises BackupError if it is incomplete or damaged."""
    contents = _Contents()
    try:
        with path.open("rb") as file:
            made_at, made_by = _read_line(path, file)
            for taken in _slices(path, file, contents.decoder):
                contents.add(taken)
            return contents.facts(path, made_at, made_by, file.tell())
    except OSError as error:
        raise BackupError(
            f"{path} can't be read ({error.strerror}). Check the name of the backup."
        ) from None


def items(path: BackupSource, leased: Container[bytes] = ()) -> Iterator[Item]:
    """The keys of a verified backup, in order, without those in `leased`. Raises BackupError if it
    has changed since.
    """
    for key, record in _records(path, leased):
        yield Item(key, record[head_bytes(record) :], index_of(record))


def restored_keys(path: BackupSource, facts: BackupFacts) -> Iterator[Item | KeyValue]:
    """The keys that a restore writes. With their numbers, if the backup has any."""
    if facts.revision:
        return starmap(key_value_of, _records(path, facts.leased))
    return items(path, facts.leased)


def _records(path: BackupSource, leased: Container[bytes]) -> Iterator[tuple[bytes, bytes]]:
    for taken in _read_again(path):
        if isinstance(taken, RecordsSlice):
            yield from (pair for pair in zip(*taken, strict=True) if pair[0] not in leased)


def machine(path: BackupSource) -> MachineSlice | None:
    """The whole state of the user's own state machine in a verified backup; None if it has none."""
    pieces = [one for one in _read_again(path) if isinstance(one, MachineSlice) and one.version]
    return pieces[0]._replace(data=b"".join(one.data for one in pieces)) if pieces else None


def _read_again(path: BackupSource) -> Iterator[Slice]:
    try:
        with path.open("rb") as file:
            _read_line(path, file)
            yield from _slices(path, file, SnapshotDecoder())
    except OSError as error:
        raise BackupError(f"{path} can't be read any more ({error.strerror}).") from None


def _read_line(path: BackupSource, file: BinaryIO) -> tuple[str, str]:
    """Read the header: when the backup was made, and by which version."""
    line = file.readline(_LINE_BYTES_MAXIMUM)
    if line.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF8)):
        raise BackupError(
            f"{path} can't be used: it was converted to text, as `>` does in Windows PowerShell."
            " Make the backup again in cmd.exe."
        )
    try:
        facts = json.loads(line)
        written = facts[_NAME]
    except (ValueError, KeyError, TypeError, RecursionError):
        raise BackupError(
            f"{path} is not a backup. Give a file that `raftudp backup` made."
        ) from None
    if type(written) is int and written > FORMAT:
        raise BackupError(
            f"{path} has format {written}, and this version of raftudp reads formats up to"
            f" {FORMAT}. Use the version that made it, or a later one."
        )
    made_at, made_by = facts.get("made_at"), facts.get("made_by")
    check = facts.pop("check", None)
    if check != _check(facts) or type(made_at) is not str or type(made_by) is not str:
        raise BackupError(f"{path} is damaged in its first line. Use another backup.")
    return made_at, made_by


def _slices(path: BackupSource, file: BinaryIO, decoder: SnapshotDecoder) -> Iterator[Slice]:
    try:
        while data := file.read(_READ_BYTES):
            yield from decoder.feed(data)
    except DecodeError as error:
        raise BackupError(f"{path} is damaged ({error}). Use another backup.") from None
    if not decoder.is_complete:
        raise BackupError(f"{path} is incomplete: its end is missing. Use another backup.")


def _check(facts: dict[str, object]) -> int:
    return zlib.crc32(json.dumps(facts, sort_keys=True).encode())
