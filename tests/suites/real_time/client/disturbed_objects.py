"""Programs that use one object of `AsyncClient`, the events that disturb them, and their checks.

An event is a method without arguments. The test calls it between two turns of the loop.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from raftudp.client.function_task import CLEAN_UP_S
from raftudp.core.store.commands import Put
from raftudp.errors import ClientError
from tests.suites.real_time.client.stepped_loop import PATIENCE_S, SteppedLoop
from tests.suites.real_time.client.user_functions import LOSING_CANCELLATION, Call

TTL_S = 3
FOR_EVER_S = 3_600.0
SETTLE_S = 0.3
PREFIX = "things/"
KEY = "things/one"
WRITE_TURNS = (8, 16, 24)
"""The turns after which a watched key gets a new version."""

Function = Callable[[Call], Awaitable[None]]


class Program:
    """The base of the programs. A subclass has `use`, which the first caller runs."""

    work_s = FOR_EVER_S
    is_exclusive = True
    """Whether two calls of the function must not overlap."""

    def __init__(self, loop: SteppedLoop, function: Function) -> None:
        self.loop = loop
        self.client = loop.new_client()
        self.other = loop.new_client()
        self.function = function

        self.turns = 0
        self.calls: list[Call] = []
        self.faults: list[str] = []
        self.callers: list[asyncio.Task[Any]] = []
        self.cancelled: list[asyncio.Task[Any]] = []
        self.closers: list[asyncio.Task[Any]] = []
        self.is_stopping = False
        self.is_client_closed = False
        self.is_lost = False
        self.was_paused = False
        self.wants_shutdown = False
        """Whether the function must run a shutdown at its next opportunity."""

        self.prepare()
        self.use_again()

    def prepare(self) -> None:
        """Create the object, and what it needs in the store."""

    async def use(self) -> None:
        raise NotImplementedError

    async def call_again(self) -> None:
        """Make the call that a program may repeat in a loop."""
        await self.use()

    async def check_held(self) -> None:
        """Note a fault if the function's lock, job, lease or key was released."""

    @property
    def running(self) -> list[Call]:
        return [call for call in self.calls if not call.has_ended]

    @property
    def is_steady(self) -> bool:
        return self.loop.is_idle

    def turn(self) -> None:
        self.loop.turn()
        self.turns += 1

    async def call_function(self, _argument: object = None) -> None:
        if self.is_exclusive and self.running and not self.is_lost:
            self.faults.append("two calls of the function overlap")

        call = Call(self.work_s, lambda: self.is_stopping, self.check_held, self._shut_down_others)
        self.calls.append(call)
        try:
            await self.function(call)
        finally:
            call.has_ended = True

    async def _shut_down_others(self) -> None:
        """Run the usual shutdown, if it is wanted: cancel all other tasks, and wait for them."""
        if self.wants_shutdown:
            self.wants_shutdown = False
            others = [task for task in self.loop.tasks if task is not asyncio.current_task()]
            self._cancel(others)
            await asyncio.gather(*others, return_exceptions=True)

    async def _repeat_call(self, closers: list[asyncio.Task[Any]]) -> None:
        await asyncio.wait(closers)
        await self.call_again()  # it may deliver what has arrived earlier

        before_s = self.loop.now_s
        await self.call_again()
        if self.loop.now_s == before_s:
            self.faults.append("a loop around a call would stop the event loop")

    def _call(self, work: Coroutine[Any, Any, Any]) -> None:
        self.callers.append(self.loop.start(work))

    def _cancel(self, tasks: list[asyncio.Task[Any]]) -> None:
        self.is_stopping = True
        for task in tasks:
            if task.cancel() and task in self.callers:
                self.cancelled.append(task)

    # ---- events

    def use_again(self) -> None:
        self._call(self.use())

    def cancel(self) -> None:
        self._cancel(self.callers[:1])

    def shut_down(self) -> None:
        self._cancel(self.loop.tasks)

    def shut_down_backwards(self) -> None:
        self._cancel(self.loop.tasks[::-1])

    def close_client(self) -> None:
        self.is_client_closed = True
        self.closers.append(self.loop.start(self.client.close()))

    def repeat_call(self) -> None:
        """After a close, each call must suspend or raise an error."""
        self.closers.append(self.loop.start(self._repeat_call(self.closers.copy())))

    # ---- checks

    def check(self) -> None:
        """Check what the events have caused. Then end the program, and check what it leaves."""
        self.loop.until(lambda: _are_done(self.cancelled), "a cancelled caller goes on")
        self.loop.until(lambda: _are_done(self.closers), "`close` hangs")
        self.check_effect()

        self.end()
        self.loop.until(lambda: _are_done(self.callers), "a caller goes on at the end")
        self.check_end()
        self.loop.until(lambda: not self.loop.tasks, f"tasks stay: {self.loop.tasks}")

        for task in self.cancelled:
            assert task.cancelled(), f"a cancellation was lost: {task}"
        for task in self.callers + self.closers:
            self._check_outcome(task)

        for call in self.calls:
            assert call.has_cleaned_up == call.was_cancelled, "a clean-up was interrupted"

        assert not self.faults, self.faults
        assert not self.loop.errors, self.loop.errors

    def _check_outcome(self, task: asyncio.Task[Any]) -> None:
        error = None if task.cancelled() else task.exception()
        is_expected = isinstance(error, ClientError) and (self.closers or self.is_lost)
        if error is not None and not is_expected:
            raise error

    def check_effect(self) -> None:
        """Check the program's state after the events."""

    def end(self) -> None:
        self._cancel(self.callers)

    def check_end(self) -> None:
        """Check the program's state after all callers have ended."""


def _are_done(tasks: list[asyncio.Task[Any]]) -> bool:
    return all(task.done() for task in tasks)


class Holder(Program):
    """The base of the programs whose function runs while the client holds something."""

    is_stopped_by_loss = False

    async def is_held(self) -> bool:
        raise NotImplementedError

    async def check_held(self) -> None:
        if not self.is_lost and not await self.is_held():
            self.faults.append("the release came before the function's end")

    async def _take_away(self) -> None:
        for lease in await self.other.leases():
            await self.other.revoke_lease(lease)
        for key in await self.other.list_names():
            await self.other.delete(key)

    def _note_loss(self) -> None:
        self.is_lost = True
        self.is_stopping = self.is_stopped_by_loss
        for call in self.running:
            call.is_loser = True

    def lose(self) -> None:
        self._note_loss()
        self.closers.append(self.loop.start(self._take_away()))

    def pause(self) -> None:
        self._note_loss()
        self.was_paused = True
        self.loop.pause(2 * TTL_S)

    def close_client(self) -> None:
        self.is_stopping |= self.is_stopped_by_loss
        super().close_client()

    def check_effect(self) -> None:
        if self.is_lost and self.is_stopped_by_loss:
            patience_s = PATIENCE_S
            if self.function in LOSING_CANCELLATION:
                patience_s += CLEAN_UP_S
            self.loop.until(
                self._have_losers_ended, "the function goes on after the loss", patience_s
            )
        if self.is_client_closed and self.is_stopped_by_loss:
            self.loop.until(lambda: _are_done(self.callers), "a caller goes on after `close`")

        self.loop.skip(SETTLE_S)

    def _have_losers_ended(self) -> bool:
        return all(call.has_ended for call in self.calls if call.is_loser)

    def check_end(self) -> None:
        assert not self.running, "the function has outlived its caller"

        if not self.is_client_closed:  # otherwise it may be left to expire
            assert not self.loop.run(self.is_held()), "the release is missing"


class Lock(Holder):
    def prepare(self) -> None:
        self.lock = self.client.lock(KEY, ttl=TTL_S)

    async def use(self) -> None:
        async with self.lock:
            await self.call_function()

    async def is_held(self) -> bool:
        return await self.other.holder(KEY) is not None


class AcquiredLock(Lock):
    async def use(self) -> None:
        await self.lock.acquire()
        try:
            await self.call_function()
        finally:
            await self.lock.release()


class Leader(Lock):
    is_stopped_by_loss = True

    async def use(self) -> None:
        await self.client.run_as_leader(KEY, self.call_function, ttl=TTL_S)

    def check_effect(self) -> None:
        super().check_effect()
        if self.was_paused:
            rounds = [call.rounds_after_loss for call in self.calls]
            assert not any(rounds), "the function has woken after its pause"


class Worker(Holder):
    is_stopped_by_loss = True

    def prepare(self) -> None:
        self.queue = self.client.queue(PREFIX, int, ttl=TTL_S)
        self.loop.run(self.queue.put(1))

    async def use(self) -> None:
        await self.queue.work(self.call_function)

    async def is_held(self) -> bool:
        counts = await self.other.queue(PREFIX, int).counts()
        return counts.running > 0

    def stop(self) -> None:
        self.queue.stop()

    def pause(self) -> None:
        self.is_stopped_by_loss = False  # no other worker claims the job
        super().pause()

    def check_effect(self) -> None:
        super().check_effect()
        if self.was_paused and not self.is_stopping:
            assert not any(call.has_ended for call in self.calls), "a pause has ended the job"

    def check_end(self) -> None:
        """A job also counts as running while it waits for its next attempt, as after its claim has
        expired in a pause, and while a claim expires whose request a shutdown has interrupted.
        """
        assert not self.running, "the function has outlived its caller"

        if self.calls and self.calls[-1].has_cleaned_up and not self.was_paused:
            super().check_end()


class Lease(Holder):
    is_exclusive = False

    async def use(self) -> None:
        async with self.client.lease(TTL_S):
            await self.call_function()

    async def is_held(self) -> bool:
        return bool(await self.other.leases())

    async def check_held(self) -> None:
        if not self.is_client_closed:  # `close` revokes the leases of running blocks
            await super().check_held()


class Present(Holder):
    is_exclusive = False

    async def use(self) -> None:
        key = f"{KEY}/{self.callers.index(asyncio.current_task())}"
        async with self.client.present(key, "here", ttl=TTL_S):
            await self.call_function()

    async def is_held(self) -> bool:
        return await self.other.count(PREFIX) > 0

    def check_end(self) -> None:
        """The key of a block that was cancelled before it began may be left to expire."""
        if len(self.calls) < len(self.callers):
            self.loop.skip(TTL_S + 1)
        super().check_end()


class Reader(Program):
    """The base of the programs that follow the versions of one key."""

    work_s = 0.003

    def prepare(self) -> None:
        self.version = 0
        self.seen: list[int] = []
        self.has_closed = False
        self.write()
        self.object = self.create()

    def create(self) -> Any:
        raise NotImplementedError

    def write(self) -> None:
        self.version += 1
        self.loop.replicas.write(Put(KEY.encode(), b"%d" % self.version))

    @property
    def is_steady(self) -> bool:
        return self.turns > WRITE_TURNS[-1] and self.loop.is_idle

    @property
    def has_reader(self) -> bool:
        """Whether the object must still deliver changes."""
        return not self.closers and len(self.cancelled) < len(self.callers)

    def turn(self) -> None:
        super().turn()
        if self.turns in WRITE_TURNS:
            self.write()

    def note(self, value: bytes | int) -> None:
        if self.has_closed:
            self.faults.append("a change was delivered after `close`")
        self.seen.append(int(value))

    async def _close(self) -> None:
        await self.object.close()
        self.has_closed = True
        if self.running:
            self.faults.append("the function has outlived `close`")

    def close(self) -> None:
        self.is_stopping = True
        self.closers.append(self.loop.start(self._close()))

    def shut_down_inside(self) -> None:
        self.wants_shutdown = True
        self.write()
        self.loop.until(lambda: not self.wants_shutdown, "the function is not called")

    def check_effect(self) -> None:
        for _ in range(2):
            self.write()
            if self.has_reader:
                self.loop.until(lambda: self.version in self.seen, "the updates have stopped")

        self.loop.skip(SETTLE_S)

    def check_end(self) -> None:
        assert self.seen == sorted(set(self.seen)), f"versions repeat or go back: {self.seen}"


class Watch(Reader):
    is_exclusive = False

    def create(self) -> Any:
        return self.client.watch(PREFIX)

    async def use(self) -> None:
        async with self.object:
            await self._read_all()

    async def call_again(self) -> None:
        await self.object.read()

    async def _read_all(self) -> None:
        async for change in self.object:
            self.note(change.value)
            await self.call_function()

    async def _enter(self) -> None:
        async with self.object:
            await asyncio.sleep(FOR_EVER_S)

    def enter(self) -> None:
        self._call(self._enter())

    def read(self) -> None:
        self._call(self._read_all())

    async def _close(self) -> None:
        await self.object.close()
        self.has_closed = True

    def check_effect(self) -> None:
        super().check_effect()
        if self.closers:
            self.loop.until(lambda: _are_done(self.callers), "a reader goes on after `close`")

    def check_end(self) -> None:
        super().check_end()
        if self.seen:
            assert len(self.seen) == self.seen[-1] - self.seen[0] + 1, f"a gap: {self.seen}"


class BareWatch(Watch):
    """A watch that is read without a block."""

    async def use(self) -> None:
        await self._read_all()

    async def call_again(self) -> None:
        await self._read_all()


class TypedWatch(BareWatch):
    def create(self) -> Any:
        return self.client.view(PREFIX, int).watch()


class Mirror(Reader):
    def create(self) -> Any:
        return self.client.mirror(PREFIX, on_change=self.on_change)

    async def on_change(self, contents: dict[Any, Any]) -> None:
        (value,) = contents.values()
        self.note(value)
        await self.call_function()

    async def use(self) -> None:
        async with self.object:
            await asyncio.sleep(FOR_EVER_S)

    async def call_again(self) -> None:
        await self.object.sync()

    async def _start(self) -> None:
        await self.object
        assert len(self.object) == 1, "`await mirror` has returned before the contents"

    def start(self) -> None:
        self._call(self._start())

    def sync(self) -> None:
        self._call(self.object.sync())

    def check_effect(self) -> None:
        super().check_effect()
        if self.has_reader:
            assert [int(value) for value in self.object.values()] == [self.version]
            self.loop.until(lambda: _are_done(self.callers[1:]), "a second caller hangs")

            was_cancelled = [task for task in self.callers if task.cancelled()]
            assert was_cancelled == self.cancelled, "a caller got a cancellation of another task"


class AwaitedMirror(Mirror):
    """A mirror that is started with `await`, so that it outlives its first caller."""

    async def use(self) -> None:
        await self._start()
        await asyncio.sleep(FOR_EVER_S)

    def end(self) -> None:
        super().end()
        self.loop.run(self._close())


class TypedMirror(AwaitedMirror):
    def create(self) -> Any:
        return self.client.view(PREFIX, int).mirror(on_change=self.on_change)
