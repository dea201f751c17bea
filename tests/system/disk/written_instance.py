"""Shared by the tests of the disk: writes an instance and reads it back."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.vocabulary import (
    Cluster,
    Entry,
    EntryKind,
    HardState,
    Index,
    Member,
    Membership,
    ServerId,
    SnapshotHead,
    Term,
)
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.slices import PartsSlice
from raftudp.formats.encoding.snapshots import SnapshotEncoder
from raftudp.simulation.environment.disk import SimulatedFiles
from raftudp.system.disk.data_directory import DataDirectory
from raftudp.system.disk.disk_log import DiskLog
from raftudp.system.disk.files import Files
from raftudp.system.disk.log_records import writing_of
from raftudp.system.disk.recovery import Recovery, recover
from raftudp.system.disk.snapshot_file import SnapshotWriter
from tests.core.store.applying import empty_machine

NAME = "ss-0"
ME = ServerId(NAME, b"the-first-life..")
OTHER = ServerId("ss-1", b"of-somebody-else")
CLUSTER = Cluster(b"the-one-cluster!", 1, b"the-first-epoch!")
MEMBERSHIP = Membership(
    (
        Member("ss-0", "h-0:6000", ME.instance_id),
        Member("ss-1", "h-1:6000", OTHER.instance_id),
    )
)
KEY = b"key"
VALUE = b"value"
ASIDE = "aside-snapshot-1"
SEGMENT_BYTES = 7 * 512


class Kept(NamedTuple):
    """The state that must be recovered."""

    cluster: Cluster | None = None
    hard_state: HardState = HardState(0, None)
    base: Index = 0
    entries: tuple[Entry, ...] = ()
    """From index 1 on, as far as they are known."""


def command(term: Term, data: bytes) -> Entry:
    return Entry(term, EntryKind.COMMAND, data)


def reopen(files: Files) -> Recovery:
    return recover(files, NAME, empty_machine, SEGMENT_BYTES)


@contextmanager
def started(path: Path) -> Iterator[Recovery]:
    """A replica starts with a real directory. Its files are closed afterwards."""
    with closing(DataDirectory(path)) as directory:
        recovery = recover(directory.files, NAME, empty_machine)
        with closing(recovery.log):
            yield recovery


@contextmanager
def created(path: Path) -> Iterator[DiskLog]:
    """The same, and it has joined a new cluster."""
    with started(path) as recovery:
        recovery.log.begin(ME)
        write(recovery.log, creation())
        yield recovery.log


def write(log: DiskLog, *steps: Outputs) -> None:
    """Write these steps as one batch."""
    log.write([writing_of(outputs, ME) for outputs in steps])


def creation() -> Outputs:
    """An empty server joins a new cluster."""
    return Outputs(
        joined_cluster=CLUSTER,
        hard_state=HardState(1, None),
        first_index=1,
        entries=[Entry(1, EntryKind.MEMBERSHIP, MEMBERSHIP)],
    )


def head_at(index: Index, term: Term) -> SnapshotHead:
    return SnapshotHead(index, term, MEMBERSHIP, 1, 1, CLUSTER)


def snapshot_stream(index: Index, term: Term, membership: Membership = MEMBERSHIP) -> bytes:
    """A snapshot of a store with one key."""
    encoder = SnapshotEncoder()
    stream = encoder.head(head_at(index, term)._replace(membership=membership))
    stream += encoder.slice(RecordsSlice((KEY,), ((1).to_bytes(8) + VALUE,)))
    return stream + encoder.slice(PartsSlice(0, 0, b"")) + encoder.end()


def save_snapshot(
    files: Files, index: Index, term: Term, aside: str = ASIDE, membership: Membership = MEMBERSHIP
) -> None:
    """Write a snapshot as a complete and durable file with a temporary name."""
    writer = SnapshotWriter(files, aside)
    writer.write(snapshot_stream(index, term, membership))
    writer.finish()


def adopt(files: Files, log: DiskLog, index: Index, term: Term = 1) -> None:
    """Write a snapshot, and give it its final name."""
    save_snapshot(files, index, term)
    log.adopt_snapshot(ASIDE, index)


def kept_of(recovery: Recovery) -> Kept | None:
    """The recovered instance; None if the replica must start empty."""
    life = recovery.instance
    if life is None:
        return None
    assert life.identity == ME
    state = life.state
    assert life.state_machine.last_applied == state.base.index
    if state.base.index:
        item = life.state_machine.get(KEY)
        assert item is not None and item.value == VALUE
    return Kept(state.cluster, state.hard_state, state.base.index, tuple(state.entries))


def contents(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir()}


def begun() -> tuple[SimulatedFiles, DiskLog]:
    """An instance that joined a new cluster."""
    files = SimulatedFiles()
    log = reopen(files).log
    log.begin(ME)
    write(log, creation())
    return files, log
