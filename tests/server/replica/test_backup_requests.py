"""Backups from a replica: the state at one moment, for one client, without delays for other
requests.
"""

from collections.abc import Iterator
from unittest import mock

import pytest

from raftudp.core.store import state_machine
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.encoding.snapshots import SnapshotDecoder
from raftudp.formats.wire.client_messages import (
    Answer,
    Backup,
    BackupBlock,
    RefusalReason,
    RequestRefused,
)
from raftudp.limits import VALUE_BYTES_MAXIMUM
from raftudp.server.replica.snapshots import backup_requests
from raftudp.server.replica.snapshots import backup_requests as module
from tests.in_memory_cluster import InMemoryCluster, Node, only

BLOCK_BYTES = 200
TIMEOUT_US = 3_000_000
TOKEN = b"a" * 16
OTHER = b"b" * 16


@pytest.fixture(autouse=True)
def small_limits() -> Iterator[None]:
    """Small blocks and steps, so that a small store takes several."""
    with (
        mock.patch.object(module, "BACKUP_BLOCK_BYTES", BLOCK_BYTES),
        mock.patch.object(module, "BACKUP_TIMEOUT_US", TIMEOUT_US),
        mock.patch.object(state_machine, "SNAPSHOT_SLICE_BYTES", 100),
    ):
        yield


class Scene:
    """A cluster with some keys, and a client."""

    def __init__(self) -> None:
        self.replicas = InMemoryCluster(3).create_cluster()
        self.client = self.replicas.connect()
        self.leader = self.replicas.leader()
        self.put(20)

    def put(self, count: int, value: bytes = b"before") -> None:
        """One key in each iteration, so that a backup takes steps in between."""
        for number in range(count):
            self.client.execute(Put(b"key-%02d" % number, value))

    def ask(self, number: int, token: bytes = TOKEN, node: Node | None = None) -> Answer:
        request = Backup(self.client.request(), token, number)
        (answer,) = self.client.send(node or self.leader, request)
        return answer

    def block(self, number: int, token: bytes = TOKEN) -> BackupBlock:
        return only([self.ask(number, token)], BackupBlock)

    def turn(self) -> None:
        self.leader.replica.handle([], [], self.replicas.now_us)
        self.replicas.deliver()

    def rest(self, number: int = 0) -> ReplicatedState:
        """All blocks from this one on."""
        machine = ReplicatedState(decode_command)
        decoder = SnapshotDecoder()
        while not decoder.is_complete:
            block = self.block(number)
            if not block.data:
                self.turn()
                continue
            for taken in decoder.feed(block.data):
                machine.load(taken)
            number += 1
        assert decoder.head is not None
        machine.finish_loading(decoder.head.index)
        return machine


def reason(answer: Answer) -> RefusalReason:
    return only([answer], RequestRefused).reason


def test_it_is_the_state_of_one_moment_after_it_was_asked_for() -> None:
    """The backup has all writes from before the request, and none from the time in which it is
    produced and downloaded.
    """
    scene = Scene()
    assert not scene.block(0).data
    scene.put(20, b"after")
    machine = scene.rest()
    for number in range(20):
        item = machine.get(b"key-%02d" % number)
        assert item is not None and item.value == b"before"
    assert scene.leader.replica.last_applied > machine.last_applied


def test_a_block_may_be_asked_for_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """Answers may be lost, so the blocks that a client may still lack are kept. Earlier ones are
    not. A client that asks ahead does not know yet where the backup ends.
    """
    monkeypatch.setattr(backup_requests, "BACKUP_BLOCKS_AHEAD", 1)
    scene = Scene()
    scene.block(0)
    for _ in range(30):
        scene.turn()
    whole = scene.block(0)
    assert whole.blocks > 2 and whole.size_bytes > 2 * BLOCK_BYTES
    second = scene.block(1)
    assert second.data and scene.block(1).data == second.data
    assert scene.block(0).data == whole.data
    assert scene.block(2).data and scene.block(1).data == second.data
    assert reason(scene.ask(0)) is RefusalReason.NO_BACKUP
    assert not scene.block(whole.blocks).data
    assert reason(scene.ask(whole.blocks + 1)) is RefusalReason.NO_BACKUP


def test_only_the_leader_starts_a_backup() -> None:
    """It needs a leader like a linearizable read. A replica that is cut off gives no backup."""
    scene = Scene()
    follower = scene.replicas.follower()
    assert reason(scene.ask(0, node=follower)) is RefusalReason.NOT_LEADER
    assert reason(scene.ask(1)) is RefusalReason.NO_BACKUP
    scene.replicas.cut_off.add(scene.leader.name)
    request = Backup(scene.client.request(), TOKEN, 0)
    assert scene.client.send(scene.leader, request) == []
    for _ in range(9):
        scene.turn()
    assert scene.client.take(scene.leader) == []


def test_a_backup_continues_without_a_leader() -> None:
    """Only its start needs one."""
    scene = Scene()
    scene.block(0)
    old = scene.leader
    scene.replicas.cut_off.add(old.name)
    scene.replicas.run(TIMEOUT_US - 1_000_000)
    assert scene.replicas.leader() is not old
    assert scene.rest().get(b"key-00") is not None


def test_one_client_at_a_time() -> None:
    """Others wait until the first one has the last block, or does not ask any more."""
    scene = Scene()
    scene.block(0)
    assert reason(scene.ask(0, OTHER)) is RefusalReason.OVERLOADED
    scene.rest()
    assert isinstance(scene.ask(0, OTHER), BackupBlock)
    assert reason(scene.ask(1)) is RefusalReason.NO_BACKUP
    scene.replicas.run(2 * TIMEOUT_US)
    assert reason(scene.ask(1, OTHER)) is RefusalReason.NO_BACKUP


def test_a_stalled_download_gives_way_only_to_a_new_restore() -> None:
    """A killed restore must not block its repetition. Two slow clients must not stop each other."""
    state = ReplicatedState(decode_command)
    silence_us = module.SILENCE_US
    backups = module.Backups(state)
    assert backups.begin(TOKEN, 0)
    assert not backups.begin(OTHER, silence_us)
    state.store.adopt(RESTORE_LOCK, bytes(8) + b"1 owner")
    assert not backups.begin(OTHER, silence_us - 1)
    assert backups.begin(OTHER, silence_us)
    assert not backups.begin(TOKEN, 2 * silence_us)


def test_a_backup_that_cannot_be_encoded_is_refused() -> None:
    scene = Scene()
    scene.leader.state.store.put(b"a", bytes(VALUE_BYTES_MAXIMUM + 1), 9)
    with mock.patch.object(scene.leader.watcher, "handle_format_fault") as log:
        scene.block(0)
        scene.replicas.run(1_000)
    assert reason(scene.ask(0)) is RefusalReason.NOT_ENCODED
    assert str(log.call_args.args[0].error) == "the value of the key b'a' is too long"
