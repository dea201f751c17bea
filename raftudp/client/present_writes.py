"""The writes that keep the expiry of a key, while their client has a `present` block for that key.

They go through the block. So they set the value that it restores, they create a vanished key under
its lease, and they never write over another lease, such as that of the process's successor.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from typing import Final

from raftudp.client import calls
from raftudp.client.client_base import ClientState
from raftudp.client.deadlines import deadline
from raftudp.client.keys.presence import WRITE_POLL_US, PresenceJob
from raftudp.client.keys.transactions import exists, matches, receipt_of
from raftudp.client.requests import Get, check_limits
from raftudp.client.results import Executed, Found, Swapped, Written
from raftudp.core.store.keys.commands import Compare, PutKey, Relation, Target, Txn
from raftudp.core.store.keys.items import Item
from raftudp.errors import (
    InvalidRequest,
    InvalidValue,
    LeaseExists,
    LeaseNotFound,
    NoAnswer,
    NotDone,
)

NOT_EXECUTED: Final = (InvalidRequest, InvalidValue, NoAnswer, NotDone)
"""The errors after which a write is known to have changed nothing."""
WRITE_WAIT_S: Final = 1.0
"""How long a call that must write the key again waits for the answers to earlier writes. The wait
has a limit because a signal handler may have interrupted one of them.
"""
_IS_READ_FOR_WRITE: Final = ContextVar("read for a write that keeps the expiry", default=False)


@contextmanager
def read_for_write(keeps_expiry: bool) -> Iterator[None]:
    """Tell `get` whether its result is for a write that keeps the key's expiry.

    The caller can't look for the key's block itself, because an override of `get` may change keys.
    """
    was_for_write = _IS_READ_FOR_WRITE.get()
    _IS_READ_FOR_WRITE.set(keeps_expiry)
    try:
        yield
    finally:
        _IS_READ_FOR_WRITE.set(was_for_write)


def is_read_for_write() -> bool:
    return _IS_READ_FOR_WRITE.get()


def present_key(state: ClientState, key: str | bytes, timeout: float | None) -> PresentKey | None:
    """Begin a call for `key`. Returns None unless the client has an open block for that key."""
    by_key = state.own_locks.present_keys
    if not by_key:
        return None

    name = calls.in_bytes(key)
    jobs = by_key.get(name, ())
    blocks = [job for job in jobs if isinstance(job, PresenceJob) and job.is_open]
    if not blocks:
        return None
    return PresentKey(state, name, blocks, timeout)


class KeyTaken(NotDone):
    """The key of a `present` block has another lease."""


class PresentKey:
    """One call for a key that has an open block, or several nested ones. Its methods raise KeyTaken
    if the key has the lease of none of them, but another one.
    """

    def __init__(
        self, state: ClientState, key: bytes, blocks: list[PresenceJob], timeout: float | None
    ) -> None:
        self._state = state
        self._key = key
        self._blocks = blocks
        self._name = key.decode(errors="backslashreplace")
        self._left_s = deadline(state, timeout, f"{self._name!r} could be written")
        self._writable_leases = (0, *(block.lease for block in blocks))
        """The leases with which the key may be written. 0 stands for a key that has none."""
        self.increments: Final = blocks[0].increments

    async def put(self, value: bytes, *, must_exist: bool) -> Written:
        """Write the value, also if the key has vanished, unless it `must_exist`."""
        change = self._change(exists(self._key), value)
        with self._writing(value, expected=None) as remember:
            try:
                swapped = await self._send(change)
                while not swapped and not must_exist:
                    swapped = await self._create(value) or await self._send(change)
            except KeyTaken:
                remember(None)  # the successor may end first
                raise

            if not swapped:
                raise calls.absent(self._key)
            remember(swapped.revision)
            return Written(swapped.revision, swapped.request_id)

    async def compare_and_set(self, expected: bytes | int, value: bytes) -> Swapped:
        """Write the value if the key has this value or revision. 0 stands for an absent key."""
        change = self._change(matches(self._key, expected), value)
        with self._writing(value, expected) as remember:
            if expected == 0:
                swapped = await self._create(value)
            else:
                swapped = await self._send(change)

            if swapped:
                remember(swapped.revision)
            return swapped

    async def read(self) -> Item:
        """Read the key in order to change it. A vanished key is first written again."""
        while True:
            found = await calls.run(self._state, Get(self._key), Found, self._left_s())
            if found.item is not None:
                break
            await self._restore()

        if found.item.lease not in self._writable_leases:
            raise self._taken()
        return found.item

    def _change(self, condition: Compare, value: bytes) -> Txn:
        """Build the transaction that writes an existing key. Raises InvalidRequest."""
        change = Txn((condition,), (PutKey(self._key, value, keeps_lease=True),))
        check_limits(change)
        return change

    @contextmanager
    def _writing(
        self, value: bytes, expected: bytes | int | None
    ) -> Iterator[Callable[[int | None], None]]:
        """Tell the blocks of a running write. Yields the function that records its revision.

        After an unknown outcome, the blocks take the value too, if it could follow their own.
        """
        with ExitStack() as stack:
            latest_values = [block.latest for block in self._blocks]
            versions = [stack.enter_context(latest.writing()) for latest in latest_values]

            def remember(revision: int | None) -> None:
                for latest, version in zip(latest_values, versions, strict=True):
                    latest.learn(value, revision, version)

            try:
                yield remember
            except NOT_EXECUTED:
                raise
            except BaseException:
                if expected in (None, 0, latest_values[0].value):
                    remember(None)
                raise

    async def _restore(self) -> None:
        """Try to write the absent key with the block's value. See `PresenceJob._restore`.

        It makes only one attempt, because that value may change during a grant.
        """
        latest = self._blocks[0].latest
        earlier_writes = latest.running_writes()
        waits = self._state.waits
        end_s = waits.now_s() + min(WRITE_WAIT_S, self._left_s())
        while earlier_writes & latest.running_writes():
            if waits.now_s() >= end_s:
                raise NotDone(
                    f"not done: {self._name!r} is gone, and its latest value is not known until an"
                    " earlier write has ended. Try again, or use `put` with keep_lease=True"
                )
            await waits.sleep(WRITE_POLL_US / 1_000_000)

        with latest.writing():
            await self._create_or_grant(latest.value)

    async def _create(self, value: bytes) -> Swapped:
        """Write the key under the lease of a block, if the key is absent."""
        while True:
            if (swapped := await self._create_or_grant(value)) is not None:
                return swapped

    async def _create_or_grant(self, value: bytes) -> Swapped | None:
        """Make one attempt of `_create`. If the lease has ended, grant it and return None."""
        block = next((block for block in self._blocks if block.is_open), None)
        if block is None:
            raise calls.absent(self._key, needs_lease=True)

        with suppress(LeaseNotFound):
            return await self._send(block.creation(value))
        with suppress(LeaseExists):  # the keeper was faster
            await self._state.keyspace.execute(block.grant, self._left_s())
        return None

    async def _send(self, write: Txn) -> Swapped:
        """Execute a conditional write, unless the key has another lease."""
        has_other_lease = tuple(
            Compare(self._key, b"", Target.LEASE, Relation.NOT_EQUAL, lease)
            for lease in self._writable_leases
        )
        guarded = Txn(has_other_lease, failure=(write,))
        executed = await calls.run(self._state, guarded, Executed, self._left_s())

        receipt, _ = receipt_of(executed)
        if receipt.succeeded[0]:
            raise self._taken()
        return Swapped(receipt.succeeded[1], receipt.revision, executed.request_id)

    def _taken(self) -> KeyTaken:
        return KeyTaken(
            f"not done: {self._name!r} has another lease than that of its `present` block. Another"
            " process has probably taken over the key, so leave it to that process"
        )
