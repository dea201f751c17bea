"""A scripted source of snapshots, and backups that are made from it."""

import io
from collections.abc import Callable, Sequence
from pathlib import Path

from raftudp.client.results import Fetched
from raftudp.common.old_data.levels import MACHINES
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, SnapshotHead
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.slices import RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.slices import PartsSlice
from raftudp.errors import ClientError
from raftudp.formats.encoding.snapshots import SnapshotEncoder
from raftudp.formats.wire.client_messages import BackupBlock
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import back_up
from raftudp.operations.administration.backup_file import BackupFacts
from raftudp.operations.administration.backup_places import Destination

CLUSTER = Cluster(b"c" * 16, 2, b"e" * 16)
ITEMS = [Item(b"key-%d" % number, b"value-%d" % number, 3 + number) for number in range(5)]
BLOCK_BYTES = 60


def stream(
    opened: Cluster | None = CLUSTER,
    held: Sequence[Item] = ITEMS,
    machine: Sequence[MachineSlice] = (),
    leases: Sequence[TtlsSlice] = (),
    *,
    index: int = 9,
    term: int = 2,
) -> bytes:
    """A snapshot of some items, and perhaps of a user's own state machine and of times to live."""
    encoder = SnapshotEncoder()
    membership = Membership((Member("ss-0", "host:1", b"i" * 16),))
    level = MACHINES if machine or leases else 0
    records = [item.revision.to_bytes(8) + item.value for item in held]
    return b"".join(
        [
            encoder.head(SnapshotHead(index, term, membership, 1, 1, opened, level)),
            *map(encoder.slice, machine),
            encoder.slice(RecordsSlice([item.key for item in held], records)),
            *map(encoder.slice, leases),
            encoder.slice(PartsSlice(0, 0, b"")),
            encoder.end(),
        ]
    )


class Source:
    """Gives the blocks of a stream. A script can replace some of its answers."""

    def __init__(self, *script: ClientError | bytes | None, data: bytes | None = None) -> None:
        self.script = list(script)
        """None: the right answer."""
        self.data = stream() if data is None else data
        self.asked: list[tuple[bytes, int, str | None]] = []

    def report_backup(self, *_: object, timeout: float) -> None:
        pass

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched]:
        return lambda: self.fetch_backup(token, number, server, timeout=timeout)

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        self.asked.append((token, number, server))
        scripted = self.script.pop(0) if self.script else None
        if isinstance(scripted, ClientError):
            raise scripted
        data = self.data[number * BLOCK_BYTES : (number + 1) * BLOCK_BYTES]
        if scripted is not None:
            data = scripted
        blocks = -(-len(self.data) // BLOCK_BYTES)
        return Fetched("host:1", BackupBlock(1, 9, blocks, len(self.data), data))


class Pipe(io.BytesIO):
    def seekable(self) -> bool:
        return False


class Clock:
    """Time that passes while the test sleeps, and a little with each reading."""

    def __init__(self) -> None:
        self.now_s = 0.0

    def __call__(self) -> float:
        self.now_s += 0.001
        return self.now_s

    def sleep(self, duration_s: float) -> None:
        self.now_s += duration_s


def backed_up(
    source: Source, path: Path | Destination, tell: Callable[[str], None] = print
) -> BackupFacts:
    clock = Clock()
    return back_up(source, path, CommandSettings(10.0, tell, clock=clock, sleep=clock.sleep))
