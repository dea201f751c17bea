"""Planted bugs that lose or damage votes and entries on disk."""

import zlib
from contextlib import suppress
from dataclasses import replace
from typing import Final

from msgspec import structs

from raftudp.core.consensus import rollback_detection, transitions
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.limits import SECTOR_BYTES
from raftudp.server.runtime import disk_storage
from raftudp.simulation.planted_bugs.planting import Patch, also, bug, replaces
from raftudp.simulation.settings import Fault, Settings
from raftudp.system.disk import log_file
from raftudp.system.disk.log_file import Segment
from raftudp.system.disk.log_records import (
    HEAD_BYTES,
    Record,
    RecordBoundary,
    RecordType,
    Writing,
    frame,
    unframe,
    writing_of,
)
from raftudp.system.disk.sectors import to_sectors
from raftudp.system.disk.snapshot_file import SnapshotWriter
from tests.simulation.planted_bugs.patches import always
from tests.simulation.schedules import part_schedules, slow_schedules
from tests.simulation.schedules.text_schedules import schedule

POWER: Final = Settings(seconds=5, faults=(Fault.DISKS,), is_exhaustive=False)
ROT: Final = POWER._replace(faults=(Fault.DISK_ROT, Fault.DISKS))
SNAPSHOTS: Final = POWER._replace(faults=(Fault.COMPACTION, Fault.DISKS), seconds=10)
_resume = transitions.resume


@bug("acknowledged-before-the-sync", ["durability"], settings=POWER)
@replaces(Segment, "append")
def _append_unsynced(self: Segment, records: list[Record]) -> None:
    """A batch counts as durable once it is written, not once it is synced."""
    batch, self.place = frame(records, self.place)
    data = to_sectors(batch)
    self._file.write(self._sector * SECTOR_BYTES, data)
    self._sector += len(data) // SECTOR_BYTES


@bug(
    "sync-tried-again",
    ["durability"],
    script=slow_schedules.sync_fails_once,
)
@replaces(Segment, "append")
def _append_trying_again(self: Segment, records: list[Record]) -> None:
    """A failed sync is repeated, and its second result is trusted."""
    batch, self.place = frame(records, self.place)
    data = to_sectors(batch)
    self._file.write(self._sector * SECTOR_BYTES, data)
    with suppress(OSError):
        self._file.sync()
    self._file.sync()
    self._sector += len(data) // SECTOR_BYTES


@bug("vote-not-on-disk", ["durability", "one vote"], settings=POWER)
@replaces(disk_storage, "writing_of")
def _writing_without_vote(outputs: Outputs, identity: ServerId) -> Writing:
    """The term is written to disk, but the vote is not."""
    hard_state = outputs.hard_state
    if hard_state is not None and hard_state.voted_for not in (None, identity):
        hard_state = hard_state._replace(voted_for=None)
    return writing_of(structs.replace(outputs, hard_state=hard_state), identity)


@bug(
    "cut-not-on-disk",
    ["durability"],
    settings=POWER._replace(
        faults=(Fault.DISKS, Fault.LOSS, Fault.PARTITIONS, Fault.TRANSFERS), seconds=10
    ),
)
@replaces(disk_storage, "writing_of")
def _writing_without_cuts(outputs: Outputs, identity: ServerId) -> Writing:
    """Log entries that were truncated in memory stay on disk."""
    writing = writing_of(outputs, identity)
    kept = [record for record in writing.records if record.type is not RecordType.CUT]
    return replace(writing, records=kept)


@bug("checksum-not-checked", ["durability"], script=part_schedules.changed_bit_on_a_disk)
@replaces(log_file, "unframe")
def _unframe_unchecked(
    batch: bytes, begin: int, place: RecordBoundary
) -> tuple[Record, int, RecordBoundary]:
    """Records with a wrong checksum are accepted. The checksum is replaced by the right one."""
    head_end = begin + HEAD_BYTES
    length = int.from_bytes(batch[begin : begin + 4])
    head_check = zlib.crc32(batch[begin : head_end - 8], place.checksum)
    right = zlib.crc32(batch[head_end : head_end + length], head_check)
    checked = batch[: head_end - 4] + right.to_bytes(4) + batch[head_end:]
    return unframe(checked, begin, place)


@bug("torn-anywhere", ["durability"], settings=ROT)
@replaces(log_file._Reader, "_check_bad_record")
def _torn_anywhere(self: log_file._Reader, _sector: int, _offset: int, _needed: int) -> None:
    """A damaged record in the middle of the log is treated as an unfinished write."""
    self.is_torn = True


@bug("snapshot-named-unsynced", ["durability"], settings=SNAPSHOTS)
@replaces(SnapshotWriter, "finish")
def _finish_unsynced(self: SnapshotWriter) -> None:
    """A snapshot replaces the log before it was synced."""
    self._file = None


@bug(
    "committed-because-on-disk",
    ["commitment", "state machine safety", "committed truncated"],
    script=schedule("restart_with_an_uncommitted_entry"),
)
@replaces(transitions, "resume")
def _resume_committed(state: State, kept: RecoveredState, now_us: int) -> None:
    """After a restart everything on the disk counts as committed."""
    _resume(state, kept, now_us)
    state.commit_index = state.log.last_index


@bug("old-copy-trusted", ["one vote"], script=schedule("old_copy_of_a_disk"))
@also(Patch(rollback_detection, "try_to_end_check", always))
@replaces(rollback_detection, "has_rolled_back")
def _never_rolled_back(*_: object) -> bool:
    """A restarted server does not ask the others whether its disk has an old copy."""
    return False
