"""Decides when a replica with a user's state machine applies committed entries, and what it does
while a command lacks memory. See raftudp/core/state_machines/README.md.
"""

from raftudp.core.consensus.inputs import EntriesApplied, Input, TransferRequested
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.skipping import Applicable
from raftudp.core.consensus.state import NEVER
from raftudp.core.consensus.vocabulary import Index
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire.client_messages import RefusalReason
from raftudp.server.replica.admin.skip_requests import SkipRequests
from raftudp.server.replica.applier import AT_ONCE, Applied, Applier, Interruption
from raftudp.server.replica.requests.write_requests import WriteRequests
from raftudp.server.replica.scheduling.retries import RETRY_US_MINIMUM, RetryPause


class MachinePacing:
    """Applies committed entries on a replica with a user's state machine, and retries a command
    that lacked memory.
    """

    def __init__(
        self,
        server: Server,
        state_machine: ReplicatedState,
        writes: WriteRequests,
        applier: Applier,
    ) -> None:
        self._server = server
        self._state_machine = state_machine
        self._writes = writes
        self._applier = applier
        self._reported = EntriesApplied(0, has_failed=False)
        self._failed_at: Index = 0
        self._pause = RetryPause()
        self._skip_requests: SkipRequests | None = None
        self.next_deadline_us = NEVER
        """When `advance` must be called at the latest."""

    @property
    def stopped_at(self) -> Index:
        """The index of the command for which there is not enough memory; 0 if there is none."""
        return self._failed_at if self._failed_at > self._state_machine.last_applied else 0

    def skip_refusal(self, index: Index, now_us: int) -> RefusalReason | None:
        """Return the reason to refuse an administrator's request to skip the command at `index`.
        Returns None if the core is to decide."""
        if index != self.stopped_at:
            return None
        if self._skip_requests is None:
            self._skip_requests = SkipRequests(self._server, self._state_machine)
        self.next_deadline_us = now_us
        return self._skip_requests.refusal(now_us)

    def advance(self, allowance: int, now_us: int) -> tuple[list[Input], Applied]:
        """Apply the next committed entries. Returns the inputs for the core (progress, failure
        or a handover of leadership), and what was applied."""
        store = self._state_machine
        applied = Applied(work=0)
        entries, is_skipped = self._applicable()
        handover: list[Input] = []
        may_apply = not self.stopped_at or self._pause.is_over(now_us)

        if is_skipped:
            with store.skipping_next():
                applied = self._applier.apply(entries, AT_ONCE, now_us)
            self._writes.refuse_pending(now_us)  # clients send the calls again that were left out
        elif entries and may_apply:
            applied = self._applier.apply(entries, allowance, now_us)
            if applied.interruption is Interruption.OUT_OF_MEMORY:
                handover = self._handle_failure(now_us)

        self.next_deadline_us = NEVER
        if self._applicable().entries:
            self.next_deadline_us = self._pause.deadline_us if self.stopped_at else now_us
        check_work = self._continue_skip_check(allowance - applied.work, now_us)
        applied = applied._replace(work=applied.work + check_work)

        # A retry that has begun may succeed, so the core must not append a SKIP entry meanwhile.
        has_failed = bool(self.stopped_at) and not store.is_applying
        progress = EntriesApplied(store.last_applied, has_failed)
        if progress == self._reported:
            return handover, applied
        self._reported = progress
        return [progress, *handover], applied

    def _applicable(self) -> Applicable:
        """The entries to apply next. The core decides whether a command may begin. One that has
        begun counts as executed, so it is always finished.
        """
        store = self._state_machine
        allowed = self._server.applicable(store.last_applied)
        if store.is_applying and (allowed.is_skipped or not allowed.entries):
            _, begun = self._server.latest_entries(store.last_applied + 1, 1)
            return Applicable(begun)
        return allowed

    def _continue_skip_check(self, allowance: int, now_us: int) -> int:
        """Continue to check whether the failed command may be skipped. No commands are applied
        meanwhile, so the check uses the work allowance for applying them. Returns the units of work
        used.
        """
        requests = self._skip_requests
        if requests is None or requests.index != self.stopped_at:
            self._skip_requests = None
        elif requests.is_checking:
            self.next_deadline_us = now_us
            return requests.advance(allowance)
        return 0

    def _handle_failure(self, now_us: int) -> list[Input]:
        """Schedule a retry of the command that lacked memory. After the second failure, a leader
        that may not skip the command hands leadership to the next member, which may have more
        memory.
        """
        is_repeated = bool(self.stopped_at)
        self._failed_at = self._state_machine.last_applied + 1
        if not is_repeated:
            self._pause = RetryPause()
        self._pause.note_failure(now_us)

        status = self._server.status(now_us)
        if not is_repeated or self._server.snapshot_head(self._failed_at).term == status.term:
            return []

        # The next member is the first one after this one by name, or else the first of all.
        running = [
            (follower.name < status.identity.name, follower.name)
            for follower in status.followers
            if follower.last_heard_us is not None and follower.last_heard_us < RETRY_US_MINIMUM
        ]
        return [TransferRequested(None, min(running)[1])] if running else []
