"""Answers renewals while a `SwitchRestore` command replaces the store. `expiry.switch_lookahead`
computes the results.
"""

from raftudp.core.consensus.vocabulary import Index
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.server.replica.expiry.unapplied import UnappliedCommands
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
        unapplied: UnappliedCommands,
        *,
        keyspace: KeyspaceRequests,
        reads: Reads,
        writes: WriteRequests,
    ) -> None:
        self._state_machine = state_machine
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
        if machine.last_applied >= self.followed:
            self.followed = 0
            self._writes.forget_early_results()
            self._unapplied.forget_predicted_revision()

        is_switching = machine.restore is not None and machine.restore.new_store is not None
        if not (is_switching and leads) or self._keyspace.refusal_of_all():
            self._unapplied.stop_looking_ahead()
            return 0

        inherited_index = self._keyspace.expiry.inherited_index
        lookahead, results = self._unapplied.look_ahead(committed, inherited_index, allowance)
        if results:
            self._writes.answer_early(results, now_us)
        self.followed = max(self.followed, lookahead.index, lookahead.switch)

        work = lookahead.take_work()
        if lookahead.knows_revision:
            work += self._reads.answer_in_switch(lookahead, allowance, now_us)
        return work
