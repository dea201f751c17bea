"""Lets keys and shared leases expire whose time to live is over. Only the leader does this.

It measures with its own monotonic clock, from the latest renewal that it applied, or from the
moment at which it became the leader. Both are later than the moment at which the client sent the
renewal, so a client that counts from there knows the earliest possible end. The expiry itself is a
command in the log. So a leader that was replaced can't let a key expire.
"""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final

from raftudp.consensus.inputs import CommandsProposed
from raftudp.encoding.records import encode_command
from raftudp.limits import EXPIRIES_PER_STEP, IDENTIFIER_BYTES
from raftudp.store.commands import Command, ExpireLease, Operation
from raftudp.store.keyspace_commands import ExpireSharedLease
from raftudp.store.leases import Lease, Leases
from raftudp.store.shared_leases import lease_id
from raftudp.store.state_machine import ReplicatedState

PROPOSAL: Final = "expiries"
"""The token of the proposal. Its outcome does not matter: what did not expire is proposed again."""
NEVER_US: Final = 2**62
RETRY_US: Final = 1_000_000
MARGIN_DIVISOR: Final = 5
"""A leader waits for a fifth longer, because its clock may be faster than the client's. Programs
that set the clock may change its rate by up to a twelfth. If they do so on both machines, in
opposite directions, one clock is faster by 2/11.
"""
SHARED_MARGIN_US: Final = 250_000
"""etcd looks for expired leases twice a second, so it waits this much longer on average."""
TAKEOVER_US: Final = 1_000_000
"""A new leader adds this to each shared lease, as etcd does: its clients had no leader."""


def leader_command(operation: Operation) -> bytes:
    """A command that a leader appends by itself."""
    return encode_command(Command(bytes(IDENTIFIER_BYTES), 0, 0, 0, operation))


class LeaseExpiry:
    """The ends of all times to live, while this replica is the leader."""

    _takeover_us = 0

    def __init__(self, state_machine: ReplicatedState) -> None:
        self._state_machine = state_machine
        self._ends: dict[bytes, int] = {}
        """When each key may expire at the earliest."""
        self._queue: list[tuple[int, bytes]] = []
        """A heap of times and keys. An entry counts only if `_queued` has the same time."""
        self._queued: dict[bytes, int] = {}
        self._is_leading = False
        self._is_loading = False
        """Whether the keys that had a time to live at the beginning are being read."""
        self._loaded: bytes | None = None

    @property
    def next_deadline_us(self) -> int:
        """When `core_inputs` must be called at the latest."""
        if self._is_loading:
            return 0
        return self._queue[0][0] if self._queue else NEVER_US

    def lead(self) -> None:
        """This replica has become the leader: every time to live begins again."""
        self.stop()
        self._leases.take_renewed()
        self._is_leading = self._is_loading = True

    def stop(self) -> None:
        """This replica is no longer the leader."""
        self._is_leading = self._is_loading = False
        self._loaded = None
        self._ends, self._queue, self._queued = {}, [], {}

    def note_renewals(self, now_us: int) -> None:
        """Commands were applied: the time to live of renewed keys begins again."""
        renewed = self._leases.take_renewed()
        if self._is_leading:
            for key in renewed:
                self._begin(key, now_us)

    def core_inputs(self, now_us: int) -> list[CommandsProposed]:
        """The input for the core: a proposal to let keys expire."""
        if self._is_loading:
            self._load(now_us)
        expired: list[bytes] = []
        while self._queue and self._queue[0][0] <= now_us and len(expired) < EXPIRIES_PER_STEP:
            due_us, key = heappop(self._queue)
            if self._queued.get(key) != due_us:
                continue
            del self._queued[key]
            # A renewal moves the end and leaves the heap as it is. Such a key is only queued again.
            if self._ends[key] <= now_us:
                lease = self._leases.get(key)
                if lease is None:
                    del self._ends[key]
                    continue
                expired.append(leader_command(self._expiry_of(key, lease)))
                # The proposal may be refused or lost. If the key still exists then, try again.
                self._ends[key] = now_us + RETRY_US
            self._enqueue(key)
        return [CommandsProposed(PROPOSAL, expired)] if expired else []

    def left_us(self, key: bytes, now_us: int) -> int | None:
        """How long the key lives at most, if nobody renews it. None if it has no time to live."""
        lease = self._leases.get(key)
        if lease is None:
            return None
        return max(self._ends.get(key, now_us + self._wait_us(lease)) - now_us, 0)

    def _load(self, now_us: int) -> None:
        """Read some of the keys that have a time to live."""
        keys, self._is_loading = self._leases.page(self._loaded)
        for key in keys:
            self._begin(key, now_us + self._takeover_us)
            self._loaded = key

    def _begin(self, key: bytes, now_us: int) -> None:
        lease = self._leases.get(key)
        if lease is None:
            return
        end_us = self._ends[key] = now_us + self._wait_us(lease)
        if end_us < self._queued.get(key, NEVER_US):
            self._enqueue(key)

    def _enqueue(self, key: bytes) -> None:
        end_us = self._queued[key] = self._ends[key]
        heappush(self._queue, (end_us, key))

    @property
    def _leases(self) -> Leases:
        return self._state_machine.leases

    def _wait_us(self, lease: Lease) -> int:
        """How long a leader waits after a renewal."""
        ttl_us = lease.ttl_ms * 1_000
        return ttl_us + ttl_us // MARGIN_DIVISOR

    def _expiry_of(self, key: bytes, lease: Lease) -> Operation:
        # The command names the renewal that it ends. If another renewal is before it in the log, it
        # changes nothing.
        return ExpireLease(key, lease.renewed_at)


class SharedLeaseExpiry(LeaseExpiry):
    """The same for shared leases, with their names in place of keys. They last as long as in etcd,
    because its clients count on that.
    """

    _takeover_us = TAKEOVER_US

    @property
    def _leases(self) -> Leases:
        return self._state_machine.store.shared_leases.times

    def _wait_us(self, lease: Lease) -> int:
        return lease.ttl_ms * 1_000 + SHARED_MARGIN_US

    def _expiry_of(self, key: bytes, lease: Lease) -> Operation:
        return ExpireSharedLease(lease_id(key), lease.renewed_at)
