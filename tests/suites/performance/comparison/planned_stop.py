"""The pauses that a writer and two watches notice when the leader gets SIGTERM."""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager, suppress
from itertools import pairwise
from subprocess import Popen
from typing import Any

from raftudp import AsyncClient
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.integration.replicas import TIMEOUT_S, wait_until
from tests.suites.performance.comparison.failover import ATTEMPT_S, write_to_member
from tests.suites.performance.comparison.group import Group, Pair, Values
from tests.suites.performance.etcd_members import find_leader
from tests.suites.performance.sides import Etcd, Raftudp

INTERVAL_S = 0.01
BEFORE_S = (0.5, 1.5)
"""The signal comes at a random time in this range, so that it is not in step with any timer."""
AFTER_S = 0.3
BUSY = "busy"
QUIET = "quiet"
VALUE = b"v" * 64


class RaftudpCaller:
    def __init__(self, side: Raftudp) -> None:
        self._client = AsyncClient(side.where[1], key_file=side.cluster.key_file, timeout=TIMEOUT_S)

    async def connect(self, stack: AsyncExitStack) -> None:
        await stack.enter_async_context(self._client)

    async def put(self, key: str) -> int:
        """Write the key, and return the revision of the write."""
        return (await self._client.put(key, VALUE)).revision

    async def revisions(self, key: str, _first: int) -> AsyncIterator[int]:
        """Yield the key's current revision, and then that of each change."""
        async with self._client.watch(key, exact=True) as watch:
            async for change in watch:
                yield change.revision


class EtcdCaller:
    """A client that is connected to all members, and goes to the next one after an error."""

    def __init__(self, members: Sequence[str]) -> None:
        self._members = members
        self._channels: list[Any] = []

    async def connect(self, stack: AsyncExitStack) -> None:
        import grpc

        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        for member in self._members:
            channel = await stack.enter_async_context(grpc.aio.insecure_channel(member, options))
            await channel.channel_ready()
            self._channels.append(channel)

    @contextmanager
    def _attempt(self) -> Iterator[Any]:
        import grpc

        with suppress(grpc.RpcError):
            yield self._channels[0]
            return
        self._channels.append(self._channels.pop(0))

    async def put(self, key: str) -> int:
        request = pb.PutRequest(key=key.encode(), value=VALUE).SerializeToString()
        while True:
            with self._attempt() as channel:
                call = channel.unary_unary("/etcdserverpb.KV/Put")
                answer = await call(request, timeout=ATTEMPT_S)
                return int(pb.PutResponse.FromString(answer).header.revision)

    async def revisions(self, key: str, first: int) -> AsyncIterator[int]:
        while True:
            request = pb.WatchRequest(create_request={"key": key.encode(), "start_revision": first})
            with self._attempt() as channel:
                call = channel.stream_stream("/etcdserverpb.Watch/Watch")
                async for answer in call(iter([request.SerializeToString()])):
                    for event in pb.WatchResponse.FromString(answer).events:
                        first = event.kv.mod_revision + 1
                        yield event.kv.mod_revision


type Caller = RaftudpCaller | EtcdCaller


class Arrivals:
    """The times at which a writer or a watch learned of revisions."""

    def __init__(self) -> None:
        self.times_s: dict[int, float] = {}

    async def record(self, revisions: AsyncIterator[int]) -> None:
        async for revision in revisions:
            self.times_s[revision] = time.monotonic()

    async def wait_for(self, revision: int) -> float:
        """Return the time at which this revision or a later one arrived."""
        while not (found := [at_s for one, at_s in self.times_s.items() if one >= revision]):
            await asyncio.sleep(INTERVAL_S)
        return found[0]

    def longest_pause_ms(self, since_s: float) -> float:
        pairs = pairwise(self.times_s.values())
        return max(end_s - start_s for start_s, end_s in pairs if end_s > since_s) * 1e3


async def _write_steadily(writer: Caller) -> AsyncIterator[int]:
    while True:
        due_s = time.monotonic() + INTERVAL_S
        yield await writer.put(BUSY)
        await asyncio.sleep(due_s - time.monotonic())


async def _measure(new_caller: Callable[[], Caller], leader: Popen[Any]) -> Values:
    """Stop the leader under a writer and two watches, each with a client of its own."""
    puts = Arrivals()
    busy = Arrivals()
    quiet = Arrivals()
    async with AsyncExitStack() as stack, asyncio.TaskGroup() as group:
        writer = new_caller()
        await writer.connect(stack)
        tasks = []
        for key, arrivals in (BUSY, busy), (QUIET, quiet):
            watcher = new_caller()
            await watcher.connect(stack)
            first = await writer.put(key)
            tasks.append(group.create_task(arrivals.record(watcher.revisions(key, first))))
            await arrivals.wait_for(first)
        tasks.append(group.create_task(puts.record(_write_steadily(writer))))
        await asyncio.sleep(random.uniform(*BEFORE_S))

        signalled_s = time.monotonic()
        leader.terminate()
        await asyncio.to_thread(leader.wait, TIMEOUT_S)
        # The writer's own pause must not count as a delay of the quiet watch.
        await puts.wait_for(max(puts.times_s) + 1)
        written_s = time.monotonic()
        delay_s = await quiet.wait_for(await writer.put(QUIET)) - written_s
        await asyncio.sleep(AFTER_S)
        await busy.wait_for(max(puts.times_s) + 1)
        for task in tasks:
            task.cancel()
    return {
        "put_ms": puts.longest_pause_ms(signalled_s),
        "watch_ms": busy.longest_pause_ms(signalled_s),
        "quiet_watch_ms": delay_s * 1e3,
    }


class RaftudpStop(Raftudp):
    def stop_leader(self) -> Values:
        """Measure one round. The cluster is complete again afterwards."""
        with self.cluster.client(timeout=TIMEOUT_S) as client:
            leader = self.cluster.leader(client)
            process = self.cluster.process(leader)
            values = asyncio.run(_measure(lambda: RaftudpCaller(self), process))
            self.cluster.start(leader)
            wait_until(
                lambda: all(one.answer and one.answer.state == "ready" for one in client.status())
            )
        return values


class EtcdStop(Etcd):
    def stop_leader(self) -> Values:
        place = self._clients.index(find_leader(self._clients))
        members = self._clients[place:] + self._clients[:place]
        # A watch that must resume at another member is slower, and most clients use a follower.
        members.reverse()
        values = asyncio.run(_measure(lambda: EtcdCaller(members), self._processes[place]))
        self.start_member(place)
        self._processes[place] = self._processes.pop()
        write_to_member(self._clients[place])
        return values


@contextmanager
def start(_scale: float) -> Iterator[Pair]:
    with EtcdStop() as theirs, RaftudpStop(on_disk=True) as ours:
        yield Pair(ours, theirs)


GROUP = Group(start, {"planned-stop": lambda side, _: side.stop_leader()})
