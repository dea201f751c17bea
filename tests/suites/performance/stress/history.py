"""Situations that need the history of changes: watches of quiet keys, and reads of the past."""

from __future__ import annotations

import asyncio
from collections import deque

from raftudp import AsyncClient
from raftudp.errors import ChangesLost, ClientError, NoAnswer
from raftudp.gateways.etcd.protocol.messages import pb
from tests.suites.performance.stress.grpc_client import Call, CallError, Connection, encoded
from tests.suites.performance.stress.keys import current_revision, key, put_all
from tests.suites.performance.stress.systems import RaftudpSystem
from tests.suites.performance.stress.trial import Trial, for_each

CHANGES, BUSY_KEYS, READS = 100_000, 10_000, 100
LARGE_VALUE = b"v" * 1_000_000
OLD, NEXT = b"old", b"next"


class Watches:
    """Watches of one key each, on one stream. A watch is kept if it gets the value `NEXT`."""

    def __init__(self, trial: Trial, connection: Connection, numbers: range, start: int) -> None:
        """`start`: the first revision, or 0 for the next one."""
        self._trial = trial
        self._unanswered = deque(numbers)
        self._open: dict[int, int] = {}
        """The number of each watch that waits for its change, by its ID."""
        self._news = asyncio.Event()
        call = Call(self._take, self._end)
        connection.open("Watch/Watch", call)
        trial.held.update(numbers)
        for number in numbers:
            wanted = {"key": key("quiet", number), "start_revision": start}
            connection.send(call, encoded(pb.WatchRequest(create_request=wanted)))

    def _take(self, message: bytes) -> None:
        response = pb.WatchResponse.FromString(message)
        self._news.set()
        if response.created and response.canceled and not response.compact_revision:
            self._trial.held.remove(self._unanswered.popleft())
            self._trial.refused[response.cancel_reason.rpartition("desc = ")[2]] += 1
            return
        if response.created:
            self._open[response.watch_id] = self._unanswered.popleft()
        if response.watch_id not in self._open:
            return
        if response.canceled:
            self._trial.lost.add(self._open.pop(response.watch_id))
            self._trial.refused[response.cancel_reason or "compacted"] += 1
        elif any(event.kv.value == NEXT for event in response.events):
            self._trial.kept.add(self._open.pop(response.watch_id))

    def _end(self, error: str | None) -> None:
        self._trial.notes.append(f"the stream of watches ended: {error}")
        self._trial.lost.update(self._unanswered, self._open.values())
        self._unanswered.clear()
        self._open.clear()
        self._news.set()

    async def created(self) -> None:
        while self._unanswered:
            self._news.clear()
            await self._news.wait()

    async def check(self) -> None:
        """Change the key of each watch, and wait until each has got that or has ended."""
        await self.created()
        await _change(self._trial, "quiet", [*self._open.values()])
        while self._open:
            self._news.clear()
            await self._news.wait()


async def _change(trial: Trial, prefix: str, numbers: list[int]) -> None:
    """Write `NEXT`. Errors are those of a system that is still busy, so they are only counted."""
    while True:
        try:
            return await put_all(trial, (key(prefix, number) for number in numbers), NEXT)
        except CallError as error:
            trial.refused[str(error)] += 1
            await asyncio.sleep(0.1)


async def _past(trial: Trial) -> int:
    """A revision after which many other keys were changed. Several situations share them."""
    if trial.system.past is None:
        read_keys = [key("read", number) for number in range(trial.scaled(READS))]
        await put_all(trial, read_keys, OLD)
        past = await current_revision(trial)
        changed = (key("busy", number % BUSY_KEYS) for number in range(trial.scaled(CHANGES)))
        await put_all(trial, changed, b"v" * 16)
        await put_all(trial, read_keys, NEXT)
        trial.system.past = past
    return trial.system.past


async def resume_watches(trial: Trial) -> None:
    count = trial.scaled(1_000)
    trial.what = f"{count:,} watches of quiet keys resume {trial.scaled(CHANGES):,} changes back"
    past = await _past(trial)
    async with trial.observed():
        await Watches(trial, await trial.connect(), range(count), past + 1).check()


async def resume_python_watches(trial: Trial) -> None:
    count = trial.scaled(500)
    trial.what = f"{count:,} such watches from Python"
    assert isinstance(trial.system, RaftudpSystem)
    past, cluster = await _past(trial), trial.system.cluster

    async def follow(number: int) -> None:
        try:
            async with client.watch(key("python", number), after=position) as watch:
                while number not in trial.kept:
                    try:
                        if (await anext(watch)).value == NEXT:
                            trial.kept.add(number)
                    except NoAnswer as error:  # the watch can continue
                        trial.refused[f"NoAnswer: {error.reason}"] += 1
        except ClientError as error:
            trial.refused[type(error).__name__] += 1
            if isinstance(error, ChangesLost):
                trial.lost.add(number)
            else:
                trial.held.remove(number)

    async with AsyncClient([*cluster.addresses.values()], key_file=cluster.key_file) as client:
        async with client.watch("revision") as first:
            await anext(first)
            position = f"{str(first.position).rpartition('-')[0]}-{past}"
        async with trial.observed(), asyncio.TaskGroup() as tasks:
            trial.held.update(range(count))
            for number in range(count):
                tasks.create_task(follow(number))
            await asyncio.sleep(1)  # the keys are still quiet when the watches resume
            await _change(trial, "python", [*range(count)])


async def read_the_past(trial: Trial) -> None:
    count = trial.scaled(READS)
    trial.what = f"{count:,} reads of one key each, {trial.scaled(CHANGES):,} changes back"
    past, connection = await _past(trial), await trial.connect()

    async def read(number: int) -> None:
        request = pb.RangeRequest(key=key("read", number), revision=past)
        response = await trial.attempt(connection, "KV/Range", request)
        if response is not None and [item.value for item in response.kvs] != [OLD]:
            raise CallError("a read returned a wrong value")

    async with trial.observed():
        await for_each(range(count), min(count, 1_000), read)


async def _write_to_others(trial: Trial, megabytes: int) -> None:
    connection = await trial.connect()

    async def put(number: int) -> None:
        request = pb.PutRequest(key=key("large", number % 16), value=LARGE_VALUE)
        while await trial.attempt(connection, "KV/Put", request) is None:
            if connection.is_closed:
                raise CallError("the connection was closed")
            await asyncio.sleep(0.1)

    await for_each(range(megabytes), 8, put)


async def connected_watch(trial: Trial) -> None:
    megabytes = trial.scaled(100)
    trial.what = f"a connected watch of a quiet key, while other keys get {megabytes:,} MB"
    watches = Watches(trial, await trial.connect(), range(1), 0)
    await watches.created()
    async with trial.observed(planned_s=megabytes / 10):
        await _write_to_others(trial, megabytes)
        await watches.check()


async def resume_after_large_values(trial: Trial) -> None:
    megabytes = trial.scaled(18)
    trial.what = f"a watch of a quiet key resumes after {megabytes:,} MB for other keys"
    past = await current_revision(trial)
    await _write_to_others(trial, megabytes)
    async with trial.observed():
        await Watches(trial, await trial.connect(), range(1), past + 1).check()
