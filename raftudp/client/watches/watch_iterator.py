"""Watches of a prefix: the logic that both clients share, and the blocking `Watch`."""

import copy
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable
from typing import Self

from raftudp.client import calls
from raftudp.client.client_base import ClientBase, state_of
from raftudp.client.connection.session_thread import ResultQueue, SessionThread
from raftudp.client.coroutines import run_blocking
from raftudp.client.keys.watches import WatchProgress, WatchStep
from raftudp.client.not_copied import NotCopied
from raftudp.client.results import Change, Value
from raftudp.common.python_advice import NOT_BEGUN
from raftudp.errors import ClientError, NoAnswer, NotDone, with_reason
from raftudp.formats.wire.forks import fork_count


class WatchState(NotCopied, ABC):
    """The base of `Watch` and `AsyncWatch`. A subclass adds `_ask` and `close`."""

    def __init__(self, progress: WatchProgress, timeout_s: float) -> None:
        self._progress = progress
        self._timeout_s = timeout_s
        self._key = progress.key
        self._fork_count = fork_count()
        self._first_result: Value | ClientError | None = None
        """The result of `_begin`, until the first read takes it."""
        self._answer_count = 0
        """How many answers `_progress` has received."""
        self._lock = threading.RLock()
        """The lock under which threads change `_progress`. It is never held during a request."""

    def _require_process(self) -> None:
        """Raise ClientError in a forked process. Otherwise parent and child would both handle the
        same changes.
        """
        if self._fork_count != fork_count():
            raise ClientError(calls.FORKED)

    @abstractmethod
    async def _ask(self, operation: WatchStep, timeout_s: float) -> Value | ClientError:
        """Submit a request and wait for its result. `close` ends the wait with an error."""

    async def _ask_next(self, timeout_s: float) -> Value | ClientError:
        return await self._ask(self._progress.next_request(timeout_s), timeout_s)

    async def _begin(self) -> None:
        """Ask for the initial contents, so that the watch delivers each change from now on.

        The result waits for the first read. Programs handle errors there, and some read only while
        `is_starting` is true.
        """
        if self._progress.has_begun or self._first_result is not None:
            return

        try:
            self._require_process()
            result = await self._ask_next(self._timeout_s)
        except ClientError as error:
            result = error

        if isinstance(result, NoAnswer | NotDone):
            result = _not_begun(result)
        if self._first_result is None:  # two blocks can begin at once
            self._first_result = result

    async def _read(self, timeout_s: float | None = None) -> None:
        """Ask once for more changes. `timeout_s` replaces the watch's own timeout."""
        if timeout_s is None:
            timeout_s = self._timeout_s

        self._require_process()
        answer_count = self._answer_count
        value = None
        if self._first_result is None:
            value = await self._ask_next(timeout_s)

        self._require_process()  # a task or a greenlet can survive a fork
        with self._lock:
            # Otherwise another reader has got the answer to the same request.
            if answer_count == self._answer_count:
                self._receive(value)

    def _receive(self, value: Value | ClientError | None) -> None:
        """Take in the result of `_begin`, or else the reader's own answer. That result is dropped
        if another reader has begun the watch meanwhile.
        """
        first_result = self._first_result
        self._first_result = None
        if first_result is not None and not self._progress.has_begun:
            value = first_result

        if isinstance(value, ClientError):
            if not self._key.is_closed:
                raise value
        elif value is not None:
            self._progress.receive(value)
            self._answer_count += 1

    def _take(self, end: type[Exception]) -> Change | None:
        """The next change, or None if more must be read. Raises `end` after `close`."""
        if self._key.is_closed:
            raise end
        self._require_process()
        with self._lock:
            return self._progress.next_change()

    @property
    def position(self) -> str | None:
        """The position after the latest write or transaction whose changes were all returned. None
        until the initial contents have been returned.

        `client.watch(prefix, after=position)` continues there, also in another process.
        """
        position = self._progress.position
        return None if position is None else str(position)

    @property
    def revision(self) -> int | None:
        """The revision up to which all changes were returned. It is None while the initial contents
        are being returned, and then begins at their revision.
        """
        return self._progress.revision

    @property
    def is_starting(self) -> bool:
        """Whether the watch is still reading the initial contents of its prefix, or validating its
        start revision.
        """
        return self._progress.is_starting

    @property
    def is_current(self) -> bool:
        """Whether the watch has caught up: the replica that answered last had no further changes to
        send.
        """
        return self._progress.is_current

    def take_all(self) -> list[Change]:
        """Return all changes that were already read, without waiting for more. The result never
        contains only some of the changes of a revision.
        """
        self._require_process()
        with self._lock:
            return list(iter(self._progress.next_change, None))


def _not_begun(cause: ClientError) -> ClientError:
    """Return an error like `cause`, whose text says that it is from the start of the block."""
    error = copy.copy(cause)
    error.args = (NOT_BEGUN,)
    return with_reason(error, cause)


class Watch(WatchState):
    """The current contents under a prefix, and then each change as it is made.

        with client.watch("settings/") as watch:
            for change in watch:
                print(change.key, change.value)

    The watch has begun when its `with` block begins. Without `with`, it begins at its first read.

    Each change arrives once and in order, whatever happens to replicas and datagrams. `next` waits
    for it. It raises `ChangesLost` if changes are missing, and `NoAnswer` if no replica answers
    within the timeout. After `NoAnswer`, the iteration can continue where it stopped.
    """

    def __init__(
        self, client: ClientBase, thread: SessionThread, progress: WatchProgress, timeout_s: float
    ) -> None:
        """Create a watch. `client` owns the thread. This reference keeps the client, and so the
        thread, alive.
        """
        super().__init__(progress, timeout_s)
        self._client = client
        self._thread = thread
        self._outcomes: list[ResultQueue] = []
        """The queues that receive the results of the pending requests, one for each caller."""

    def __enter__(self) -> Self:
        run_blocking(self._begin)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the iteration, even if another thread is waiting for the next change."""
        self._key.close()
        if self._fork_count != fork_count():
            return
        for outcome in self._outcomes.copy():
            outcome.put(ClientError(calls.CLOSED))
            self._thread.interrupt(outcome)

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Change:
        while (change := self._take(StopIteration)) is None:
            self.read()
        return change

    def read(self) -> None:
        """Ask once for more changes, and wait for the answer. There may be nothing new."""
        run_blocking(self._read)

    async def _ask(self, operation: WatchStep, timeout_s: float) -> Value | ClientError:
        state_of(self._client).follow_up()
        outcome: ResultQueue = self._thread.new_queue()
        self._outcomes.append(outcome)

        try:
            if self._key.is_closed:
                outcome.put(ClientError(calls.CLOSED))
            else:
                self._thread.submit(operation, timeout_s, outcome)
            value = self._thread.wait(operation, timeout_s, outcome)
        except ClientError as error:
            return error  # the operation was not accepted
        except BaseException:  # Ctrl-C, or what another signal's handler raises
            self._thread.interrupt(outcome)
            raise
        finally:
            self._outcomes.remove(outcome)
        return value


# ---- what a mirror needs of its watch: these are no methods, because users hold watches too


def progress_of(watch: WatchState) -> WatchProgress:
    """The watch's prefix and position, and the changes that it has read."""
    return watch._progress


def timeout_of(watch: WatchState) -> float:
    """The watch's own timeout, in seconds."""
    return watch._timeout_s


def client_of(watch: Watch) -> ClientBase:
    """The client that has created the watch."""
    return watch._client


def read_more(watch: WatchState, timeout_s: float | None) -> Awaitable[None]:
    """Ask once for more changes. `timeout_s` replaces the watch's own timeout."""
    return watch._read(timeout_s)


def ask_through(
    watch: WatchState, operation: WatchStep, timeout_s: float
) -> Awaitable[Value | ClientError]:
    """Submit a request, and wait for its result. Closing the watch ends the wait with an error."""
    return watch._ask(operation, timeout_s)
