"""Runs real programs in one process, one thread at a time, with a made-up clock.

It replaces the parts of the standard library that wait, tell the time or are random. A thread runs
until it waits. Then the next thread that can continue runs, in a fixed order. Sockets and files are
real. Call `install` before raftudp is imported, in a process of its own.
"""

import _thread
import math
import os
import queue
import random
import select
import selectors
import socket
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import cache
from typing import Any

SWITCH_NS = 20_000
"""The clock moves by this whenever a thread waits."""
START_NS = 1_000 * 10**9
END_NS = START_NS + 200 * 10**9
TIME_OF_DAY_NS = 1_800_000_000 * 10**9
_real_poll = select.poll


class Thread:
    """Replaces `threading.Thread`."""

    name = "scheduled"

    def __init__(self, target: Callable[[], object] | None = None, **_: object) -> None:
        self._target = target
        self.program = ""
        """The name of the program that has started it."""
        self.can_continue: Callable[[], object] = lambda: True
        self.deadline_ns: float = math.inf
        self.turn = _thread.allocate_lock()
        self.turn.acquire()

    def start(self) -> None:
        self.program = scheduler.threads[0].program
        scheduler.threads.append(self)
        _thread.start_new_thread(self._run, ())

    def join(self, timeout: float | None = None) -> None:
        scheduler.wait(lambda: self not in scheduler.threads, timeout)

    def _run(self) -> None:
        self.turn.acquire()
        try:
            sys.settrace(scheduler.tracer)
            self._target()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        sys.settrace(None)
        scheduler.threads.popleft()
        scheduler.run_next()


class Scheduler:
    """The clock, and the threads. The first of them runs."""

    def __init__(self) -> None:
        self.now_ns = START_NS
        self.threads = deque([Thread()])
        self.tracer: Callable[..., None] | None = None
        self._echo = socket.socket(type=socket.SOCK_DGRAM)
        self._echo.bind(("127.0.0.1", 0))
        self._echo.connect(self._echo.getsockname())

    def trace(self, tracer: Callable[..., None] | None) -> None:
        """`sys.settrace` for all threads."""
        self.tracer = tracer
        sys.settrace(tracer)

    @contextmanager
    def program(self, name: str) -> Iterator[None]:
        """The block and the threads that it starts belong to this program."""
        thread = self.threads[0]
        before = thread.program
        thread.program = name
        yield
        thread.program = before

    def wait(self, condition: Callable[[], Any], timeout: float | None = None) -> Any:
        """Let the others run until the condition holds or the seconds are over. Returns it."""
        sys.settrace(None)
        thread = self.threads[0]
        thread.can_continue = condition
        thread.deadline_ns = math.inf if timeout is None else self.now_ns + round(timeout * 1e9)
        self.threads.rotate(-1)
        self.run_next()
        thread.turn.acquire()
        result = condition()
        sys.settrace(self.tracer)
        return result

    def run_next(self) -> None:
        # A busy kernel may deliver datagrams late, but those of one processor stay in order.
        self._echo.send(b"\0")
        self._echo.recv(1)
        self.now_ns += SWITCH_NS
        while self.now_ns < END_NS:
            for place, thread in enumerate(self.threads):
                if thread.deadline_ns <= self.now_ns or thread.can_continue():
                    self.threads.rotate(-place)
                    thread.turn.release()
                    return
            self.now_ns = min(thread.deadline_ns for thread in self.threads)
        raise TimeoutError("an operation never ended")


scheduler = Scheduler()


class Condition(nullcontext):
    """It needs no lock, because no thread is interrupted."""

    _notifications = 0
    wait_for = scheduler.wait

    def wait(self, timeout: float | None = None) -> bool:
        before = self._notifications
        return scheduler.wait(lambda: self._notifications != before, timeout)

    def notify_all(self) -> None:
        self._notifications += 1


class SimpleQueue(queue.SimpleQueue):
    def get(self, timeout: float | None = None) -> Any:
        if self.empty():
            scheduler.wait(self.qsize, timeout)
        return self.get_nowait()


class Poll:
    def __init__(self) -> None:
        real = self._real = _real_poll()
        self.register = real.register
        self.modify = real.modify
        self.unregister = real.unregister

    def poll(self, timeout_ms: float | None = None) -> list[tuple[int, int]]:
        timeout_s = None if timeout_ms is None else timeout_ms / 1_000
        return scheduler.wait(lambda: self._real.poll(0), timeout_s)


class Selector(selectors.PollSelector):
    """An event loop keeps its turn while it has callbacks. So it does not matter how many
    iterations a version of asyncio needs for them.
    """

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is not None and timeout <= 0:
            return super().select(0)
        poll = Poll()
        for key in self.get_map().values():
            reads = select.POLLIN if key.events & selectors.EVENT_READ else 0
            writes = select.POLLOUT if key.events & selectors.EVENT_WRITE else 0
            poll.register(key.fd, reads | writes)
        poll.poll(None if timeout is None else math.ceil(round(timeout * 1_000, 3)))
        return super().select(0)


@cache
def _random_of(program: str, purpose: str) -> random.Random:
    """One user of random bytes must not change those of another."""
    return random.Random(f"{program} {purpose}")


def _random_bytes(size: int) -> bytes:
    module = sys._getframe(1).f_globals["__name__"]
    return _random_of(scheduler.threads[0].program, module).randbytes(size)


def install() -> None:
    """There is no way back."""
    os.sched_setaffinity(0, [random.choice(list(os.sched_getaffinity(0)))])  # see `run_next`
    threading.Thread = Thread
    threading.Condition = Condition
    queue.SimpleQueue = SimpleQueue
    threading.current_thread = lambda: scheduler.threads[0]
    select.poll = Poll
    selectors.DefaultSelector = Selector
    time.sleep = lambda seconds: scheduler.wait(bool, seconds)
    time.clock_gettime_ns = time.monotonic_ns = time.thread_time_ns = lambda *_: scheduler.now_ns
    time.clock_gettime = time.monotonic = time.perf_counter = lambda *_: scheduler.now_ns / 1e9
    time.time_ns = lambda: TIME_OF_DAY_NS + scheduler.now_ns
    time.time = lambda: time.time_ns() / 1e9
    os.urandom = _random_bytes
    random.SystemRandom = lambda: random.Random(scheduler.threads[0].program)
    random.seed(0)
    os.fsync = os.fdatasync = lambda _: None
