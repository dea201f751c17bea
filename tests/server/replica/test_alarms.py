"""Parts announce their work, and the tests' cluster notices if one does not."""

from operator import attrgetter

import pytest

from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Put, PutWithTtl
from raftudp.core.store.keys.changes import Place
from raftudp.formats.wire.client_messages import GetRequest, LockWait, Read, watch_of
from raftudp.server.replica.scheduling.alarms import NOW, Alarm, Schedule
from raftudp.simulation.checks.violations import Violation
from tests.in_memory_cluster import InMemoryClient, Node


def test_one_registration_gives_the_deadline_and_the_call() -> None:
    schedule = Schedule()
    first = Alarm(lambda: NEVER)
    second = Alarm(lambda: 9)
    schedule.answers.add(first, lambda *_: 1)
    schedule.answers.add(second, lambda allowance, _: allowance)
    second.set(5)
    second.set(7)  # the earlier time stays
    first.set()
    assert schedule.earliest_us(NEVER) == NOW
    assert (schedule.answers.run(100, 4), schedule.earliest_us(NEVER)) == (1, 5)
    assert (schedule.answers.run(100, 5), schedule.earliest_us(NEVER)) == (100, 9)
    assert schedule.earliest_us(8) == 8


def test_each_alarm_is_registered_once(monkeypatch: pytest.MonkeyPatch) -> None:
    created = []
    create = Alarm.__init__
    monkeypatch.setattr(Alarm, "__init__", lambda one, due: created.append(one) or create(one, due))
    replica = Node("ss-0", (("ss-0", "host:1"),)).replica
    intake = replica.service.intake  # its own alarm stands for those of its two queues
    known = [*replica.alarms, intake._arrived.alarm, intake._long_commands.alarm]
    assert sorted(created, key=id) == sorted(known, key=id)


def test_a_put_leaves_no_alarm(client: InMemoryClient, leader: Node) -> None:
    """So later iterations call no part."""
    client.execute(Put(b"k", b"v"))
    assert {alarm.due_us for alarm in leader.replica.alarms} == {NEVER}


@pytest.mark.parametrize(
    "name",
    [
        "sender.large_messages.alarm",
        "intake.alarm",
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
    forgotten = attrgetter(name)(leader.replica.service)
    set_alarm = Alarm.set
    monkeypatch.setattr(Alarm, "set", lambda one, *at: one is forgotten or set_alarm(one, *at))

    def use_all_parts() -> None:
        revision = client.result(PutWithTtl(b"k", bytes(5_000), 10_000, None, None)).revision
        watch = watch_of(1, b"k", Place(revision), 1_000)
        wait = LockWait(2, b"k", revision, 1_000)
        client.send(leader, watch, wait, Read(False, (GetRequest(3, b"k"),)))

    with pytest.raises(Violation, match="has no alarm"):
        use_all_parts()
