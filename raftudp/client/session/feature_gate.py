"""Decides whether the cluster supports a write, and asks the leader to make it so.

Older versions drop a request with a command that they don't know, or that exceeds their limits, and
never answer it. So such a write waits until the log has the feature level, or uses the state
machine. Once that is so, it is so for every later leader of the recovery epoch.

The leader reports both when it opens a session. So a request is needed only for the cluster's first
use of a state machine, after an update, or with an older leader.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from raftudp.client.requests import Administer, command_bytes
from raftudp.client.results import Value
from raftudp.client.session.administrative_requests import ActionAttempt, PendingAction
from raftudp.client.session.pending import PendingRequests, Submission
from raftudp.client.session.refusals import refusal_text
from raftudp.compat.levels import ONE_REVISION
from raftudp.errors import ClientError, NoAnswer, NotDone
from raftudp.store.commands import Call, Operation, RestoreMachine, exceeds_old_limits, level_of
from raftudp.wire.client_messages import (
    LEVEL_SEQUENCE,
    MACHINE_SEQUENCE,
    Action,
    RaiseLevel,
    RefusalReason,
    StartMachine,
    WriteResult,
)

UNANSWERED_MAXIMUM: Final = 4
"""It is unlikely that so many copies of a request are lost."""


class FeatureGate:
    """What the cluster supports in one recovery epoch, as far as the session knows."""

    def __init__(
        self,
        requests: PendingRequests,
        on_end: Callable[[FeatureRequest, Value | ClientError], None],
    ) -> None:
        self._requests = requests
        self.on_end = on_end
        self.level = 0
        self.has_machine = False
        self._asked: dict[Action, FeatureRequest] = {}

    def learn(self, result: WriteResult) -> None:
        """Process a result that belongs to no write. It may be the report of the leader."""
        if result.sequence == LEVEL_SEQUENCE:
            self.level = max(self.level, result.revision)
        elif result.sequence == MACHINE_SEQUENCE:
            self.has_machine = True

    def request_for(self, operation: Operation, submitted_us: int) -> FeatureRequest | None:
        """The request that this write must wait for. None if it can be sent."""
        level, needs_machine = level_of(operation), isinstance(operation, Call | RestoreMachine)
        if self.level < ONE_REVISION and exceeds_old_limits(operation, command_bytes(operation)):
            level = ONE_REVISION
        if level <= self.level and (self.has_machine or not needs_machine):
            return None
        action = StartMachine() if needs_machine else RaiseLevel(level)
        if action not in self._asked or self._asked[action].is_ended:
            handle = -next(self._requests.numbers)  # callers have positive ones
            submission = Submission(self._requests, handle, submitted_us)
            self._asked[action] = FeatureRequest(submission, action, self)
        return self._asked[action]


class FeatureRequest(PendingAction):
    """Asks the leader to raise the feature level, or to use the state machine."""

    def __init__(self, submission: Submission, action: Action, gate: FeatureGate) -> None:
        super().__init__(submission, Administer(None, action), "")
        self._gate = gate

    def _repeat(self, attempt: ActionAttempt) -> None:
        """Send it again, unless the server seems to run a version that does not know the request.

        Such a server gives the challenge and answers all else. Others answer this request at once.
        """
        server = attempt.server
        has_answered = (server.answered_us or 0) > attempt.first_sent_us
        if attempt.times_sent >= UNANSWERED_MAXIMUM and has_answered:
            reason, member = RefusalReason.NOT_SUPPORTED, server.name or server.address
            self.finish(NotDone(refusal_text(server, reason, member, self.level)))
        else:
            super()._repeat(attempt)

    def _fail(self, why: NoAnswer | str) -> None:
        """The writes that wait were not sent, whatever became of this request."""
        self.finish(NotDone("not done: ").because(why))

    def finish(self, value: Value | ClientError) -> None:
        """Tell the writes that wait."""
        self.drop()
        if not isinstance(value, ClientError):
            self._gate.level = max(self._gate.level, self.level)
            self._gate.has_machine |= isinstance(self.action, StartMachine)
        self._gate.on_end(self, value)
