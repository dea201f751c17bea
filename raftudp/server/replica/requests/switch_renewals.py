"""Answers renewals while a `SwitchRestore` command replaces the store. `expiry.switch_lookahead`
computes the results.
"""

from __future__ import annotations

from raftudp.core.consensus.vocabulary import Index
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.server.replica.expiry.switch_lookahead import SwitchLookahead
from raftudp.server.replica.expiry.unapplied import LatestEntries, UnappliedCommands
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.server.replica.requests.write_requests import WriteRequests


class SwitchRenewals:
    """Answers renewals while a `SwitchRestore` command replaces the store. It needs no alarm,
    because the event loop never sleeps while that command is being applied.
    """

    def __init__(
        self,
        state_machine: ReplicatedState,
        latest_entries: LatestEntries,
        unapplied: UnappliedCommands,
        *,
        keyspace: KeyspaceRequests,
        reads: Reads,
        writes: WriteRequests,
    ) -> None:
        self._state_machine = state_machine
        self._latest_entries = latest_entries
        self._unapplied = unapplied
        self._keyspace = keyspace
        self._reads = reads
        self._writes = writes
        self.followed: Index = 0
        """The index of the last entry that `SwitchLookahead` has processed ahead of the store.
        It is reset to 0 once the store has applied that entry."""

    def advance(self, committed: Index, allowance: int, now_us: int, *, leads: bool) -> int:
        """Look ahead in the committed log, and answer the renewals and reads whose results are
        known before the `SwitchRestore` ends. Call this after commands were applied, while a
        restore is pending or `followed` is set. Returns the units of work used.
        """
        machine = self._state_machine
        lookahead = self._unapplied.lookahead
        if machine.last_applied >= self.followed:
            self.followed = 0
            self._writes.early_results = {}
            self._unapplied.early_revision = 0
        is_switching = machine.restore is not None and machine.restore.new_store is not None
        if not (is_switching and leads) or self._keyspace.refusal_of_all():
            self._unapplied.lookahead = None
            return 0
        if lookahead is None or lookahead.switch != machine.last_applied + 1:
            lookahead = self._unapplied.lookahead = SwitchLookahead(machine)
        lookahead.inherited_index = self._keyspace.expiry.inherited_index
        count = min(committed - lookahead.index, allowance)
        if count > 0 and not lookahead.is_stopped:
            _, entries = self._latest_entries(lookahead.index + count, count)
            self._writes.answer_early(lookahead.follow(entries, allowance), now_us)
        unapplied = self._unapplied
        unapplied.early_revision = max(unapplied.early_revision, lookahead.copies.revision)
        self.followed = max(self.followed, lookahead.index, lookahead.switch)
        work = lookahead.work
        lookahead.work = 0
        if lookahead.knows_revision:
            work += self._reads.answer_in_switch(lookahead, allowance, now_us)
        return work
