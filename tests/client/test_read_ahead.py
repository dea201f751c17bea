"""The session reads the changes of a watch while its consumer does not."""

import pytest

from raftudp.client.requests import ListKeys, ReadChanges, WatchKey
from raftudp.client.results import Changes, Listing
from raftudp.client.session import read_ahead
from raftudp.core.store.commands import Put
from raftudp.errors import ChangesLost
from raftudp.formats.wire.client_messages import Watch
from tests.client.world import CLUSTER, RECOVERED, SECOND, SessionWorld, expect, opened


def paused(watch: WatchKey) -> tuple[SessionWorld, ReadChanges]:
    """A watch that has read its contents, and the request with which it will continue."""
    world = opened()
    listing = expect(world.ask(ListKeys(b"k", watch=watch)), Listing)
    return world, ReadChanges(b"k", CLUSTER, listing.first_applied_index, 100, watch=watch)


def write(world: SessionWorld, values: list[bytes]) -> None:
    """Write the watched key, and give the session time to read each value."""
    for value in values:
        world.ask(Put(b"k", value))
        world.run_for(3 * SECOND)


def values_of(answer: object) -> list[bytes | None]:
    return [change.value for change in expect(answer, Changes).changes]


def test_changes_stay_although_the_replicas_drop_them() -> None:
    """Each comes once and in order, also after a second pause."""
    world, request = paused(WatchKey())
    for values in ([b"1", b"2", b"3"], [b"4"]):
        write(world, values)
        world.change(knows_after=world["ss-0"].applied)
        answer = expect(world.ask(request), Changes)
        assert values_of(answer) == values
        request = request._replace(after=answer.revision)


def test_an_answer_that_the_consumer_has_missed_is_read_again() -> None:
    """It was interrupted at that moment, and asks for the same changes as before."""
    world, request = paused(WatchKey())
    write(world, [b"1"])
    world.ask(request)
    write(world, [b"2"])
    assert values_of(world.ask(request)) == [b"1", b"2"]


def test_it_stops_at_the_limit_of_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """The consumer gets what was read, and then the rest."""
    monkeypatch.setattr(read_ahead, "BYTES_MAXIMUM", 25_000)
    world, request = paused(WatchKey())
    write(world, [bytes(10_000)] * 5)
    answer = expect(world.ask(request), Changes)
    assert len(answer.changes) == 3
    assert len(values_of(world.ask(request._replace(after=answer.revision)))) == 2


@pytest.mark.parametrize("end", ["closed", "freed", "abandoned"])
def test_it_ends_with_the_watch_or_the_session(end: str) -> None:
    """Nothing is sent any more, and no caller gets a result."""
    watch = WatchKey()
    world = paused(watch)[0]
    world.run_for(SECOND)
    assert world.received(Watch)
    if end == "closed":
        watch.is_closed = True
    elif end == "freed":
        del watch
    else:
        world.session.abandon("closed")
    completed = dict(world.completed)
    world.run_for(SECOND)
    datagrams = world.datagrams
    world.run_for(20 * SECOND)
    assert (world.datagrams, world.completed) == (datagrams, completed)
    assert world.session.next_deadline() is None


def test_changes_from_before_a_recovery_are_not_delivered() -> None:
    """They may have been undone."""
    world, request = paused(WatchKey())
    write(world, [b"1"])
    world.change(cluster=RECOVERED)
    world.run_for(3 * SECOND)
    expect(world.ask(request), ChangesLost, "recovered")
