"""Applies committed entries within the work budget, and notifies the components that react to
changes of the store.
"""

from collections.abc import Sequence

from raftudp.core.consensus.inputs import Input
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.vocabulary import Entry, Index
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire.client_messages import RefusalReason
from raftudp.server.replica.applier import Applied, Applier, Interruption
from raftudp.server.replica.housekeeping import Housekeeping
from raftudp.server.replica.machine_pacing import MachinePacing
from raftudp.server.replica.scheduling.alarms import NOW
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.server.replica.service import ClientService
from raftudp.server.replica.snapshots.snapshot_work import SnapshotWork


class CommittedEntries:
    """Tracks the committed entries that a replica has not applied yet, and applies them."""

    def __init__(
        self,
        server: Server,
        state_machine: ReplicatedState,
        core_inputs: list[Input],
        *,
        service: ClientService,
        snapshots: SnapshotWork,
        housekeeping: Housekeeping,
        budget: WorkBudget,
    ) -> None:
        self._server = server
        self._state_machine = state_machine
        self._core_inputs = core_inputs
        self._service = service
        self._availability = service.availability
        self._renewals = service.switch_renewals
        self._housekeeping = housekeeping
        self._budget = budget

        self._applier = Applier(state_machine, service.writes, snapshots)
        self._committed: Index = 0
        """The last index that the core has handed out as committed."""
        self._pacing: MachinePacing | None = None
        """Decides which committed entries are applied. None without a user's state machine."""
        if state_machine.own_machine.latest is not None:
            self._pacing = MachinePacing(server, state_machine, service.writes, self._applier)

    @property
    def stopped_at(self) -> Index:
        """The log index of the command for which a user's state machine lacks memory; or 0."""
        return 0 if self._pacing is None else self._pacing.stopped_at

    def skip_refusal(self, index: Index, now_us: int) -> RefusalReason | None:
        """Return the reason to refuse an administrator's request to skip the command at `index`.
        Returns None if the core is to decide."""
        return None if self._pacing is None else self._pacing.skip_refusal(index, now_us)

    def next_step_us(self) -> int:
        """The time at which the Raft core must next run, either for one of its timers or because
        entries must be applied.
        """
        if self._committed > self._state_machine.last_applied:
            return NOW
        due_us = self._server.next_deadline()
        return due_us if self._pacing is None else min(due_us, self._pacing.next_deadline_us)

    def abandon(self) -> None:
        """Drop the command that has begun, because a snapshot replaces the store."""
        self._applier.abandon()

    def apply(self, outputs: Outputs, now_us: int) -> bool:
        """Apply committed entries after a step of the core. Returns whether the core must run
        again at once, to learn that a command of the user's state machine has failed."""
        if self._pacing is not None:
            return self._apply_paced(self._pacing, now_us)

        # The budget of an earlier iteration may have ended before all entries were applied.
        if outputs.committed or self._committed > self._state_machine.last_applied:
            self._apply(outputs.first_committed, outputs.committed, now_us)
        return False

    def _apply(self, first: Index, committed: Sequence[Entry], now_us: int) -> None:
        """Apply committed entries within this event-loop iteration's budget. Entries left over from
        earlier iterations are read from the log, which never discards an entry that is not applied
        yet.
        """
        if committed:
            self._committed = first + len(committed) - 1
        if self._budget.commands <= 0:
            return

        last_applied = self._state_machine.last_applied
        if first != last_applied + 1 or not committed:
            count = min(self._committed - last_applied, self._budget.commands)
            first, committed = self._server.latest_entries(last_applied + count, count)
            assert first == last_applied + 1, "the log has all entries that are not applied"

        applied = self._applier.apply(committed, self._budget.commands, now_us)
        self._note_applied(applied, now_us)

    def _apply_paced(self, pacing: MachinePacing, now_us: int) -> bool:
        news, applied = pacing.advance(self._budget.commands, now_us)
        self._core_inputs += news
        self._note_applied(applied, now_us)
        return bool(pacing.stopped_at and news)

    def _note_applied(self, applied: Applied, now_us: int) -> None:
        """Subtract the work of applied commands from the budget, and notify the components that
        react to changes of the store."""
        self._budget.spend_commands(applied.work)
        if applied.interruption is Interruption.PAUSE:
            self._budget.end_commands()

        if self._state_machine.restore is not None or self._renewals.followed:
            allowance = min(self._budget.answers, self._budget.share // 2)
            work = self._renewals.advance(
                self._server.commit_index, allowance, now_us, leads=self._availability.leads
            )
            self._budget.spend_answers(work)

        self._service.note_changes(now_us)
        self._housekeeping.note_changes(now_us)
