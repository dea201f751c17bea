"""A cluster to restore into, the backups for it, and its administrator."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from raftudp.client.results import Administered, Fetched, Reported, RestoreResult
from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, SnapshotHead
from raftudp.core.store.commands import Command, OpenSession, Operation, Outcome
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue, key_value_of, record_of
from raftudp.core.store.keys.revisions import STEP, Revisions
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores import commands
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock, SwitchRestore
from raftudp.core.store.slices import PartsSlice, RevisionsSlice, Slice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import BackupError, ClientError, LockHeld, LockLost, NoAnswer, RestoreInProgress
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.formats.encoding.snapshots import SnapshotDecoder, SnapshotEncoder
from raftudp.formats.wire.admin_messages import Figure, RestoreAnswer
from raftudp.formats.wire.client_messages import BackupBlock
from raftudp.limits import CODE_PREFIX, LOCK_PREFIX, REQUEST_RECORD_PREFIX, TOKEN_RECORD_PREFIX
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup_places import StandardOutput
from raftudp.operations.administration.lease_modes import LeaseMode
from raftudp.operations.administration.replacement import Replacement
from raftudp.operations.administration.restore import Restored, restore
from raftudp.operations.administration.restore_plan import RestoreOptions
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.diagnosis.reported_server import Server
from tests.operations.administration.backup_source import Clock, Source, stream

HERE = Cluster(b"h" * 16, 1, b"e" * 16)
CREATED = MarkerContent(
    MarkerState.CREATED, HERE, Membership((Member("ss-0", "host:1", b"i" * 16),))
)


class Target:
    """A cluster that has keys. It can't be created or recovered, so an attempt would fail."""

    def __init__(
        self,
        held: Iterable[Item] = (),
        *,
        data: bytes = b"",
        cluster: Cluster | None = HERE,
        is_silent: bool = False,
    ) -> None:
        """`data`: the stream of its state, if it has more than `held`."""
        self.state = ReplicatedState(decode_command)
        decoder = SnapshotDecoder()
        for taken in decoder.feed(data or stream(HERE, sorted(held))):
            self.state.load(taken)
        self.state.finish_loading(9, decoder.head.level)
        self.state.apply_level(10, LEVEL_SUPPORTED)
        self.state.apply_command(11, 2, encode_command(Command(b"c" * 16, 0, 0, 0, OpenSession())))
        self.cluster = cluster
        self.is_silent = is_silent
        self.machine: MachineSlice | None = None
        """It is kept beside the store, which would need a class for it."""
        self._pieces: list[MachineSlice] = []
        self.before: dict[type, Callable[[], object] | BaseException | Outcome] = {}
        """What happens before, or in place of, the next command of a type."""
        self.on_wait: Callable[[], None] = lambda: None
        """Called when a restore waits for the lock."""
        self.is_locked = False
        self.figures = {"pause_us": 0, "level_supported": LEVEL_SUPPORTED}
        self.steps: list[object] = []
        """The requests that write, in order."""
        self.reported_backups = 0

    @property
    def held(self) -> dict[bytes, KeyValue]:
        return {key: key_value_of(key, one) for key, one in self.state.store.records.items()}

    def apply(self, operation: Operation) -> Outcome:
        index = self.state.last_applied + 1
        command = Command(b"c" * 16, 11, index - 11, index - 11, operation)
        return self.state.apply_command(index, 2, encode_command(command))[1].outcome

    def execute(self, command: commands.RestoreOperation, *, timeout: float) -> RestoreResult:
        event = self.before.pop(type(command), lambda: None)
        if isinstance(event, BaseException):
            raise event
        if isinstance(event, Outcome):
            return RestoreResult(event, 0)
        event()
        self.steps.append(type(command))
        if isinstance(command, BeginRestore):
            if command.expects_empty and command.machine and self.machine:
                return RestoreResult(Outcome.DIFFERENT, 0)
            command = command._replace(machine="", machine_version=0)
            self._pieces = []
        elif isinstance(command, RestoreBlock):
            self._pieces = [one for one in command.slices if isinstance(one, MachineSlice)]
            command = command._replace(slices=command.slices[len(self._pieces) :])
        elif isinstance(command, SwitchRestore) and self._pieces:
            self.machine = self._pieces[0]._replace(data=b"".join(one.data for one in self._pieces))
        return RestoreResult(self.apply(command), 0)

    def send_blocks(
        self, blocks: Iterable[RestoreBlock], *, timeout: float
    ) -> Iterator[tuple[RestoreBlock, RestoreResult]]:
        return ((block, self.execute(block, timeout=timeout)) for block in blocks)

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        if self.is_silent:
            return {server: NoAnswer("silent", "silent") for server in servers}
        replica = Server("ss-0", "host:1")
        replica.membership = Membership((replica.member,))
        answer = replica.status()._replace(cluster=self.cluster, state="ready")
        return {server: Reported(answer) for server in servers}

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        return Administered("host:1")

    @contextmanager
    def lock(self, name: str, *, wait: bool, **_: float) -> Iterator[object]:
        if wait:
            self.on_wait()
        if self.is_locked:
            raise LockHeld("held")
        self.is_locked = True
        self.held_lock = SimpleNamespace(left_s=1)
        self.steps.append("lock")
        try:
            yield self.held_lock
        finally:
            self.is_locked = False
        if not self.held_lock.left_s:
            raise LockLost("lost")

    def report_backup(self, *_: object, timeout: float) -> None:
        self.reported_backups += 1

    def put(self, key: bytes, value: bytes, **_: float) -> None:
        self.latest_command = Item(key, value, 1)

    def get(self, key: bytes, *, timeout: float) -> Item:
        return self.latest_command

    def list(self, prefix: bytes, *, timeout: float) -> Sequence[Item]:
        return [Item(key, one.value, 1) for key, one in self.held.items() if key.startswith(prefix)]

    def pending(self, *, timeout: float) -> RestoreAnswer:
        if self.state.restore is None:
            return RestoreAnswer(1, 0, False, 0, ())

        begin = self.state.restore.begin
        keys_only = self.state.own_machine.latest is not None and not begin.machine
        return RestoreAnswer(1, begin.restore_id, keys_only, *begin.keeping)

    def transact(self, *_: object, **__: object) -> None:
        if self.state.restore is not None:
            raise RestoreInProgress("a restore is running")

    def ask_diagnosis(self, servers: Iterable[str]) -> Mapping[str, object]:
        return {"host:1": SimpleNamespace(figures=[Figure(*one) for one in self.figures.items()])}

    ask_for_block = Source.ask_for_block

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """All of the present data in one block."""
        if self.state.restore is not None and self.state.restore.is_closed:
            raise RestoreInProgress("a restore is running")
        data = self.stream()
        return Fetched("host:1", BackupBlock(1, self.state.last_applied, 1, len(data), data))

    def stream(self) -> bytes:
        index = self.state.last_applied
        encoder = SnapshotEncoder()
        frozen = self.state.freeze(only_data=True)
        slices = [one for one in iter(frozen.read, None) if not hasattr(one, "sessions")]
        frozen.release()
        head = SnapshotHead(index, 2, CREATED.membership, 1, 1, self.cluster, ONE_REVISION)
        slices = [self.machine, *slices] if self.machine else slices
        return b"".join([encoder.head(head), *map(encoder.slice, slices), encoder.end()])


class Asked:
    """An administrator who confirms or refuses."""

    def __init__(self, *, agrees: bool = True, meanwhile: Callable[[], object] = tuple) -> None:
        self._meanwhile = meanwhile
        self.agrees = agrees
        self.lines: list[str] = []

    def __call__(self, cluster_id: bytes, lines: Sequence[str]) -> None:
        self.cluster_id = cluster_id
        self.lines = list(lines)
        self._meanwhile()
        if not self.agrees:
            raise BackupError("not confirmed")


def run_restore(
    place: Path,
    target: Target,
    confirm: Asked | None = None,
    save_to: Path | StandardOutput | None = None,
    *,
    file: str = "backup",
    tell: Callable[[str], None] = print,
    keys_only: bool = False,
    leases: commands.LeaseRule | None = None,
    keep: tuple[bytes, ...] = (),
    resumes: bool = False,
    include: tuple[str, ...] = (),
    **others: object,
) -> Restored:
    """By default, the administrator refuses to replace data."""
    clock = Clock()
    settings = CommandSettings(0.1, tell, clock=clock, sleep=clock.sleep)
    cluster = [("ss-0", "host:1")], FileMarker(place / "marker"), target, settings
    mode = None if leases is None else LeaseMode[leases.name]
    replacement = Replacement(confirm or Asked(agrees=False), save_to or place / "saved")
    with patch.multiple(
        "raftudp.operations.administration.restore",
        RestoreRequests=lambda fake: fake,
        AdminSteps=lambda fake: fake,
    ):
        return restore(
            place / file,
            *cluster,
            replacement=replacement,
            options=RestoreOptions(keys_only, mode, keep, resumes, include),
            **others,
        )


LOCK = LOCK_PREFIX + b"nightly"
SAVED = [
    KeyValue(b"a-ttl", b"1", 103, 105, 2, 0),
    KeyValue(b"b-lease", b"2", 104, 104, 1, 7),
    KeyValue(b"c-plain", b"3", 102, 108, 3, 0),
    KeyValue(LOCK, b"77 host", 106, 106, 1, 0),
    KeyValue(CODE_PREFIX + b"1", b"", 107, 107, 1, 0),
    KeyValue(REQUEST_RECORD_PREFIX + b"1", b"", 107, 107, 1, 0),
    KeyValue(TOKEN_RECORD_PREFIX + b"1", b"", 101, 101, 1, 0),
]
TTL, LEASED, PLAIN = SAVED[:3]
TOKEN = SAVED[-1]
MINIMUM = 108 + STEP


def stream_at_level_6(cluster: Cluster, saved: Sequence[KeyValue]) -> bytes:
    """The revision is 108. The lease 7 has 60 s, and the keys with a time to live have 5 s."""

    def times(ttl_ms: int, count: int) -> list[bytes]:
        return [(3).to_bytes(8) + ttl_ms.to_bytes(8)] * count

    keys = [item.key for item in saved]
    encoder = SnapshotEncoder()
    expiring = [key for key in keys if key in [one.key for one in (TTL, *SAVED[3:6])]]
    slices: list[Slice] = [
        RecordsSlice(keys, [record_of(3, item) for item in saved]),
        TtlsSlice(77, expiring, times(5_000, len(expiring))),
        LeasesSlice([lease_name(7)], times(60_000, 1)),
        RevisionsSlice(Revisions(offset=100, since=1), 8),
        PartsSlice(0, 0, b""),
    ]
    head = SnapshotHead(9, 2, CREATED.membership, 1, 1, cluster, ONE_REVISION)
    return b"".join([encoder.head(head), *map(encoder.slice, slices), encoder.end()])
