"""Reads a data directory at the start of a replica. The result is everything that was acknowledged,
or nothing.

The log is read from the first segment that the latest snapshot needs. If that snapshot is damaged,
the previous one is used with more of the log. An incomplete write at the very end was never
acknowledged, and is ignored. So are segments before a gap, if the snapshot does not need them. Any
other difference is damage, and then no file is used.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.vocabulary import (
    NOTHING,
    Cluster,
    Entry,
    HardState,
    Index,
    ServerId,
    SnapshotHead,
    Term,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import ConfigurationError, DamageError, DecodeError
from raftudp.limits import SEGMENT_BYTES
from raftudp.system.disk import disk_log, manifest
from raftudp.system.disk.disk_log import DiskLog, LogState, first_segment_for
from raftudp.system.disk.files import ASIDE_PREFIX, Files
from raftudp.system.disk.log_file import (
    SegmentContent,
    read_header,
    read_segment,
    segment_name,
    segment_number,
    segment_numbers,
)
from raftudp.system.disk.log_records import (
    Header,
    Record,
    RecordBoundary,
    RecordType,
    any_names,
    binding_from,
    entries_record_from,
    hard_state_from,
    index_from,
)
from raftudp.system.disk.manifest import Manifest, read_manifest, write_manifest
from raftudp.system.disk.snapshot_file import load_snapshot, snapshot_index, snapshot_name


class StoredInstance(NamedTuple):
    """The identity and state, read from disk, with which a replica's instance continues after a
    restart.
    """

    identity: ServerId
    state: RecoveredState
    state_machine: ReplicatedState
    """The state loaded from the latest usable snapshot, without later log entries. It is empty if
    there is no snapshot.
    """


@dataclass(slots=True)
class Recovery:
    """The result of reading a data directory."""

    log: DiskLog
    """The log, ready for new records."""
    instance: StoredInstance | None = None
    """The instance that continues; None if the replica must start empty."""
    damage: str | None = None
    """A description of the damage for which all segments and snapshots were set aside; None if they
    were not.
    """
    set_aside: str | None = None
    """The name of the folder into which unusable files were moved; None if there were none."""
    notes: list[str] = field(default_factory=list)
    """Descriptions of the repairs that were made, such as the removal of an incomplete write."""


def recover(
    files: Files,
    server: str,
    make_state_machine: Callable[[], ReplicatedState],
    segment_bytes: int = SEGMENT_BYTES,
) -> Recovery:
    """Read the directory, and make everything durable again before it is used.

    Raises ConfigurationError if the directory belongs to another server or a newer version, and
    OSError if it can't be read or written.
    """
    recovery = Recovery(DiskLog(files, server, segment_bytes))
    try:
        found = read_manifest(files)
        if found is not None and found.server != server:
            raise ConfigurationError(
                f"it belongs to the server {found.server}, not to {server}; give each server a"
                " directory of its own"
            )

        _remove_asides(files)
        if found is None:
            _require_empty(files)
            write_manifest(files, Manifest(server))
            return recovery

        _remove_unannounced(files, found)
        if found.newest_segment:
            _read_state(files, found, make_state_machine, recovery)
    except DamageError as damage:
        recovery.damage = str(damage)
        recovery.set_aside = disk_log.set_all_aside(files)
        write_manifest(files, Manifest(server))
    return recovery


def _remove_asides(files: Files) -> None:
    """Delete files that were unfinished when the process ended."""
    for name in files.names():
        if name.startswith(ASIDE_PREFIX):
            files.remove(name)


def _require_empty(files: Files) -> None:
    """Check that an unused directory has neither a log nor a snapshot."""
    if any(disk_log.is_data_file(name) for name in files.names()):
        raise DamageError(f"{manifest.NAME} is missing")


def unannounced_segments(files: Files, found: Manifest) -> list[str]:
    """The names of the segments that the manifest does not list yet. Such a segment is empty or has
    only its first batch, and is deleted when the replica starts. Raises DamageError if one of them
    has records although its `Header.has_first_batch` is False.
    """
    names = []
    for name in files.names():
        number = segment_number(name)
        if number is None or number <= found.newest_segment:
            continue

        content = _read(files, number, until=None)
        if content.records and not content.header.has_first_batch:
            raise DamageError(f"{name} is newer than {manifest.NAME} says")
        names.append(name)
    return names


def _remove_unannounced(files: Files, found: Manifest) -> None:
    for name in unannounced_segments(files, found):
        files.remove(name)
    if not found.newest_segment:
        _require_empty(files)


# ---- reading


class LogContent(NamedTuple):
    """The log after a snapshot."""

    identity: ServerId
    log_state: LogState
    entries: list[Entry]
    """The log entries after the snapshot."""
    term_at_snapshot: Term | None
    """The term of the last entry in the snapshot; None if no segment that was read contains it."""
    is_torn: bool


def _read_state(
    files: Files,
    found: Manifest,
    make_state_machine: Callable[[], ReplicatedState],
    recovery: Recovery,
) -> None:
    """Load the latest undamaged snapshot and the log after it into `recovery`. Those log entries
    are rewritten to a new segment, to make sure that they are durable.
    """
    covered = read_covered(files, found.newest_segment)
    indexes = map(snapshot_index, files.names())
    snapshots = sorted(filter(None, indexes))
    useless: list[str] = []

    while True:
        index = snapshots[-1] if snapshots else 0
        content = read_log(files, found.newest_segment, covered, index)
        if content.log_state.last_index < index:
            # The process ended before the log recorded that this snapshot is installed.
            files.remove(snapshot_name(snapshots.pop()))
            continue

        try:
            head, state_machine = _load(files, index, content, make_state_machine)
            break
        except DamageError as damage:
            recovery.notes.append(f"{damage}; the previous state and the log are used instead")
            useless.append(snapshot_name(snapshots.pop()))

    if useless:
        recovery.set_aside = disk_log.set_aside(files, useless)
    if content.is_torn:
        recovery.notes.append(
            "the last write was incomplete and was removed; it had not been acknowledged"
        )

    identity = content.identity
    log_state = content.log_state
    if identity.name != found.server:
        raise DamageError(f"the log belongs to {identity.name}")
    if log_state.cluster is None:
        _start_empty(files, found, content)
        return

    if head.membership.is_filled_by(identity):
        log_state = replace(log_state, was_member=True)
    recovery.log.resume(
        identity, log_state, covered.items(), snapshots, content.entries, level=found.level
    )
    _remove_before_gap(files, min(covered), recovery)

    assert log_state.cluster is not None
    state = RecoveredState(
        log_state.cluster, log_state.hard_state, head, content.entries, log_state.was_member
    )
    recovery.instance = StoredInstance(identity, state, state_machine)


def _remove_before_gap(files: Files, first: int, recovery: Recovery) -> None:
    """Delete the segments before `first`, which follows a gap. Call this only after the state was
    read without them. No older snapshot can use them either, because a log is never read across a
    gap.
    """
    names = [segment_name(number) for number in segment_numbers(files) if number < first]
    for name in names:
        files.remove(name)
        recovery.notes.append(f"{name} was deleted: a gap follows it, and the data is complete")
    if names:
        files.sync_names()


def _start_empty(files: Files, found: Manifest, content: LogContent) -> None:
    """Discard a log that names no cluster, so that the replica starts without data. Raises
    DamageError if that log has entries or a term.
    """
    # The process ended before the first batch was durable, so there is nothing to keep.
    log_state = content.log_state
    if content.entries or log_state.last_index or log_state.hard_state.current_term:
        raise DamageError("the log names no cluster")
    write_manifest(files, Manifest(found.server))
    _remove_unannounced(files, Manifest(found.server))


def _load(
    files: Files,
    index: Index,
    content: LogContent,
    make_state_machine: Callable[[], ReplicatedState],
) -> tuple[SnapshotHead, ReplicatedState]:
    if not index:
        return NOTHING, make_state_machine()
    head, state_machine = load_snapshot(files, index, make_state_machine)
    if mismatch := snapshot_mismatch(content, head.term):
        raise DamageError(f"{snapshot_name(index)} {mismatch}")
    return head, state_machine


def snapshot_mismatch(content: LogContent, term: Term) -> str | None:
    """Why the log can't continue a snapshot whose last entry has this term; None if it can."""
    behind = content.entries[0].term if content.entries else term
    if content.term_at_snapshot not in (None, term) or behind < term:
        # For example, a leader's snapshot that got its final name before the log recorded it.
        return "does not belong to this log"
    if content.log_state.hard_state.current_term < term:
        return "has a later term than the log"
    return None


def read_covered(files: Files, newest: int) -> dict[int, Index]:
    """Return the `Header.covered` of each segment from the last gap up to `newest`, by segment
    number. Raises DamageError if the newest segment is missing, or if any earlier one belongs to
    another instance.
    """
    numbers = [number for number in segment_numbers(files) if number <= newest]
    if newest not in numbers:
        raise DamageError(f"{segment_name(newest)} is missing")

    first = first_after_gap(numbers)
    headers = []
    for number in numbers:
        try:
            headers.append(_header(files, number))
        except DamageError:
            if number >= first:
                raise

    last = headers[-1]
    for header in headers:
        if header.identity != last.identity:
            raise DamageError(f"{segment_name(header.number)} belongs to another instance")
        if header.cluster and last.cluster and header.cluster.cluster_id != last.cluster.cluster_id:
            raise DamageError(f"{segment_name(header.number)} belongs to another cluster")
    return {header.number: header.covered for header in headers if header.number >= first}


def first_after_gap(numbers: list[int]) -> int:
    """The segment number from which on `numbers` has no gap; 0 if there are no numbers."""
    there = set(numbers)
    return max((number for number in numbers if number - 1 not in there), default=0)


def read_log(files: Files, newest: int, covered: dict[int, Index], snapshot: Index) -> LogContent:
    """Read the log after a snapshot, from the first segment that is needed. Raises DamageError if
    segments are missing or damaged.
    """
    first = first_segment_for(snapshot, covered)
    if first is None:
        if any(number < min(covered) for number in segment_numbers(files)):
            raise DamageError(f"{segment_name(min(covered) - 1)} is missing")
        raise DamageError(f"the log before index {snapshot} is missing")

    replay = None
    is_torn = False
    until: RecordBoundary | None = None
    contents: list[SegmentContent] = []
    for number in range(newest, first - 1, -1):
        content = _read(files, number, until)
        is_torn = is_torn or content.is_torn
        until = content.header.before
        contents.append(content)

    for content in reversed(contents):
        if replay is None:
            replay = _Replay(content.header, snapshot)
        for record in content.records:
            replay.take(record)
    assert replay is not None
    return replay.result(contents[0].place, is_torn)


def _read(files: Files, number: int, until: RecordBoundary | None) -> SegmentContent:
    file = files.open(segment_name(number))
    try:
        return read_segment(file, number, until)
    finally:
        file.close()


def _header(files: Files, number: int) -> Header:
    file = files.open(segment_name(number))
    try:
        return read_header(file, number)
    finally:
        file.close()


class _Replay:
    """Replays the records of a log, and keeps the entries after a snapshot."""

    def __init__(self, header: Header, snapshot: Index) -> None:
        self._identity = header.identity
        self._cluster: Cluster | None = header.cluster
        self._hard_state: HardState = header.hard_state
        self._was_member = header.was_member
        self._last_index = header.covered
        self._snapshot = snapshot
        self._entries: list[Entry] = []
        self._term_at_snapshot: Term | None = None

    def take(self, record: Record) -> None:
        """Replay the next record. Raises DamageError if it does not fit the previous ones."""
        try:
            self._take(record)
        except DecodeError as error:
            raise DamageError(f"a record of the log can't be read: {error}") from None

    def _take(self, record: Record) -> None:
        kind, payload = record
        match kind:
            case RecordType.ENTRIES:
                self._append(*entries_record_from(payload))
            case RecordType.HARD_STATE:
                self._hard_state = hard_state_from(payload)
            case RecordType.BINDING:
                self._cluster = binding_from(payload)
            case RecordType.CUT:
                self._cut(index_from(payload))
            case RecordType.INSTALLED:
                self._install(index_from(payload))
            case RecordType.HEADER:
                raise AssertionError("only the first record of a segment is a header")

    def _append(self, first: Index, entries: tuple[Entry, ...]) -> None:
        if first != self._last_index + 1:
            raise DamageError(f"the entries after {self._last_index} start at {first}")
        self._last_index += len(entries)
        self._was_member = self._was_member or any_names(entries, self._identity)
        if first <= self._snapshot <= self._last_index:
            self._term_at_snapshot = entries[self._snapshot - first].term
        if self._last_index > self._snapshot:
            self._entries += entries[max(0, self._snapshot + 1 - first) :]

    def _cut(self, index: Index) -> None:
        if index > self._last_index:
            raise DamageError(
                f"entries after {index} are deleted, but {self._last_index} is the last one"
            )
        self._last_index = index
        if index < self._snapshot:
            self._term_at_snapshot = None
        del self._entries[max(0, index - self._snapshot) :]

    def _install(self, index: Index) -> None:
        if index > self._snapshot:
            raise DamageError(f"{snapshot_name(index)}, which was installed, is missing or damaged")
        self._last_index = index
        self._entries.clear()
        self._term_at_snapshot = None

    def result(self, place: RecordBoundary, is_torn: bool) -> LogContent:
        """The state of the log after the last record."""
        return LogContent(
            self._identity,
            LogState(self._cluster, self._hard_state, self._last_index, self._was_member, place),
            self._entries,
            self._term_at_snapshot,
            is_torn,
        )
