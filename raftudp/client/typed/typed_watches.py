"""The watches of typed views."""

from typing import TYPE_CHECKING, NamedTuple, Self

from raftudp.client.results import Change
from raftudp.client.typed.typed_keys import TypedKeys
from raftudp.client.watches.watch_iterator import Watch, WatchState

if TYPE_CHECKING:  # a blocking program does not load asyncio
    from raftudp.client.watches.async_watches import AsyncWatch  # noqa: F401  # in a quoted type


class TypedChange[T](NamedTuple):
    """A change from the watch of a typed view. It is like `Change`, but its value is decoded."""

    key: str
    """The key, without the prefix of the view."""
    value: T | None
    """The new value, or None if the key was deleted."""
    revision: int
    more: bool


class _Decoding[W: WatchState, T]:
    def __init__(self, watch: W, keys: TypedKeys[T]) -> None:
        self._watch = watch
        self._keys = keys

    @property
    def position(self) -> str | None:
        """As `Watch.position`."""
        return self._watch.position

    def _decode(self, change: Change) -> TypedChange[T]:
        key, data, revision, more = change
        value = None if data is None else self._keys.decode(key, data)
        return TypedChange(self._keys.short(key), value, revision, more)


class TypedWatch[T](_Decoding[Watch, T]):
    """As `Watch`, but it yields a `TypedChange`. A value that does not fit the type raises
    `InvalidValue`. The iteration can then continue with the next change.
    """

    def __enter__(self) -> Self:
        self._watch.__enter__()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the iteration, even if another thread is waiting for the next change."""
        self._watch.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> TypedChange[T]:
        return self._decode(next(self._watch))


class AsyncTypedWatch[T](_Decoding["AsyncWatch", T]):
    """As `TypedWatch`, for `async for` and `async with`."""

    async def __aenter__(self) -> Self:
        await self._watch.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End the iteration, even if another task is waiting for the next change."""
        await self._watch.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> TypedChange[T]:
        return self._decode(await anext(self._watch))
