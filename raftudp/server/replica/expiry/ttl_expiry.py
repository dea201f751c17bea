"""Lets keys and leases expire whose time to live is over. Only the leader does this.

It measures with its own monotonic clock, from the latest renewal that it applied, or from the
moment at which it became the leader. Both are later than the moment at which the client sent the
renewal, so a client that counts from there knows the earliest possible end. The expiry itself is a
command in the log. So a leader that was replaced can't let a key expire.

Leases are also renewed without a log entry. The leader moves the end in its own memory, and
says so after a read index. No lease then ends earlier than its time to live after the request:
- A later leader was elected after the round of the read index, and starts all times again.
- The expiries of earlier terms are below the read index, or are never committed.
- This leader's own expiry may still be on its way. So it renews no lease for which it proposed one.
  It remembers that only during its term, so the request must arrive and be answered in one term.

An answer waits only for the round of its read index, and not for a long command below that index.
So the leader says nothing about a lease that such a command may grant or end (`unapplied`).
"""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Final, NamedTuple

from raftudp.core.consensus.inputs import CommandsProposed, Input
from raftudp.core.consensus.state import NEVER
from raftudp.core.store.commands import Command, ExpireKey, Operation
from raftudp.core.store.keys.commands import ExpireLease
from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.range_reads import SEEK_WORK
from raftudp.core.store.keys.times_to_live import TimesToLive, TimeToLive
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import COMMAND_WORK, PASSED_PER_KEY, STEP_WORK
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire.client_messages import RenewalAnswer, RenewLeases
from raftudp.limits import IDENTIFIER_BYTES, LEASE_ID_BYTES, SMALL_WORK
from raftudp.server.replica.expiry.unapplied import UnappliedCommands
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.scheduling.log_work import LogWork

PROPOSAL: Final = "expiries"
"""The token of the proposal. Its outcome does not matter: what did not expire is proposed again."""
RETRY_US: Final = 1_000_000
POSTPONED_US: Final = 100_000
"""A lease with many keys waits so long if the log has other long commands."""
MARGIN_DIVISOR: Final = 5
"""A leader waits for a fifth longer, because its clock may be faster than the client's. Programs
that set the clock may change its rate by up to a twelfth. If they do so on both machines, in
opposite directions, one clock is faster by 2/11.
"""
LEASE_MARGIN_US: Final = 250_000
"""etcd looks for expired leases twice a second, so it waits this much longer on average."""
TAKEOVER_US: Final = 1_000_000
"""A new leader adds this to each lease, as etcd does: its clients had no leader."""


def leader_command(operation: Operation) -> bytes:
    """A command that a leader appends by itself."""
    return encode_command(Command(bytes(IDENTIFIER_BYTES), 0, 0, 0, operation))


def with_margin_us(ttl: TimeToLive) -> int:
    """How long a key with this time to live lasts after a renewal."""
    ttl_us = ttl.ttl_ms * 1_000
    return ttl_us + ttl_us // MARGIN_DIVISOR


class TtlExpiry:
    """The ends of all times to live, while this replica is the leader."""

    _takeover_us = 0

    def __init__(self, state_machine: ReplicatedState, log_work: LogWork) -> None:
        self._log_work = log_work
        self._state_machine = state_machine
        self._ends: dict[bytes, int] = {}
        """When each key may expire at the earliest."""
        self._queue: list[tuple[int, bytes]] = []
        """A heap of times and keys. An entry counts only if `_queued` has the same time."""
        self._queued: dict[bytes, int] = {}
        self._proposed: dict[bytes, int] = {}
        """For keys whose expiry this leader has proposed: the renewal that it named."""
        self._leadership = 0
        """Grows whenever this replica begins or ceases to lead."""
        self._is_leading = False
        self._is_loading = False
        """Whether the keys that had a time to live at the beginning are being read."""
        self._loaded: bytes | None = None
        self._unused: list[dict[bytes, int] | list[tuple[int, bytes]]] = []
        """What an earlier leadership has left. It is freed in steps."""
        self.alarm: Final = Alarm(self._deadline_us)
        """Says when `step` must be called."""

    def _deadline_us(self) -> int:
        if self._is_loading or self._unused:
            return NOW
        return self._queue[0][0] if self._queue else NEVER

    def lead(self) -> None:
        """This replica has become the leader: every time to live begins again."""
        self.stop()
        self._ttls.take_renewed()
        self._is_leading = self._is_loading = True
        self.alarm.set()

    def reload(self) -> None:
        """A restore has replaced the store: every time to live begins again."""
        self._is_loading, self._loaded = self._is_leading, None
        self.alarm.reset()

    def stop(self) -> None:
        """Called when this replica is no longer the leader."""
        self._is_leading = self._is_loading = False
        self._loaded = None
        self._unused += [one for one in (self._ends, self._queue, self._queued) if one]
        self._ends, self._queue, self._queued, self._proposed = {}, [], {}, {}
        self._leadership += 1
        self.alarm.reset()

    def note_renewals(self, now_us: int) -> None:
        """Commands were applied: the time to live of renewed keys begins again."""
        renewed = self._ttls.take_renewed()
        if self._is_leading:
            for key in renewed:
                self._begin(key, now_us)

    def step(self, now_us: int) -> tuple[list[Input], int]:
        """Let some keys expire. Returns a proposal for the core, if any; and the work, with that of
        applying the commands.
        """
        if self._unused:
            return [], self._free_some()
        if self._is_loading:
            return [], self._load(now_us)
        expired: list[bytes] = []
        work = 1
        while self._queue and self._queue[0][0] <= now_us and work < SMALL_WORK:
            due_us, key = heappop(self._queue)
            work += 1
            if self._queued.get(key) != due_us:
                continue
            del self._queued[key]
            # A renewal moves the end and leaves the heap as it is. Such a key is only queued again.
            if self._ends[key] <= now_us:
                ttl = self._ttls.get(key)
                if ttl is None:
                    del self._ends[key]
                    self._proposed.pop(key, None)
                    continue
                commands, proposing = self._propose(key, ttl, now_us)
                expired += commands
                work += proposing
            self._enqueue(key)
        return [CommandsProposed(PROPOSAL, expired)] if expired else [], work

    def _free_some(self) -> int:
        unused = self._unused[-1]
        count = min(len(unused), STEP_WORK)
        remove = unused.popitem if isinstance(unused, dict) else unused.pop
        for _ in range(count):
            remove()
        if not unused:
            self._unused.pop()
        return 1 + count // PASSED_PER_KEY

    def _propose(self, key: bytes, ttl: TimeToLive, now_us: int) -> tuple[list[bytes], int]:
        expiry = self._expiry_of(key, ttl)
        work = self._state_machine.work_of(expiry)
        if work > SMALL_WORK:
            if not self._log_work.has_room:
                self._ends[key] = now_us + POSTPONED_US
                return [], SEEK_WORK
            self._log_work.add(work)
        self._proposed[key] = ttl.renewed_at
        # The proposal may be refused or lost. If the key still exists then, try again.
        self._ends[key] = now_us + RETRY_US
        return [leader_command(expiry)], COMMAND_WORK + min(work, SMALL_WORK)

    def left_us(self, key: bytes, now_us: int) -> int | None:
        """How long the key lives at most, if nobody renews it. None if it has no time to live."""
        ttl = self._ttls.get(key)
        if ttl is None:
            return None
        return max(self._ends.get(key, now_us + self._wait_us(ttl)) - now_us, 0)

    def _load(self, now_us: int) -> int:
        """Read some of the keys that have a time to live. Returns the work."""
        keys, self._is_loading = self._ttls.page(self._loaded)
        for key in keys:
            self._begin(key, now_us + self._takeover_us)
            self._loaded = key
        return 1 + 2 * len(keys)

    def _begin(self, key: bytes, now_us: int) -> None:
        ttl = self._ttls.get(key)
        if ttl is not None:
            self._set_end(key, ttl, now_us)

    def _set_end(self, key: bytes, ttl: TimeToLive, now_us: int) -> None:
        end_us = self._ends[key] = now_us + self._wait_us(ttl)
        if end_us < self._queued.get(key, NEVER):
            self._enqueue(key)
            self.alarm.set(end_us)

    def _enqueue(self, key: bytes) -> None:
        end_us = self._queued[key] = self._ends[key]
        heappush(self._queue, (end_us, key))

    @property
    def _ttls(self) -> TimesToLive:
        return self._state_machine.ttls

    def _wait_us(self, ttl: TimeToLive) -> int:
        """How long a leader waits after a renewal."""
        return with_margin_us(ttl)

    def _expiry_of(self, key: bytes, ttl: TimeToLive) -> Operation:
        # The command names the renewal that it ends. If another renewal is before it in the log, it
        # changes nothing.
        return ExpireKey(key, ttl.renewed_at)


class Renewal(NamedTuple):
    """A request to renew leases, while it waits for its read index."""

    request: int
    names: list[bytes]
    leadership: int


class LeaseExpiry(TtlExpiry):
    """Like `TtlExpiry`, for leases, with their names in place of keys. They last as long as in
    etcd, because its clients count on that.
    """

    _takeover_us = TAKEOVER_US
    inherited_index = 0
    """The end of the log when this replica became the leader."""

    def begin_renewal(self, request: RenewLeases, now_us: int) -> Renewal:
        """Move the ends already now, so that no lease expires while its renewal waits."""
        joined, size = request.names, LEASE_ID_BYTES
        names = [joined[at : at + size] for at in range(0, len(joined), size)]
        if self._is_leading:
            for name in names:
                self._renew(name, now_us)
        return Renewal(request.request, names, self._leadership)

    def finish_renewal(
        self, renewal: Renewal, now_us: int, unapplied: UnappliedCommands | None = None
    ) -> RenewalAnswer | None:
        """The answer, once the read index is applied, or `unapplied` has searched up to it. None if
        this replica has not led all the time.
        """
        if not self._is_leading or renewal.leadership != self._leadership:
            return None
        ttls_ms = [self._renew(name, now_us) for name in renewal.names]
        if unapplied is not None and not unapplied.knows_revision(self.inherited_index):
            # The previous leader may have told a later revision. The ends have moved all the same.
            ttls_ms = [None] * len(ttls_ms)
        elif unapplied is not None:
            for at, name in enumerate(renewal.names):
                if unapplied.may_end(name) if ttls_ms[at] else unapplied.may_grant(name):
                    ttls_ms[at] = None
        revision = (unapplied or self._state_machine.store).revision
        return RenewalAnswer(renewal.request, revision, tuple(ttls_ms))

    def _renew(self, name: bytes, now_us: int) -> int | None:
        ttl = self._ttls.get(name)
        if ttl is None:
            return 0
        if self._proposed.get(name) == ttl.renewed_at:
            return None
        self._set_end(name, ttl, now_us)
        return ttl.ttl_ms

    @property
    def _ttls(self) -> TimesToLive:
        return self._state_machine.store.leases.times

    def _wait_us(self, ttl: TimeToLive) -> int:
        return ttl.ttl_ms * 1_000 + LEASE_MARGIN_US

    def _expiry_of(self, key: bytes, ttl: TimeToLive) -> Operation:
        return ExpireLease(lease_id(key), ttl.renewed_at)
