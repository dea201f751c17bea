"""A copy of the keys under a prefix that updates itself: the logic, and the blocking driver."""

from __future__ import annotations

import inspect
import logging
import math
import threading
from abc import abstractmethod
from collections.abc import Callable, ItemsView, Iterator, KeysView, Mapping, ValuesView
from typing import Final, Generic, Self, TypeAlias, TypeVar, overload

from raftudp.client import calls
from raftudp.client.coroutines import run_blocking
from raftudp.client.not_copied import NotCopied
from raftudp.client.watches.watch_iterator import Watch, WatchState
from raftudp.common.clock import monotonic_us
from raftudp.errors import ChangesLost, ClientError, InvalidRequest, NoAnswer, NotDone
from raftudp.wire.forks import fork_count

RETRY_S: Final = 1.0
"""How long to wait after a failure before the replicas are asked again."""

T = TypeVar("T")
W = TypeVar("W", bound=WatchState)
OnChange: TypeAlias = Callable[[dict[bytes, bytes]], object]

_LOG: Final = logging.getLogger(__name__)


class MirrorState(NotCopied, Mapping[bytes, bytes], Generic[W]):
    """The logic of both kinds of mirrors. A driver runs `_follow` in a thread or a task."""

    def __init__(self, start_watch: Callable[[], W], on_change: OnChange | None) -> None:
        if not (on_change is None or callable(on_change)):
            raise InvalidRequest(f"on_change is a function, not {on_change!r}")
        self._on_change = on_change
        self._start_watch = start_watch
        self._watch = start_watch()
        self._is_closed = threading.Event()
        self._lock = threading.Lock()
        self._fork_count = fork_count()
        self._items: dict[bytes, bytes] = {}
        self._source: WatchState | None = None
        """The watch from which the contents are."""
        self._current_us = -math.inf
        """When a replica last told that the contents are complete."""

    @property
    def age(self) -> float:
        """For how many seconds no replica has confirmed the contents; infinite before the first
        answer. A replica may be behind the leader itself, normally by less than a second.
        """
        self._require_process()
        return (monotonic_us() - self._current_us) / 1_000_000

    @property
    def _is_forked(self) -> bool:
        """Whether this is a copy in a forked process. It has no thread, so it would stay as it is,
        and its lock may be locked for ever.
        """
        return self._fork_count != fork_count()

    def _require_process(self) -> None:
        if self._is_forked:
            raise ClientError(calls.FORKED)

    # ---- reading

    def copy(self) -> dict[bytes, bytes]:
        """All keys and values at one moment."""
        self._require_process()
        with self._lock:
            return dict(self._items)

    @overload
    def get(self, key: str | bytes) -> bytes | None: ...

    @overload
    def get(self, key: str | bytes, default: bytes | T) -> bytes | T: ...

    def get(self, key: str | bytes, default: object = None) -> object:
        """The value of `key`, or `default` if it is absent."""
        self._require_process()
        return self._items.get(calls.in_bytes(key), default)

    def __getitem__(self, key: str | bytes) -> bytes:
        self._require_process()
        return self._items[calls.in_bytes(key)]

    def __contains__(self, key: object) -> bool:
        self._require_process()
        return isinstance(key, str | bytes) and calls.in_bytes(key) in self._items

    def __len__(self) -> int:
        self._require_process()
        return len(self._items)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.copy())

    def keys(self) -> KeysView[bytes]:
        """The keys at one moment."""
        return self.copy().keys()

    def values(self) -> ValuesView[bytes]:
        """The values at one moment."""
        return self.copy().values()

    def items(self) -> ItemsView[bytes, bytes]:
        """The keys and values at one moment."""
        return self.copy().items()

    # ---- updating

    @abstractmethod
    async def _notify(self, on_change: OnChange) -> None:
        """Call the user's function with the contents."""

    @abstractmethod
    async def _pause(self, seconds: float) -> None:
        """Wait for this time, or until the mirror is closed."""

    async def _read_contents(self) -> None:
        while self._watch.is_starting:
            await self._read()

    async def _follow(self) -> None:
        """Read changes until this mirror or the client is closed."""
        while not self._is_closed.is_set():
            try:
                await self._read()
            except ChangesLost:
                self._watch = self._start_watch()
            except (NoAnswer, NotDone) as error:
                await self._pause(_pause_after(error))
            except ClientError:
                return  # the client is closed

    async def _read(self) -> None:
        await self._watch._read()
        if self._update(self._watch) and self._on_change is not None:
            try:
                await self._notify(self._on_change)
            except Exception:
                _LOG.exception("`on_change` of a mirror failed")

    def _update(self, watch: WatchState) -> bool:
        """Apply what the watch has read. A new watch replaces the contents, once it has them all.
        Returns whether there was anything new.
        """
        if watch.is_starting:
            return False
        changes, is_new = watch.take_all(), watch is not self._source
        with self._lock:
            items = {} if is_new else self._items
            for key, value, _, _ in changes:
                if value is None:
                    items.pop(key, None)
                else:
                    items[key] = value
            self._items, self._source = items, watch
            if is_new or watch.is_current:
                self._current_us = monotonic_us()
        return is_new or bool(changes)


def _pause_after(error: NoAnswer | NotDone) -> float:
    """Log a failure. Returns the seconds until the replicas are asked again."""
    if isinstance(error, NoAnswer) and error.reason == "closed":
        return 0.0  # by `begin_anew`. If the client was closed, the next call says so
    _LOG.warning("a mirror can't be updated: %s", error)
    return RETRY_S


class Mirror(MirrorState[Watch]):
    """A read-only mapping from keys to values. Reading it needs no request.

        with client.mirror("settings/") as settings:
            level = settings.get("settings/level", b"info")

    Keys may be given as text. `copy`, `items` and other calls that return everything show all
    changes of a transaction or none. If no replica answers, the last contents stay, and `age`
    grows.
    """

    def __init__(
        self,
        start_watch: Callable[[], Watch],
        on_change: OnChange | None = None,
        *,
        wait: bool = True,
    ) -> None:
        """With `wait`, read the contents. Raises ClientError if that fails."""
        if inspect.iscoroutinefunction(on_change):
            raise InvalidRequest("an `async def` function needs `AsyncClient.mirror`")
        super().__init__(start_watch, on_change)
        if wait:
            run_blocking(self._read_contents)
        threading.Thread(target=self._run, name="raftudp mirror", daemon=True).start()

    def close(self) -> None:
        """Stop the updates. The contents can still be read."""
        if self._is_forked:
            return  # the parent process may still use it
        self._is_closed.set()
        self._watch.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self) -> None:
        run_blocking(self._follow)

    async def _notify(self, on_change: OnChange) -> None:
        on_change(self.copy())

    async def _pause(self, seconds: float) -> None:
        self._is_closed.wait(seconds)
