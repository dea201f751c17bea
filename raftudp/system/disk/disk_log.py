"""The log on disk: its segments, and the snapshots that replace old segments.

Only one thread at a time may use it. When a method returns, its changes are durable. After an
OSError it is unknown what is durable, and the log must not be used again: after a failed sync, the
next one may succeed although data was lost.

Files that somebody else deletes do not stop the log. `DiskLog.expected` finds them, and a *rewrite*
replaces all files by a new segment and a new snapshot.
"""

from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from typing import Final

from raftudp.core.consensus.vocabulary import Cluster, Entry, HardState, Index, ServerId
from raftudp.limits import SECTOR_BYTES, SEGMENT_BYTES, SET_ASIDE_MAXIMUM
from raftudp.system.disk.expected_files import NO_FILE, ExpectedFiles, read_sample
from raftudp.system.disk.files import ASIDE_PREFIX, Files, despite_deletion
from raftudp.system.disk.log_file import (
    Segment,
    make_segment,
    segment_name,
    segment_number,
    size_for,
)
from raftudp.system.disk.log_records import (
    Header,
    Record,
    RecordBoundary,
    Writing,
    cut_record,
    entry_records,
)
from raftudp.system.disk.manifest import NAME as MANIFEST
from raftudp.system.disk.manifest import Manifest, write_manifest
from raftudp.system.disk.snapshot_file import snapshot_index, snapshot_name

ASIDE: Final = f"{ASIDE_PREFIX}log"
SNAPSHOTS_KEPT: Final = 2
SET_ASIDE: Final = "set-aside-"
"""The name prefix of the folders that keep damaged files, and the files of instances that have
ended.
"""
_NO_HARD_STATE: Final = HardState(0, None)
_FIRST: Final = RecordBoundary(1, 0)


@dataclass(slots=True)
class LogState:
    """The state of the log after the latest record. The header of the next segment contains it."""

    cluster: Cluster | None = None
    hard_state: HardState = _NO_HARD_STATE
    last_index: Index = 0
    was_member: bool = False
    place: RecordBoundary = _FIRST


class DiskLog:
    """The on-disk log of one replica. The same object serves the replica's successive instances."""

    def __init__(self, files: Files, server: str, segment_bytes: int = SEGMENT_BYTES) -> None:
        self._files = files
        self._server = server
        self._segment_bytes = segment_bytes
        self._identity: ServerId | None = None
        self._log_state = LogState()
        self._level = 0
        """The feature level in the manifest."""
        self._segment: Segment | None = None
        self._last_index_before: dict[int, Index] = {}
        """Maps the number of each existing segment to its `Header.covered`: the log index up to
        which a snapshot must reach so that earlier segments are not needed.
        """
        self._snapshots: list[Index] = []
        """The last log index of each snapshot file, in ascending order."""
        self.expected: Final = ExpectedFiles(files)
        """The files of the log. Any thread may ask which of them are lost."""
        self.has_lost_segment = False
        """Whether a write has found its segment deleted, and no rewrite has replaced it yet."""

    # ---- instances

    def begin(self, identity: ServerId) -> None:
        """Reset the log's state for a new, empty instance. Nothing is written until the instance
        belongs to a cluster.
        """
        assert self._segment is None
        self._identity = identity
        self._log_state = LogState()

    def resume(
        self,
        identity: ServerId,
        log_state: LogState,
        segments: Iterable[tuple[int, Index]],
        snapshots: Sequence[Index],
        entries: Sequence[Entry],
        *,
        level: int = 0,
    ) -> None:
        """Continue with the recovered state. All of it is written again, because the data that was
        read may have been only in the page cache.

        `entries`: the log after the latest of `snapshots`. `level`: the feature level in the
        manifest.
        """
        self._identity = identity
        self._log_state = replace(log_state)
        self._level = level
        self._last_index_before = dict(segments)
        self._snapshots = list(snapshots)

        for name in map(segment_name, self._last_index_before):
            self.expected.add(name, read_sample(self._files, name, at_end=False))
        for name in map(snapshot_name, snapshots):
            self.expected.add(name, read_sample(self._files, name, at_end=True))

        # A process that was killed has not closed its segment.
        self._mark_changed(segment_name(max(self._last_index_before)))

        snapshot_end = snapshots[-1] if snapshots else 0
        self.write_again(snapshot_end, entries)
        self._drop_old()

    def set_aside(self) -> None:
        """Move the files of an instance that has ended into a set-aside folder, and reset the
        manifest, so that the next instance starts empty.
        """
        self._close_segment()
        self._last_index_before = {}
        self._snapshots = []
        self._level = 0
        self.expected.forget_all()
        set_all_aside(self._files)
        self._write_manifest(0)

    # ---- writing

    def fits(self, writings: Sequence[Writing]) -> bool:
        """Whether `writings` can be appended to the current segment with one write and one sync."""
        size_bytes = 0
        for writing in writings:
            if writing.installed is not None or writing.cluster or writing.level > self._level:
                return False
            size_bytes += writing.size_bytes
        return self._segment is not None and self._segment.fits(size_bytes)

    def write(self, writings: Sequence[Writing]) -> None:
        """Write a batch and make it durable. Only the first of `writings` may install a snapshot,
        whose file must have its final name already.
        """
        records: list[Record] = []
        size_bytes = 0
        level = 0
        has_epoch = False
        for writing in writings:
            assert writing.installed is None or writing is writings[0]
            records += writing.records
            size_bytes += writing.size_bytes
            level = max(level, writing.level)
            has_epoch = has_epoch or writing.cluster is not None

        if level > self._level:
            self._raise_level(level)

        installed = writings[0].installed
        if installed is not None:
            # A reader with the snapshot starts at this segment. The segment must not appear without
            # these entries: those that agree with the snapshot were acknowledged before, and are
            # written again here.
            self._roll(records, has_first_batch=True, covered=installed)
        elif self._segment is not None and has_epoch:
            # A new recovery epoch must not appear without its first membership.
            self._roll(records, has_first_batch=True, covered=self._log_state.last_index)
        else:
            if self._segment is None or not self._segment.fits(size_bytes):
                covered = self._log_state.last_index
                self._roll([], has_first_batch=False, covered=covered, room_for_bytes=size_bytes)
            assert self._segment is not None
            try:
                self._segment.append(records)
            except FileNotFoundError:
                self.has_lost_segment = True
                # An older copy may have taken the segment's name. The new segment records where
                # this one ends, so that a reader can't take such a copy for the whole log.
                self._roll(records, has_first_batch=True, covered=self._log_state.last_index)

        for writing in writings:
            self._update_state(writing)

        if installed is not None:
            self._drop_all_before(installed)

    def adopt_snapshot(self, aside: str, index: Index) -> bool:
        """Give a complete, durable snapshot its final name. Then delete what is no longer needed.
        The previous snapshot and the log from there on are kept.

        Returns False if somebody has deleted the file. The snapshot then counts as a lost file, and
        nothing is deleted.
        """
        name = snapshot_name(index)
        self._snapshots = sorted({*self._snapshots, index})
        self.expected.forget(name)
        try:
            sample = read_sample(self._files, aside, at_end=True)
            self._files.rename(aside, name)
            self._files.sync_names()
        except FileNotFoundError:
            self.expected.add(name, NO_FILE)
            return False

        self.expected.add(name, sample)
        self._drop_old()
        return True

    def write_again(self, index: Index, entries: Sequence[Entry]) -> None:
        """Write the manifest and a new segment with `entries`, the whole log after `index`. With a
        snapshot up to `index`, no earlier file is needed. Without it, the earlier files and the new
        segment still form the same log.
        """
        if self._log_state.cluster is None:
            self._write_manifest(0)  # an empty instance has no segment
            return

        assert index + len(entries) == self._log_state.last_index
        tail = [cut_record(index), *entry_records(index + 1, entries)]
        self._roll(tail, has_first_batch=True, covered=index)

    def finish_rewrite(self, index: Index) -> None:
        """Delete the files that `write_again` and the snapshot up to `index` have replaced. Set
        aside the segments and snapshots that somebody else has put into the directory.
        """
        self._drop_all_before(index)
        names = filter(is_data_file, self._files.names())
        set_aside(self._files, [name for name in names if name not in self.expected])

        # If an old segment came back after a crash, earlier versions would take the gap for damage.
        self._files.sync_names()
        self.has_lost_segment = False

    def close(self) -> None:
        """Release the file of the current segment. A second call does nothing."""
        if self._segment is not None:
            self._close_segment()
            self._mark_changed(MANIFEST)  # it may have replaced one of the same size and second

    # ---- segments

    def _close_segment(self) -> None:
        if self._segment is not None:
            self._segment.close()
            self._segment = None

    def _mark_changed(self, name: str) -> None:
        with suppress(OSError), closing(self._files.open(name)) as file:
            file.mark_changed()

    def _raise_level(self, level: int) -> None:
        """Record a higher feature level in the manifest. This must happen before the log gets
        entries that older versions can't read.
        """
        self._level = level
        self._write_manifest(max(self._last_index_before, default=0))

    def _write_manifest(self, newest_segment: int) -> None:
        manifest = Manifest(self._server, newest_segment, self._level)
        self.expected.forget(MANIFEST)
        sample = despite_deletion(lambda: write_manifest(self._files, manifest))
        self.expected.add(MANIFEST, sample)

    def _update_state(self, writing: Writing) -> None:
        assert self._segment is not None
        state = self._log_state
        state.cluster = writing.cluster or state.cluster
        state.hard_state = writing.hard_state or state.hard_state
        if writing.last_index is not None:
            state.last_index = writing.last_index
        state.was_member |= writing.names
        state.place = self._segment.place

    def _roll(
        self, tail: list[Record], *, has_first_batch: bool, covered: Index, room_for_bytes: int = 0
    ) -> None:
        """Start a new log segment that begins with the records `tail`. The segment is recorded in
        the manifest before further records are appended.
        """
        assert self._identity is not None
        log_state = self._log_state
        number = max(self._last_index_before, default=0) + 1
        size_bytes = size_for(room_for_bytes, self._segment_bytes)
        if tail:
            size_bytes += size_for(Writing(tail).size_bytes, SECTOR_BYTES)
        header = Header(
            number=number,
            size_bytes=size_bytes,
            identity=self._identity,
            cluster=log_state.cluster,
            hard_state=log_state.hard_state,
            covered=covered,
            was_member=log_state.was_member,
            has_first_batch=has_first_batch,
            before=log_state.place,
        )

        is_large = self._segment is not None and self._segment.has_large_batches

        def write_segment() -> Segment:
            self._close_segment()
            self._segment = make_segment(self._files, header, ASIDE, for_large_batches=is_large)
            if tail:
                self._segment.append(tail)

            self._files.rename(ASIDE, segment_name(number))
            self._files.sync_names()
            return self._segment

        segment = despite_deletion(write_segment)
        log_state.place = segment.place
        self.expected.add(segment_name(number), segment.sample)

        self._write_manifest(number)
        self._last_index_before[number] = covered

    def _drop_old(self) -> None:
        """Delete everything that neither the latest snapshot nor the previous one needs."""
        while len(self._snapshots) > SNAPSHOTS_KEPT:
            self._remove(snapshot_name(self._snapshots.pop(0)))
        self._drop_segments(self.fallback_index)

    def _drop_all_before(self, index: Index) -> None:
        """Delete everything that the snapshot up to `index` does not need."""
        while self._snapshots and self._snapshots[0] < index:
            self._remove(snapshot_name(self._snapshots.pop(0)))
        self._drop_segments(index)

    def _drop_segments(self, index: Index) -> None:
        """Delete the segments that a snapshot up to `index` replaces."""
        first = first_segment_for(index, self._last_index_before)
        for number in sorted(self._last_index_before):
            if first is not None and number < first:
                self._remove(segment_name(number))
                del self._last_index_before[number]

    def _remove(self, name: str) -> None:
        self.expected.forget(name)
        self._files.remove(name)

    @property
    def fallback_index(self) -> Index:
        """The log index after which all entries are kept: see `fallback_index_of`."""
        return fallback_index_of(self._snapshots, self._last_index_before)


def fallback_index_of(snapshots: Sequence[Index], covered: dict[int, Index]) -> Index:
    """The log index after which all entries are kept, in case the latest snapshot is damaged.

    This is the index of the previous snapshot. Without one, it is 0 if the log is complete from its
    start. Otherwise it is the index of the latest snapshot, because no entries precede a snapshot
    that was installed from the leader.
    """
    if len(snapshots) < SNAPSHOTS_KEPT:
        latest = snapshots[-1] if snapshots else 0
        return 0 if first_segment_for(0, covered) is not None else latest
    return snapshots[-SNAPSHOTS_KEPT]


def first_segment_for(index: Index, covered: dict[int, Index]) -> int | None:
    """Return the number of the oldest log segment that is needed in addition to a snapshot up to
    `index`, or None if that segment is missing. `covered` maps segment numbers to their
    `Header.covered`.
    """
    return max((number for number, before in covered.items() if before <= index), default=None)


# ---- setting aside


def is_data_file(name: str) -> bool:
    """Whether a file name is that of a segment or a snapshot."""
    return segment_number(name) is not None or snapshot_index(name) is not None


def set_all_aside(files: Files) -> str | None:
    """Move all segments and snapshots into a new set-aside folder, durably. Returns the folder's
    name, or None if there were no such files.
    """
    return set_aside(files, [name for name in files.names() if is_data_file(name)])


def set_aside(files: Files, names: Sequence[str]) -> str | None:
    """Move files into a new folder. If there are too many such folders, the oldest is deleted."""
    if not names:
        return None

    folder = next_folder(files)
    folders = set_aside_folders(files)
    surplus = max(0, len(folders) - SET_ASIDE_MAXIMUM + 1)
    for old in folders[:surplus]:
        files.remove_folder(old)

    files.make_folder(folder)
    for name in names:
        files.move(name, folder)
    files.sync_names()
    return folder


def next_folder(files: Files) -> str:
    """The folder for the next files that are set aside."""
    folders = set_aside_folders(files)
    last = int(folders[-1].removeprefix(SET_ASIDE)) if folders else 0
    return f"{SET_ASIDE}{last + 1:06}"


def set_aside_folders(files: Files) -> list[str]:
    """The folders with files that were set aside, oldest first."""
    return sorted(filter(_is_set_aside_folder, files.folders()))


def _is_set_aside_folder(name: str) -> bool:
    return name.startswith(SET_ASIDE) and name.removeprefix(SET_ASIDE).isdecimal()
