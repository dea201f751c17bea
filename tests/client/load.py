"""Callers that give the session of a `SessionWorld` more work than its replicas can do."""

from functools import partial

from raftudp.client.requests import ClientOperation
from raftudp.client.results import Transacted, Written
from raftudp.core.store.commands import Put, Transaction
from raftudp.errors import ClientError
from tests.client.world import SECOND, SessionWorld, expect


def busy(rate: int, delay_us: tuple[int, int] = (200, 400)) -> SessionWorld:
    """A world with an open session, and the `rate` of `SessionWorld.limit_rate`."""
    world = SessionWorld(delay_us=delay_us)
    expect(world.ask(Put(b"first", b"1"), 60 * SECOND), Written)
    world.sent.clear()
    world.ended_us.clear()
    for replica in world.replicas.values():
        replica.received.clear()
    world.limit_rate(rate)
    return world


def world_with_slow_lists() -> SessionWorld:
    """2,500 keys, and replicas that answer 100 pages in a second."""
    world = busy(100)
    puts = tuple((b"many/%04d" % number, b"") for number in range(2_500))
    expect(world.ask(Transaction((), puts, ())), Transacted)
    world.change(body_bytes=60_000)
    return world


def offer(
    world: SessionWorld, operation: ClientOperation, rate: int, seconds: int, patience_s: int = 0
) -> dict[int, int]:
    """Submit operations at this rate, without waiting for answers. With `patience_s`, their callers
    cancel them after that time. Returns the time of submission for each handle.
    """
    submitted_us: dict[int, int] = {}
    for _ in range(seconds * 10):
        for _ in range(rate // 10):
            handle = world.submit(operation)
            submitted_us[handle] = world.now_us
            if patience_s:
                world.after(patience_s * SECOND, partial(world.session.cancel, handle))
        world.run_for(SECOND // 10)
    return submitted_us


def keep_running(world: SessionWorld, operation: ClientOperation, count: int, seconds: int) -> None:
    """So many callers submit the operation again whenever it has ended."""
    running: list[int] = []
    for _ in range(seconds * 20):
        running = [handle for handle in running if handle not in world.completed]
        running += [world.submit(operation) for _ in range(count - len(running))]
        world.run_for(SECOND // 20)


def done_since(world: SessionWorld, since_us: int) -> int:
    """How many operations have succeeded since then."""
    return sum(
        ended_us >= since_us and not isinstance(world.completed[handle], ClientError)
        for handle, ended_us in world.ended_us.items()
    )


def errors(world: SessionWorld) -> list[ClientError]:
    """The errors of all operations."""
    return [one for one in world.completed.values() if isinstance(one, ClientError)]
