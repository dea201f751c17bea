"""Mirrors, which are self-updating copies of the keys under a prefix: the logic that both clients
share, and the blocking `Mirror`.
"""

import copy
import inspect
import logging
import math
import threading
from abc import abstractmethod
from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from contextlib import suppress
from typing import TYPE_CHECKING, Final, Self, cast, overload

from raftudp.client import calls
from raftudp.client.client_base import state_of
from raftudp.client.coroutines import run_blocking
from raftudp.client.keys.watches import Position
from raftudp.client.not_copied import NotCopied
from raftudp.client.requests import ListKeys, ReadChanges
from raftudp.client.results import Changes, Listing
from raftudp.client.uwsgi import call_in_workers, uwsgi_will_fork
from raftudp.client.watches.mirror_form import NO_VALUE, MirrorForm, NoValue, PlainForm
from raftudp.client.watches.watch_iterator import (
    Watch,
    WatchState,
    ask_through,
    client_of,
    progress_of,
    read_more,
    timeout_of,
)
from raftudp.common.clock import boot_us, monotonic_s
from raftudp.errors import ChangesLost, ClientError, InvalidRequest, NoAnswer, NotDone, is_passing
from raftudp.formats.wire.forks import PerProcess, fork_count

if TYPE_CHECKING:  # a blocking program does not load asyncio
    import asyncio

RETRY_S: Final = 1.0
"""Seconds that a mirror waits after a failure before it asks the replicas again. It is also the
shortest time between two reloads of a mirror whose thread has not started (under uWSGI).
"""
RESTART_S: Final = 1.0
"""The longest time that the first read in a forked process waits for `on_change` to return, or for
the contents of a mirror with `wait=False`. It is also the timeout for reloading a mirror whose
thread has not started (under uWSGI).
"""
SYNC_POLL_S: Final = 0.002
"""How often `sync` checks whether the mirror has caught up."""

type OnChange[K, V] = Callable[[dict[K, V]], object]

_LOG: Final = logging.getLogger(__name__)


class MirrorState[W: WatchState, K, V](NotCopied, Mapping[K, V]):
    """The base of blocking and asyncio mirrors. A subclass runs `_follow` in a thread or a task."""

    _has_tried: threading.Event | asyncio.Event
    """An event that is set when the mirror's thread or task has first loaded the contents, or has
    failed to.
    """

    def __init__(
        self,
        form: MirrorForm[K, V],
        start_watch: Callable[[], W],
        on_change: OnChange[K, V] | None,
        *,
        wait: bool,
    ) -> None:
        if not (on_change is None or callable(on_change)):
            raise InvalidRequest(f"on_change is a function, not {on_change!r}")

        self._form = form
        self._has_warned = False
        self._on_change = on_change
        self._start_watch = start_watch
        self._waits = wait

        self._is_restarting = False
        """Whether the mirror is reloading its contents, for example after a fork. Reads then wait
        (or raise an error, with asyncio), so that they don't see an empty mirror.
        """
        self._failure: ClientError | None = None
        """The error of the mirror's latest attempt to read from the replicas, or None if it
        succeeded.
        """
        self._reset()

    def _reset(self) -> None:
        """Empty the mirror, and give it a new watch and new thread locks. Locks inherited from a
        parent process may stay locked for ever.
        """
        self._watch = self._start_watch()
        self._is_closed = threading.Event()
        self._lock = threading.Lock()

        self._items: dict[K, V] = {}
        self._source: WatchState | None = None
        """The watch that delivered the current contents. None until the mirror has contents."""
        self._current_us = -math.inf
        """The boot-clock time at which a replica last confirmed that the mirror is up to date.
        Minus infinity before the first answer.
        """
        self._shown: Position | None = None
        """The position up to which the mirror has applied all changes and `on_change` has returned
        for them. `sync` waits for it to advance. None before the first contents.
        """
        self._notifier: object = None
        """The ID of the thread, or the task, that is running `on_change`. None between calls."""
        self._fork_count = fork_count()

    @property
    def age(self) -> float:
        """For how many seconds no replica has confirmed the contents; infinite before the first
        answer. The time includes any sleep of this machine. The replica may be behind the leader
        itself, normally by less than a second.
        """
        self._start_if_possible()
        return (boot_us() - self._current_us) / 1_000_000

    def _start_if_possible(self) -> None:
        """Call `_require_current`, and ignore a ClientError. Properties must not raise, because
        `hasattr` and mocks read them too.
        """
        with suppress(ClientError):  # then there are no contents
            self._require_current()

    @property
    def _is_forked(self) -> bool:
        """Whether this is a copy in a forked process, which nothing updates yet."""
        return self._fork_count != fork_count()

    def _close_copy(self) -> None:
        """Close the mirror in a forked process. The parent's watch goes on."""
        self._lock = threading.Lock()
        self._is_closed = threading.Event()
        self._is_closed.set()
        self._fork_count = fork_count()

    @abstractmethod
    def _require_current(self) -> None:
        """Prepare the mirror for a read, restarting it after a fork. Raises ClientError if it has
        no contents to read after the restart.
        """

    # ---- reading

    def copy(self) -> dict[K, V]:
        """All keys and values at one moment."""
        self._require_current()
        with self._lock:
            return dict(self._items)

    @overload
    def get(self, key: str | K) -> V | None: ...

    @overload
    def get[T](self, key: str | K, default: V | T) -> V | T: ...

    def get(self, key: str | K, default: object = None) -> object:
        """The value of `key`, or `default` if it is absent."""
        self._require_current()
        wanted = self._form.key(key)
        value = self._items.get(wanted, NO_VALUE)
        if value is not NO_VALUE:
            return value

        prefix = progress_of(self._watch).prefix
        meant = self._form.likely_meant(wanted, prefix)
        if not self._has_warned and meant != wanted and meant in self._items:
            self._has_warned = True
            _LOG.warning("a mirror was asked for %r, which it does not have. Use %r", key, meant)
        return default

    def __getitem__(self, key: str | K) -> V:
        self._require_current()
        return self._items[self._form.key(key)]

    def __contains__(self, key: object) -> bool:
        self._require_current()
        if not isinstance(key, str | bytes):
            return False

        wanted = self._form.key(cast("K", key))
        return wanted in self._items

    def __len__(self) -> int:
        self._require_current()
        return len(self._items)

    def __iter__(self) -> Iterator[K]:
        return iter(self.copy())

    def keys(self) -> KeysView[K]:
        """The keys at one moment."""
        return self.copy().keys()

    def values(self) -> ValuesView[V]:
        """The values at one moment."""
        return self.copy().values()

    def items(self) -> ItemsView[K, V]:
        """The keys and values at one moment."""
        return self.copy().items()

    # ---- waiting for writes

    @abstractmethod
    def _caller(self) -> object:
        """The current thread or task."""

    def _require_syncable(self) -> None:
        if self._is_closed.is_set():
            raise ClientError("`sync` failed: this mirror is closed, so it gets no more changes")
        if not self._is_forked and self._notifier == self._caller():
            raise InvalidRequest(
                "`sync` can't be called in `on_change`: the mirror gets no changes until that"
                " function returns. Read the key with `get` of the client instead"
            )

    async def _sync(self, timeout_s: float) -> None:
        """Wait until the mirror shows the leader's current revision."""
        end_s = monotonic_s() + timeout_s

        # The mirror's own watch may wait at a replica, which does not answer for other prefixes.
        probe = self._start_watch()
        wanted = await _current_position(probe, timeout_s)

        behind: Position | None = None
        while True:
            self._require_syncable()
            shown = self._shown
            left_s = max(end_s - monotonic_s(), SYNC_POLL_S)
            if shown is not None and shown != behind:
                if shown.cluster != wanted.cluster:  # either of them can be the older one
                    wanted = await _current_position(probe, left_s)
                is_complete = await _is_complete(probe, shown, wanted, left_s)
                if is_complete:
                    return
                behind = None if is_complete is None else shown

            if monotonic_s() >= end_s:
                why = self._failure or "`on_change` is slow, or the mirror's replica is behind"
                message = f"no answer: the mirror has not caught up within {timeout_s:g} s: {why}"
                raise NoAnswer(message, "slow")
            await self._pause(SYNC_POLL_S)

    # ---- updating

    @abstractmethod
    async def _notify(self, on_change: OnChange[K, V]) -> None:
        """Call the user's function with the contents."""

    @abstractmethod
    async def _pause(self, seconds: float) -> None:
        """Wait for this time, or until the mirror is closed."""

    async def _read_contents(self, timeout_s: float | None = None) -> None:
        while self._watch.is_starting:
            await self._read(timeout_s)

    async def _follow(self) -> None:
        """Read changes until this mirror or the client is closed."""
        process = self._fork_count  # a task or a greenlet can survive a fork
        while process == fork_count() and not self._is_closed.is_set():
            try:
                await self._read()
            except ChangesLost:
                self._watch = self._start_watch()
            except (NoAnswer, NotDone) as error:
                earlier = self._failure
                self._end_attempt(error)
                await self._pause(_pause_after(error, earlier))
            except ClientError as error:  # the client is closed, or this is a forked process
                if process == fork_count():
                    self._end_attempt(error)
                return
            else:
                if self._source is not None:
                    self._end_attempt(None)

    def _end_attempt(self, failure: ClientError | None) -> None:
        """Record the outcome of an attempt to read from the replicas, and wake the callers that
        wait for the first attempt. `failure` is None on success.
        """
        self._failure = failure
        if failure is None:
            self._is_restarting = False
        self._has_tried.set()

    def _require_contents(self) -> None:
        failure = self._failure
        if self._source is None:
            # One error that many readers raise would collect all their tracebacks.
            raise copy.copy(failure) or ClientError("the mirror was closed before it had contents")

    async def _read(self, timeout_s: float | None = None) -> None:
        """Read from the watch once, and apply the result. `timeout_s` replaces its timeout."""
        watch = self._watch
        await read_more(watch, timeout_s)

        has_changed = self._update(watch)
        if has_changed and self._on_change is not None:
            self._notifier = self._caller()
            try:
                await self._notify(self._on_change)
            except Exception:
                _LOG.exception("`on_change` of a mirror failed")
            finally:
                self._notifier = None

        if watch is self._source:
            self._shown = progress_of(watch).position

    def _update(self, watch: WatchState) -> bool:
        """Apply the changes that `watch` has read to the mirror, and return whether anything was
        new. A new watch replaces the mirror's contents, once it has read all the initial keys.
        """
        if watch.is_starting:
            return False

        is_new = watch is not self._source
        changes = self._form.convert(watch.take_all(), is_new)
        with self._lock:
            items = {} if is_new else self._items
            for key, value in changes:
                if isinstance(value, NoValue):
                    items.pop(key, None)
                else:
                    items[key] = value

            self._items = items
            self._source = watch
            if is_new or watch.is_current:
                self._current_us = boot_us()
        return is_new or bool(changes)


async def _current_position(probe: WatchState, timeout_s: float) -> Position:
    """Ask the leader for the current revision, and return it as a watch position that includes all
    finished writes. Raises ClientError.
    """
    request = ListKeys(progress_of(probe).prefix, limit=1)
    answer = await ask_through(probe, request, timeout_s)
    if isinstance(answer, ClientError):
        raise answer
    assert isinstance(answer, Listing)
    assert answer.cluster is not None
    return Position(answer.cluster, answer.revision)


async def _is_complete(
    probe: WatchState, shown: Position, wanted: Position, timeout_s: float
) -> bool | None:
    """Whether no key under the prefix has changed between these positions. None if the replica
    that answered does not know that yet.
    """
    if shown.cluster != wanted.cluster:
        return False
    if shown.revision >= wanted.revision:
        return True

    prefix = progress_of(probe).prefix
    request = ReadChanges(prefix, shown.cluster, shown.revision, wait_ms=0)
    answer = await ask_through(probe, request, timeout_s)
    if not isinstance(answer, Changes) or answer.changes:
        return False  # the mirror's own watch gets these changes, or this error, too
    return answer.revision >= wanted.revision or None


def _pause_after(error: NoAnswer | NotDone, earlier: ClientError | None) -> float:
    """Log a failure. Returns the seconds until the replicas are asked again.

    The mirror retries even after a permanent error, because the program may call `begin_anew`, or
    the key file may change.
    """
    if isinstance(error, NoAnswer) and error.reason == "closed":
        return 0.0  # by `begin_anew`. If the client was closed, the next call says so
    if is_passing(error):
        _LOG.warning("a mirror can't be updated: %s", error)
    elif earlier is None or is_passing(earlier):
        _LOG.warning("a mirror can't be updated, and waiting does not help: %s", error)
    return RETRY_S


class ThreadMirror[K, V](MirrorState[Watch, K, V]):
    """Updates a mirror of the blocking client in a thread."""

    def __init__(
        self,
        form: MirrorForm[K, V],
        start_watch: Callable[[], Watch],
        on_change: OnChange[K, V] | None = None,
        *,
        wait: bool = True,
    ) -> None:
        """Start the mirror. With `wait`, read the contents. Raises ClientError if that fails."""
        if inspect.iscoroutinefunction(on_change):
            raise InvalidRequest("an `async def` function needs `AsyncClient.mirror`")

        super().__init__(form, start_watch, on_change, wait=wait)
        self._starting = PerProcess(lambda: threading.Lock())  # noqa: PLW0108  # gevent replaces it
        """The lock that is held while the mirror's thread is started."""

        client = client_of(self._watch)
        if moves := state_of(client).moves:
            moves.add_mirror(self)
        self._is_deferred = uwsgi_will_fork()
        """Whether the start of the mirror's thread is postponed, because uWSGI will fork this
        process. Until it starts, reads reload the contents themselves.
        """
        self._next_load_s = -math.inf
        """The monotonic time from which a read reloads the contents itself, while the start of the
        mirror's thread is deferred.
        """

        if wait:
            run_blocking(self._read_contents)
            self._next_load_s = monotonic_s() + RETRY_S
        if self._is_deferred:
            call_in_workers(self._start_with_worker)
        else:
            self._thread.start()

    def _reset(self) -> None:
        self._has_tried: threading.Event = threading.Event()
        # This comes first: after a fork in C, `threading` can take a reader for the old thread.
        self._thread = threading.Thread(target=self._run, name="raftudp mirror", daemon=True)
        super()._reset()

    def _caller(self) -> object:
        return threading.get_ident()

    def _start_with_worker(self) -> None:
        """Start the mirror's thread when a uWSGI worker starts, instead of at the first read.

        This is done in two cases: if the mirror has `on_change`, because the worker may never read
        it; and if uWSGI's first process has itself become the worker, without a fork.
        """
        if self._on_change is not None or not self._is_forked:
            self._start_here()

    def _start_here(self) -> None:
        """Start the thread, if the start was deferred or the process was forked."""
        with self._starting.get():
            if not (self._is_deferred or self._is_forked):
                return

            if self._is_closed.is_set():
                self._close_copy()
            elif uwsgi_will_fork():
                if self._is_forked:
                    self._reset()
                self._is_deferred = True
                return
            else:
                if self._is_forked or self._source is None:
                    self._is_restarting = True
                    self._failure = None
                    self._reset()
                self._thread.start()
            self._is_deferred = False

    def _load(self, timeout_s: float) -> None:
        """Read all contents in the caller's thread. Raises ClientError."""
        self._next_load_s = math.inf  # `on_change` may read the mirror
        try:
            self._watch = self._start_watch()
            run_blocking(self._read_contents, timeout_s)
        finally:
            self._next_load_s = monotonic_s() + RETRY_S

    def _require_current(self) -> None:
        if self._is_deferred or self._fork_count != fork_count():
            self._start_here()
            if self._is_deferred and self._notifier is None and monotonic_s() >= self._next_load_s:
                with suppress(ClientError):  # the last contents stay
                    self._load(RESTART_S)
        # `on_change` runs in the mirror's thread, and may read the mirror.
        if self._is_restarting and threading.current_thread() is not self._thread:
            self._wait_for_restart()

    def _wait_for_restart(self) -> None:
        while not (self._is_closed.is_set() or self._has_tried.wait(RESTART_S)):
            if self._source is not None or not self._waits:
                break
        if self._waits:
            self._require_contents()
        self._is_restarting = False

    def sync(self, timeout: float | None = None) -> None:
        """Wait until the mirror shows all writes that any client finished before this call, and
        `on_change` has returned for them.

        Raises NoAnswer after `timeout`, which is the mirror's by default. Raises ClientError if the
        mirror is closed, and InvalidRequest in `on_change`.
        """
        timeout_s = calls.call_timeout(timeout, timeout_of(self._watch))
        self._start_here()
        self._require_syncable()
        if self._is_deferred:
            self._load(timeout_s)
        else:
            run_blocking(self._sync, timeout_s)

    def close(self) -> None:
        """Stop the updates. The contents can still be read."""
        if self._is_forked:
            self._close_copy()
        self._is_closed.set()
        self._watch.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self) -> None:
        process = fork_count()
        run_blocking(self._follow)
        if process != fork_count():  # gevent: see `SessionThread._stop_in_child`
            threading.Event().wait()

    async def _notify(self, on_change: OnChange[K, V]) -> None:
        on_change(self.copy())

    async def _pause(self, seconds: float) -> None:
        self._is_closed.wait(seconds)


class Mirror(ThreadMirror[bytes, bytes]):
    """A read-only mapping from keys to values. Reading it needs no request.

        with client.mirror("settings/") as settings:
            level = settings.get("settings/level", b"info")

    Keys include the prefix, and may be given as text. For short keys, use `TypedView.mirror`.

    `copy`, `keys`, `values` and `items` show all changes of a transaction or none. `dict(mirror)`
    and `**mirror` do not, and neither do two mirrors together. If no replica answers, the last
    contents stay, and `age` grows. In a forked process, the first read starts the mirror again, and
    waits for its contents.
    """

    def __init__(
        self,
        start_watch: Callable[[], Watch],
        on_change: OnChange[bytes, bytes] | None = None,
        *,
        wait: bool = True,
    ) -> None:
        super().__init__(PlainForm(), start_watch, on_change, wait=wait)
