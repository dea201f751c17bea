"""Limits the resources that a gateway's requests use, both in total and per token."""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from weakref import WeakValueDictionary

from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.settings import NO_LIMITS, TokenLimits


class Quota:
    """A limit on watches, requests or bytes. Further use is refused once the limit is reached."""

    def __init__(
        self,
        maximum: int,
        what: str,
        per_token: TokenLimits = NO_LIMITS,
        token_maximum: int | None = None,
        holder: str = "token",
    ) -> None:
        """Create a quota of `maximum` units in total. `token_maximum` limits each token that has no
        limit in `per_token`. In error messages, `what` names the resource and `holder` the kind of
        its users.
        """
        self._holder = holder
        self._token_maximum = token_maximum
        self._maximum = maximum
        self._what = what
        self._per_token = per_token
        self.used = 0
        self._by_token: Counter[str | None] = Counter()

    @contextmanager
    def use(self, amount: int, token_name: str | None) -> Iterator[None]:
        """Count `amount` as used by a token during a `with` block. Raises HttpError as
        `take` does.
        """
        self.take(amount, token_name)
        try:
            yield
        finally:
            self.give_back(amount, token_name)

    def take(self, amount: int, token_name: str | None) -> None:
        """Count `amount` as used by a token. Raises HttpError if nothing is left. The last request
        may exceed the maximum, so that a large one is possible at all.
        """
        if not amount:
            return

        own_maximum = None if token_name is None else self._per_token.of(token_name)
        if own_maximum is None:
            own_maximum = self._token_maximum
        if own_maximum is not None and self._by_token[token_name] >= own_maximum:
            name = token_name or ""
            raise HttpError(
                429,
                f"the {self._holder} {name!r} has reached its limit of {own_maximum:,}"
                f" {self._what} at this gateway: end some of them, or ask the administrator for a"
                " higher limit",
            )

        if self.used >= self._maximum:
            error = HttpError(
                429,
                f"this gateway has reached its limit of {self._maximum:,} {self._what}: try again"
                " later, or run more gateways",
            )
            error.note_top_token(self._by_token)
            raise error

        self.used += amount
        self._by_token[token_name] += amount

    def give_back(self, amount: int, token_name: str | None) -> None:
        """Undo `take`."""
        self.used -= amount
        self._by_token[token_name] -= amount
        if not self._by_token[token_name]:
            del self._by_token[token_name]


@dataclass(slots=True, eq=False)
class _Claim:
    """The bytes that a `Reservation` holds in a single pool: the gateway's or its connection's.
    Only that pool changes the record.
    """

    token_name: str | None
    arrival: int
    """The claim's place in the order in which its pool serves those that wait."""
    size: int = 0


class Memory:
    """A memory budget for large requests or answers. If too few bytes are free, callers wait in
    order.

    No caller waits while it holds bytes, so there is no deadlock. A small reservation may overtake
    waiting ones, but only if it leaves enough bytes for the first waiter.
    """

    def __init__(self, maximum: int, connection_bytes: int = 0) -> None:
        """Create a pool of `maximum` bytes. Each connection may always reserve `connection_bytes`,
        even if that exceeds the maximum.
        """
        self.maximum = maximum
        self._connection_bytes = connection_bytes
        self._all_parts = _AllParts(maximum, connection_bytes)
        self._parts: WeakValueDictionary[Hashable, Memory] = WeakValueDictionary()
        self.used = 0
        self._waiting: OrderedDict[_Claim, tuple[int, asyncio.Future[None]]] = OrderedDict()
        self._holders: set[_Claim] = set()
        self._arrivals = count()

    def part_of(self, connection: Hashable) -> Memory:
        """The part of the memory from which the calls of one connection reserve."""
        if (part := self._parts.get(connection)) is None:
            part = self._parts[connection] = _Part(self, self._all_parts)
        return part

    @property
    def waiting_count(self) -> int:
        """Number of calls that wait for memory, including those in the per-connection pools."""
        return len(self._waiting) + sum([part.waiting_count for part in self._parts.values()])

    def by_token(self) -> Counter[str | None]:
        """The reserved bytes, by token name."""
        used: Counter[str | None] = Counter()
        for holder in self._holders:
            used[holder.token_name] += holder.size
        return used

    def new_claim(self, token_name: str | None) -> _Claim:
        """Create an empty claim for a `Reservation`."""
        return _Claim(token_name, next(self._arrivals))

    def resize(self, claim: _Claim, size: int) -> bool:
        """Change a claim to `size` bytes. Returns False if they are not available at once."""
        more_bytes = size - claim.size
        if more_bytes > 0 and not self._has_room(claim, more_bytes):
            return False
        self._set(claim, size)
        self._admit()
        return True

    async def wait_for(self, claim: _Claim, size: int) -> None:
        """Wait until an empty claim has `size` bytes, or the whole pool if that is less."""
        size = min(size, self.maximum)
        claim.arrival = next(self._arrivals)
        if self.resize(claim, size):
            return

        turn = asyncio.get_running_loop().create_future()
        self._waiting[claim] = size, turn
        self._admit()
        try:
            await turn
        finally:
            self._waiting.pop(claim, None)
            self._admit()

    def _fits(self, _claim: _Claim, more_bytes: int, /) -> bool:
        return self.used + more_bytes <= self.maximum or self._connection_bytes > 0

    def _has_room(self, claim: _Claim, more_bytes: int) -> bool:
        if not self._fits(claim, more_bytes):
            return False
        for first, (needed, _) in self._waiting.items():
            if claim.arrival > first.arrival:
                later = sum([one.size for one in self._holders if one.arrival > first.arrival])
                return later + more_bytes + needed <= self.maximum
            break
        return True

    def _set(self, claim: _Claim, size: int) -> None:
        self.used += size - claim.size
        claim.size = size
        if size:
            self._holders.add(claim)
        else:
            self._holders.discard(claim)

    def _admit(self) -> None:
        while self._waiting:
            first, (needed, turn) = next(iter(self._waiting.items()))
            if not turn.cancelled():
                if not self._fits(first, needed):
                    return
                self._set(first, needed)
                turn.set_result(None)
            del self._waiting[first]


class _AllParts:
    """What the connections' shares of one `Memory` have reserved together, and which ones wait."""

    def __init__(self, maximum: int, connection_bytes: int) -> None:
        self.connection_bytes = connection_bytes
        """The bytes that each connection may always reserve."""
        self._maximum = maximum * 3 // 4
        self._used = 0
        self._blocked: OrderedDict[_Part, None] = OrderedDict()
        """The shares in which calls wait for memory, in the order in which they are served."""

    def has_room(self, more_bytes: int) -> bool:
        """Whether a connection that holds memory already may reserve `more_bytes`."""
        return self._used + more_bytes <= self._maximum

    def count(self, more_bytes: int) -> None:
        """Count `more_bytes` as reserved. A negative number gives bytes back."""
        self._used += more_bytes

    def requeue(self, part: _Part, *, is_blocked: bool) -> None:
        """Move a share to the end of the queue, or remove it if none of its calls waits."""
        self._blocked.pop(part, None)
        if is_blocked:
            self._blocked[part] = None

    def admit_blocked(self) -> None:
        """Give free memory to the waiting shares in order, until one of them still waits."""
        while self._blocked:
            first = next(iter(self._blocked))
            has_admitted_all = first.admit_own()
            if not has_admitted_all:
                return


class _Part(Memory):
    """One connection's share of a `Memory`.

    The calls of a connection may reserve half of the memory together; a single call may take more.
    The last quarter is kept for connections that have reserved nothing. So however many calls are
    stalled on some connections, other connections still have room for one call at a time.
    """

    def __init__(self, whole: Memory, siblings: _AllParts) -> None:
        super().__init__(whole.maximum // 2)
        self.whole = whole
        self._siblings = siblings

    def _fits(self, claim: _Claim, more_bytes: int, /) -> bool:
        siblings = self._siblings
        wanted = self.used + more_bytes
        if self.used == claim.size:
            return True
        if wanted <= siblings.connection_bytes and next(iter(self._waiting), claim) is claim:
            return True
        return wanted <= self.maximum and siblings.has_room(more_bytes)

    def _set(self, claim: _Claim, size: int) -> None:
        self._siblings.count(size - claim.size)
        super()._set(claim, size)

    def _admit(self) -> None:
        """Give free memory to this connection's waiting calls, and then to those of other
        connections.
        """
        self.admit_own()
        self._siblings.admit_blocked()

    def admit_own(self) -> bool:
        """Give free memory to this connection's waiting calls. Returns True if none is left
        waiting.
        """
        super()._admit()
        self._siblings.requeue(self, is_blocked=bool(self._waiting))
        return not self._waiting


class Reservation:
    """The bytes that one call has reserved in a `Memory` pool. The call must `release` them, even
    if it is cancelled.
    """

    def __init__(self, memory: Memory, token_name: str | None = None) -> None:
        self.whole = memory.whole if isinstance(memory, _Part) else memory
        self._claim = self.whole.new_claim(token_name)
        self._of_part = None if memory is self.whole else memory.new_claim(token_name)
        """The claim on the connection's share of the memory, or None if there is no such share. It
        is taken first, so the calls of one connection can't fill the gateway-wide queue.
        """
        self._part = memory

    @property
    def size(self) -> int:
        """Number of bytes that are reserved now."""
        return self._claim.size

    def resize(self, size: int) -> bool:
        """Change the reservation to `size` bytes. Returns False and changes nothing if the bytes
        are not available at once.
        """
        if not self._resize_part(size):
            return False
        is_done = self.whole.resize(self._claim, size)
        if not is_done:
            self._resize_part(self.size)
        return is_done

    def _resize_part(self, size: int) -> bool:
        if self._of_part is None:
            return True
        return self._part.resize(self._of_part, min(size, self._part.maximum))

    def release(self) -> None:
        """Give all bytes back."""
        self.resize(0)

    async def wait_for(self, size: int) -> None:
        """Give all bytes back, and wait for `size` bytes, or the whole memory if that is less."""
        self.release()
        if self._of_part is not None:
            await self._part.wait_for(self._of_part, size)
        await self.whole.wait_for(self._claim, size)
