"""Parts announce their work, and the tests' cluster notices if one does not."""

from __future__ import annotations

from operator import attrgetter

import pytest

from raftudp.consensus.state import NEVER
from raftudp.replica.scheduling.alarms import NOW, Alarm, AlarmGroup
from raftudp.simulation.checks.violations import Violation
from raftudp.store.commands import Put, PutWithTtl
from raftudp.store.keys.changes import Place
from raftudp.wire.client_messages import GetRequest, LockWait, Read, watch_of
from tests.replica.in_memory_cluster import InMemoryClient, Node


def test_a_group_has_the_earliest_time() -> None:
    """`set` only makes it earlier. `reset` keeps the times of the other parts."""
    first, second = Alarm(lambda: NEVER), Alarm(lambda: 9)
    group = AlarmGroup([first, second])
    second.set(5)
    second.set(7)
    first.set()
    assert group.due_us == NOW
    first.reset()
    assert group.due_us == 5
    second.reset()
    assert group.due_us == 9


def test_a_put_leaves_no_alarm(client: InMemoryClient, leader: Node) -> None:
    """So later iterations call no part."""
    client.execute(Put(b"k", b"v"))
    assert {alarm.due_us for alarm in leader.replica.alarms} == {NEVER}


@pytest.mark.parametrize(
    "name",
    [
        "large_messages.alarm",
        "ttl_expiry.alarm",
        "lock_queues.alarm",
        "reading.alarm",
        "reads.alarm",
        "reads.round_alarm",
        "watches.alarm",
    ],
)
def test_a_forgotten_alarm_is_found(
    client: InMemoryClient, leader: Node, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """Before any time has passed."""
    forgotten, set_alarm = attrgetter(name)(leader.replica.service), Alarm.set
    monkeypatch.setattr(Alarm, "set", lambda one, *at: one is forgotten or set_alarm(one, *at))

    def use_all_parts() -> None:
        revision = client.result(PutWithTtl(b"k", bytes(5_000), 10_000, None, None)).revision
        watch, wait = watch_of(1, b"k", Place(revision), 1_000), LockWait(2, b"k", revision, 1_000)
        client.send(leader, watch, wait, Read(False, (GetRequest(3, b"k"),)))

    with pytest.raises(Violation, match="has no alarm"):
        use_all_parts()
