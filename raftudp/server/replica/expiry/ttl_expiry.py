"""Expires keys and leases at the end of their time to live. Only the leader does this.

raftudp/server/replica/expiry/README.md explains why nothing expires early.

A lease renewal waits until its read index is confirmed, but not until a slow command below that
index is applied. So the answer gives no result for a lease that such a command may grant or end
(see the module `unapplied`).
"""

from heapq import heappop, heappush
from itertools import islice
from typing import Final, NamedTuple

from raftudp.core.consensus.inputs import CommandsProposed, Input
from raftudp.core.consensus.state import NEVER
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Index
from raftudp.core.store.commands import Command, ExpireKey, Operation
from raftudp.core.store.keys.commands import ExpireLease, LogRenewal
from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.margin import with_margin_us
from raftudp.core.store.keys.range_reads import SEEK_WORK
from raftudp.core.store.keys.times_to_live import TimesToLive, TimeToLive
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import CHANGE_WORK, COMMAND_WORK, PASSED_PER_KEY, STEP_WORK
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire.client_messages import RenewalAnswer, RenewLeases
from raftudp.limits import (
    IDENTIFIER_BYTES,
    LEASE_ID_BYTES,
    LEASE_MARGIN_US,
    LOCK_PREFIX,
    SMALL_WORK,
    SYSTEM_PREFIX,
)
from raftudp.server.replica.expiry.unapplied import UnappliedCommands
from raftudp.server.replica.scheduling.alarms import NOW, Alarm
from raftudp.server.replica.scheduling.log_work import LogWork

PROPOSAL: Final = "expiries"
"""The token that marks the leader's own proposals of expiries, clock ticks and lease renewals. The
core's answer to them is ignored, because a command that had no effect is proposed again.
"""
RETRY_US: Final = 1_000_000
POSTPONED_US: Final = 100_000
"""How long the expiry of a lease with many keys is postponed if the log has too many expensive
commands that are not applied yet.
"""
LATE_US: Final = 100_000
"""How long a key or lease must be overdue before `TtlExpiry.is_late` reports a backlog. A short
burst of expiries stays below this time.
"""
TAKEOVER_US: Final = 1_000_000
"""The time that a new leader adds to each lease, as etcd does, because clients could not renew
their leases while there was no leader.
"""
SWEEP_SLACK: Final = 256
"""The number of extra entries that the heaps of expiry times tolerate. Obsolete entries are removed
once the heaps have more than two entries for each time to live, plus this number.
"""


def leader_command(operation: Operation) -> bytes:
    """Encode an operation as a command that the leader proposes itself, outside any session."""
    return encode_command(Command(bytes(IDENTIFIER_BYTES), 0, 0, 0, operation))


def lasting_us(ttl: TimeToLive, level: int) -> int:
    """How long a key with this time to live lasts after a renewal, at a feature level."""
    if ttl.is_window:
        # Nobody holds a counter, and a longer window would lower the rate that it allows.
        return ttl.ttl_ms * 1_000 + LEASE_MARGIN_US
    return with_margin_us(ttl.ttl_ms, level)


class TtlExpiry:
    """Tracks when each key's time to live ends, and proposes its expiry, while this replica is the
    leader.
    """

    _takeover_us = 0

    def __init__(self, state_machine: ReplicatedState, log_work: LogWork) -> None:
        self._log_work = log_work
        self._state_machine = state_machine

        self._ends: dict[bytes, int] = {}
        """The earliest time at which the expiry of each key may be proposed, or proposed again, by
        key.
        """
        self._queue: list[tuple[int, bytes]] = []
        """A heap of (time to check for expiry, key) for all keys except locks. An entry is obsolete
        unless `_queued` has the same time for its key.
        """
        self._lock_queue: list[tuple[int, bytes]] = []
        """A heap of (time to check for expiry, key) for locks. Locks expire before other keys,
        because another client may be waiting for them.
        """
        self._unswept: list[list[tuple[int, bytes]]] = []
        """The former `_lock_queue` and `_queue`, while `_sweep` moves their valid entries to the
        new heaps. Keys still expire from them. Empty at other times.
        """
        self._queued: dict[bytes, int] = {}
        self._proposed: dict[bytes, int] = {}
        """The keys whose expiry this leader has proposed, each with the log index of its latest
        renewal at that time."""
        self._long: dict[bytes, int] = {}
        """An ordered set (all values are 0) of the user keys whose time to live is above
        `LONG_TTL_MS`. It may still contain keys for which that is no longer true.
        """

        self.inherited_index: Index = 0
        """The last log index at the time when this replica became the leader."""
        self._epoch = FIRST_EPOCH
        self._leadership = 0
        """A counter that grows whenever this replica begins or ceases to lead."""
        self._is_leading = False
        self.is_loading = False
        """Whether the store's existing times to live have yet to be read, after this replica became
        the leader, or after `reload`.
        """
        self._loaded: bytes | None = None
        self._unused: list[dict[bytes, int] | list[tuple[int, bytes]]] = []
        """The dictionaries and heaps that are left from this replica's earlier terms as leader.
        They are freed in steps.
        """
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `step` must be called."""

    def _deadline_us(self) -> int:
        if self._unused:
            return NOW
        if self.is_loading:
            return NOW if self._is_current() else NEVER
        return NOW if self._unswept else self._first_end_us()

    def _first_end_us(self) -> int:
        first_us = NEVER
        for heap in (self._queue, self._lock_queue, *self._unswept):
            if heap:
                due_us, _ = heap[0]
                first_us = min(first_us, due_us)
        return first_us

    def is_late(self, now_us: int) -> bool:
        """Whether times to live end faster than their expiries are proposed."""
        return self._first_end_us() <= now_us - LATE_US

    def _is_current(self) -> bool:
        """Whether this replica is the leader, and has applied all clock ticks, renewals and
        recoveries of earlier terms.
        """
        machine = self._state_machine
        return (
            self._is_leading
            and machine.last_applied >= self.inherited_index
            and machine.store.revisions.epoch >= self._epoch
        )

    def lead(self, inherited_index: Index = 0, epoch: int = FIRST_EPOCH) -> None:
        """Start tracking times to live, because this replica has become the leader. Counting begins
        once the log is applied up to `inherited_index` and the store has reached `epoch`.
        """
        self.stop()
        self.inherited_index = inherited_index
        self._epoch = epoch
        self._ttls.take_renewed()
        self._is_leading = self.is_loading = True
        self.alarm.set()

    def reload(self) -> None:
        """Read all times to live again, because a restore has replaced the store, or the margin has
        changed.
        """
        self.is_loading = self._is_leading
        self._loaded = None
        self.alarm.reset()

    def stop(self) -> None:
        """Stop tracking times to live, because this replica is no longer the leader."""
        self._is_leading = self.is_loading = False
        self._loaded = None

        used = (self._ends, self._queue, self._lock_queue, self._queued, self._long)
        self._unused += [one for one in used if one]
        self._unused += self._unswept

        self._ends = {}
        self._queue = []
        self._queued = {}
        self._proposed = {}
        self._lock_queue = []
        self._unswept = []
        self._long = {}

        self._leadership += 1
        self.alarm.reset()

    def note_renewals(self, now_us: int) -> None:
        """Commands were applied: the time to live of renewed keys begins again."""
        renewed = self._ttls.take_renewed()
        if self._is_current():
            for key in renewed:
                self._begin(key, now_us)

            excess = len(self._queue) + len(self._lock_queue) - SWEEP_SLACK
            if excess > 0 and not self._unswept and excess > 2 * len(self._ttls):
                self._unswept = [self._lock_queue, self._queue]
                self._lock_queue = []
                self._queue = []

            if self.is_loading or self._unswept:
                self.alarm.set()

    @property
    def may_have_long(self) -> bool:
        """Whether any key may have a long time to live, for which the log's clock must advance.
        The result is exact after `forget_ended_long`."""
        return bool(self._long)

    def forget_ended_long(self) -> int:
        """Drop keys from `_long` until one is found that still has a long time to live. Returns
        the units of work used; 0 if nothing was to do."""
        work = 0
        while self._long and work < SMALL_WORK:
            latest_key = next(reversed(self._long))
            ttl = self._ttls.get(latest_key)
            if ttl is not None and ttl.is_long:
                break
            self._long.popitem()
            work += 1
        return work

    def step(self, now_us: int) -> tuple[list[Input], int]:
        """Do one step of the expiry work: free old tables, load the store's times to live, or
        expire keys that are due.

        Returns a proposal for the Raft core, if any, and the units of work used, including the cost
        of applying the proposed commands.
        """
        if self._unused:
            return [], self._free_some()
        if not self.is_loading:
            return self._expire_some(now_us)
        if self._is_current():
            return [], self._load(now_us)
        return [], 1  # the times can't be read until the inherited log is applied

    def _expire_some(self, now_us: int) -> tuple[list[Input], int]:
        """Propose the expiry of some keys that are due, and continue to remove obsolete heap
        entries. Returns the proposal, if any, and the units of work used.
        """
        expired: list[bytes] = []
        work = 1
        # Choose the first heap with a key that is due, so that locks expire first.
        for queue in (self._lock_queue, *self._unswept, self._queue):
            if queue and queue[0][0] <= now_us:
                break

        while queue and queue[0][0] <= now_us and work < SMALL_WORK:
            due_us, key = heappop(queue)
            work += 1
            if self._queued.get(key) != due_us:
                continue
            del self._queued[key]

            # A renewal moves the end and leaves the heap as it is. Such a key is only queued again.
            if self._ends[key] <= now_us:
                ttl = self._ttls.get(key)
                if ttl is None:
                    self._forget(key)
                    continue
                commands, proposing = self._propose(key, ttl, now_us)
                expired += commands
                work += proposing
            self._enqueue(key)

        if self._unswept and self._first_end_us() > now_us:  # due times go first
            work += self._sweep()
        proposals: list[Input] = [CommandsProposed(PROPOSAL, expired)] if expired else []
        return proposals, work

    def _sweep(self) -> int:
        """Move some entries from the old expiry heaps to the new heaps. Entries that are obsolete,
        or whose key no longer has a time to live, are dropped. Returns the units of work used.
        """
        heap = self._unswept[-1]
        count = min(len(heap), SMALL_WORK // 2)
        for _ in range(count):
            due_us, key = heap.pop()  # without its last entry, a heap is still a heap
            if self._queued.get(key) != due_us:
                continue
            if self._ttls.get(key) is None:
                del self._queued[key]
                self._forget(key)
            else:
                self._enqueue(key)

        if not heap:
            self._unswept.pop()
        return 2 * count

    def _forget(self, key: bytes) -> None:
        del self._ends[key]
        self._proposed.pop(key, None)
        self._long.pop(key, None)

    def _free_some(self) -> int:
        """Free some of the expiry tables from this replica's earlier terms as leader. Returns the
        units of work used.
        """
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
        if work > STEP_WORK:
            if not self._log_work.has_room_for_expiry:
                self._ends[key] = now_us + POSTPONED_US
                return [], SEEK_WORK
            self._log_work.add(work)
        self._proposed[key] = ttl.renewed_at
        # The proposal may be refused or lost. If the key still exists then, try again.
        self._ends[key] = now_us + RETRY_US
        return [leader_command(expiry)], COMMAND_WORK + min(work, STEP_WORK)

    def left_us(self, key: bytes, now_us: int) -> int | None:
        """The microseconds until the leader will propose the key's expiry, unless the key is
        renewed. None if the key has no time to live.
        """
        ttl = self._ttls.get(key)
        if ttl is None:
            return None
        end_us = self._ends.get(key, now_us + self._wait_us(ttl) - self._passed_us(ttl))
        return max(end_us - now_us, 0)

    def _passed_us(self, ttl: TimeToLive) -> int:
        """The microseconds of this time to live that have elapsed according to the clock kept in
        the log. 0 unless the time to live is above `LONG_TTL_MS`.
        """
        if not ttl.is_long:
            return 0
        return min(self._state_machine.store.clock.passed_us(ttl.began_us), self._wait_us(ttl))

    def _load(self, now_us: int) -> int:
        """Read some of the keys that have a time to live. Returns the units of work used."""
        keys, self.is_loading = self._ttls.page(self._loaded)
        for key in keys:
            self._begin(key, now_us + self._takeover_us)
            self._loaded = key
        return 1 + 2 * len(keys)

    def _begin(self, key: bytes, now_us: int) -> None:
        ttl = self._ttls.get(key)
        if ttl is not None:
            self._set_end(key, ttl, now_us - self._passed_us(ttl))
            # Our own records may end late, so they are not worth the writes of an idle cluster.
            if ttl.is_long and not key.startswith(SYSTEM_PREFIX):
                self._long[key] = 0

    def _set_end(self, key: bytes, ttl: TimeToLive, began_us: int) -> None:
        end_us = self._ends[key] = began_us + self._wait_us(ttl)
        if end_us < self._queued.get(key, NEVER):
            self._enqueue(key)
            self.alarm.set(end_us)

    def _enqueue(self, key: bytes) -> None:
        end_us = self._queued[key] = self._ends[key]
        queue = self._lock_queue if key.startswith(LOCK_PREFIX) else self._queue
        heappush(queue, (end_us, key))

    @property
    def _ttls(self) -> TimesToLive:
        return self._state_machine.ttls

    def _wait_us(self, ttl: TimeToLive) -> int:
        """How long the leader waits after a renewal before it proposes the expiry, in
        microseconds."""
        return lasting_us(ttl, self._state_machine.level)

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
    """Tracks when each lease ends, and proposes its expiry. Lease names take the place of the keys
    in `TtlExpiry`. Leases last as long as in etcd, because etcd's clients rely on that.
    """

    _takeover_us = TAKEOVER_US

    def __init__(self, state_machine: ReplicatedState, log_work: LogWork) -> None:
        super().__init__(state_machine, log_work)
        self._unlogged: dict[bytes, None] = {}
        """An ordered set of the names of the leases for which `step` must propose a `LogRenewal`.
        Only leases with a time to live above `LONG_TTL_MS` need that.
        """
        self._logging: set[tuple[bytes, int]] = set()
        """The renewals that were recently queued for the log, as pairs of lease name and reading
        of the log's clock. The set prevents duplicate proposals."""
        self._logging_until_us = 0

    def _deadline_us(self) -> int:
        return NOW if self._unlogged else super()._deadline_us()

    def stop(self) -> None:
        self._unlogged.clear()
        self._logging.clear()
        super().stop()

    def step(self, now_us: int) -> tuple[list[Input], int]:
        proposals, work = super().step(now_us)
        each_work = COMMAND_WORK + CHANGE_WORK
        names = list(islice(self._unlogged, SMALL_WORK // each_work))
        for name in names:
            del self._unlogged[name]

        if names:
            leases = map(lease_id, names)
            renewals = [leader_command(LogRenewal(lease)) for lease in leases]
            proposals.append(CommandsProposed(PROPOSAL, renewals))
        return proposals, work + each_work * len(names)

    def begin_renewal(self, request: RenewLeases, now_us: int) -> Renewal:
        """Extend the leases at once, so that none expires while its renewal waits."""
        joined = request.names
        size = LEASE_ID_BYTES
        names = [joined[at : at + size] for at in range(0, len(joined), size)]
        if self._is_leading:
            for name in names:
                ttl_ms = self._renew(name, now_us)
                if ttl_ms is None and self._must_log(name):
                    self._log_renewal(name, now_us)
        return Renewal(request.request, names, self._leadership)

    def _log_renewal(self, name: bytes, now_us: int) -> None:
        # Clients ask again until the entry is applied. It is only repeated in case it was refused.
        if now_us >= self._logging_until_us:
            self._logging = set()
            self._logging_until_us = now_us + RETRY_US

        renewal = (name, self._state_machine.store.clock.reading_us)
        if renewal not in self._logging:
            self._logging.add(renewal)
            self._unlogged[name] = None
            self.alarm.set()

    def finish_renewal(
        self, renewal: Renewal, now_us: int, unapplied: UnappliedCommands | None = None
    ) -> RenewalAnswer | None:
        """Returns the answer to a renewal. Call this once the read index is applied, or `unapplied`
        has searched up to it. None if this replica has not been the leader continuously since
        `begin_renewal`.
        """
        if not self._is_leading or renewal.leadership != self._leadership:
            return None
        ttls_ms = [self._renew(name, now_us) for name in renewal.names]
        if unapplied is not None and not unapplied.knows_revision(self.inherited_index):
            # The previous leader may have told a later revision. The ends have moved all the same.
            ttls_ms = [None] * len(ttls_ms)
        elif unapplied is not None:
            for at, name in enumerate(renewal.names):
                may_change = unapplied.may_end(name) if ttls_ms[at] else unapplied.may_grant(name)
                if may_change:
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
        return ttl.ttl_ms if not ttl.is_long or self._is_logged(ttl) else None

    def _is_logged(self, ttl: TimeToLive) -> bool:
        """Whether the log already records this lease as renewed at the current reading of the
        log's clock, so that another entry would change nothing."""
        return self._is_current() and ttl.began_us == self._state_machine.store.clock.reading_us

    def _must_log(self, name: bytes) -> bool:
        ttl = self._ttls.get(name)
        return ttl is not None and ttl.is_long and self._is_current() and not self._is_logged(ttl)

    @property
    def _ttls(self) -> TimesToLive:
        return self._state_machine.store.leases.times

    def _wait_us(self, ttl: TimeToLive) -> int:
        return ttl.ttl_ms * 1_000 + LEASE_MARGIN_US

    def _expiry_of(self, key: bytes, ttl: TimeToLive) -> Operation:
        return ExpireLease(lease_id(key), ttl.renewed_at)
