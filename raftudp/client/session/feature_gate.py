"""Decides whether the cluster supports a write, and asks the leader to make it so.

A write waits until the log has its feature level, or uses the state machine. Once that is so, it is
so for every later leader of the recovery epoch. The level shows that no member runs an older
version, which could not apply the command.

The leader reports both when it opens a session. So a request is needed only for the cluster's first
use of a state machine, or after an update.
"""

from __future__ import annotations

from collections.abc import Callable

from raftudp.client.requests import Administer
from raftudp.client.results import Value
from raftudp.client.session.administrative_requests import PendingAction
from raftudp.client.session.pending import PendingRequests, Submission
from raftudp.core.store.commands import Call, Operation, RestoreMachine, level_of
from raftudp.core.store.restores.commands import BeginRestore
from raftudp.errors import ClientError, NoAnswer, NotDone
from raftudp.formats.wire.client_messages import (
    AdminAction,
    RaiseLevel,
    SessionOpened,
    StartMachine,
)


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
        self._asked: dict[AdminAction, FeatureRequest] = {}

    def learn(self, opened: SessionOpened) -> None:
        """Process the report of the leader."""
        self.level = max(self.level, opened.level)
        self.has_machine |= opened.machine_version is not None

    def request_for(self, operation: Operation, submitted_us: int) -> FeatureRequest | None:
        """The request that this write must wait for. None if it can be sent."""
        if (level := level_of(operation)) > self.level:
            return self._ask(RaiseLevel(level), submitted_us)
        if not self.has_machine and (
            isinstance(operation, Call | RestoreMachine)
            or (type(operation) is BeginRestore and operation.machine)
        ):
            return self._ask(StartMachine(), submitted_us)
        return None

    def _ask(self, action: AdminAction, submitted_us: int) -> FeatureRequest:
        """Start a request, unless one for this action is pending."""
        if action not in self._asked or self._asked[action].is_ended:
            handle = -next(self._requests.numbers)  # callers have positive ones
            submission = Submission(self._requests, handle, submitted_us)
            self._asked[action] = FeatureRequest(submission, action, self)
        return self._asked[action]


class FeatureRequest(PendingAction):
    """Asks the leader to raise the feature level, or to use the state machine."""

    def __init__(self, submission: Submission, action: AdminAction, gate: FeatureGate) -> None:
        super().__init__(submission, Administer(None, action), "")
        self._gate = gate

    def _fail(self, why: NoAnswer | str) -> None:
        # The writes that wait were not sent, whatever became of this request.
        self.finish(NotDone("not done: ").because(why))

    def finish(self, value: Value | ClientError) -> None:
        """Tell the writes that wait."""
        self.drop()
        if not isinstance(value, ClientError):
            if isinstance(self.action, RaiseLevel):
                self._gate.level = max(self._gate.level, self.action.level)
            self._gate.has_machine |= isinstance(self.action, StartMachine)
        self._gate.on_end(self, value)
