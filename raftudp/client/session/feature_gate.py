"""Decides whether the cluster supports a write, and asks the leader to make it so.

A write waits until the log has its feature level, or uses the state machine. Once that is so, it is
so for every later leader of the recovery epoch. The level shows that no member runs an older
version, which could not apply the command.

The leader reports both when it opens a session. So a request is needed only for the cluster's first
use of a state machine, or after an update.

An `Increment` never raises the level, because the operator could then not go back to the previous
release. It waits only for a question about the level, and fails if that is still too low.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from raftudp.client.requests import Administer, Question
from raftudp.client.results import Value
from raftudp.client.session.administrative_requests import PendingAction
from raftudp.client.session.pending import PendingRequests, Submission
from raftudp.client.session.questions import PendingQuestion
from raftudp.client.session.roster import AnswerSource
from raftudp.core.store.commands import Call, Operation, RestoreMachine, level_of
from raftudp.core.store.keys.commands import Increment
from raftudp.core.store.restores.commands import BeginRestore
from raftudp.errors import ClientError, NoAnswer, NotDone
from raftudp.formats.wire.client_messages import (
    AdminAction,
    Hello,
    HelloAnswer,
    RaiseLevel,
    SessionOpened,
    StartMachine,
)

LEVEL_TOO_LOW: Final = "not done: the feature level of the cluster is too low for this command"
"""The error of a write that does not raise the level."""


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
        self._asked: dict[AdminAction, FeatureChange] = {}
        self._questions: dict[int, LevelQuestion] = {}

    def learn(self, opened: SessionOpened) -> None:
        """Process the report of the leader."""
        self.level = max(self.level, opened.level)
        self.has_machine |= opened.machine_version is not None

    def request_for(self, operation: Operation, submitted_us: int) -> FeatureRequest | None:
        """The request that this write must wait for. None if it can be sent."""
        if (level := level_of(operation)) > self.level:
            if type(operation) is Increment:
                return self._ask_level(level, submitted_us)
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
            self._asked[action] = FeatureChange(self._submission(submitted_us), action, self)
        return self._asked[action]

    def _ask_level(self, level: int, submitted_us: int) -> FeatureRequest:
        """Ask whether the log has this level, unless that question is pending."""
        if level not in self._questions or self._questions[level].is_ended:
            self._questions[level] = LevelQuestion(self._submission(submitted_us), level, self)
        return self._questions[level]

    def _submission(self, submitted_us: int) -> Submission:
        handle = -next(self._requests.numbers)  # callers have positive ones
        return Submission(self._requests, handle, submitted_us)


class LevelQuestion(PendingQuestion):
    """Asks the leader for the feature level, and changes nothing."""

    def __init__(self, submission: Submission, level: int, gate: FeatureGate) -> None:
        super().__init__(submission, Question(Hello(0)))
        self.is_for_leader = True
        self._level = level
        self._gate = gate

    def _note_answer(self, source: AnswerSource, now_us: int) -> None:
        """Any server answers a Hello, so the answer does not confirm the leader."""

    def explain(self) -> NoAnswer:
        """Why the writes still wait."""
        return self.why_unanswered()

    def finish(self, value: Value | ClientError) -> None:
        """Tell the writes that wait."""
        self.drop()
        if isinstance(value, HelloAnswer):
            self._gate.level = max(self._gate.level, value.level)
            if self._gate.level < self._level:
                value = NotDone(LEVEL_TOO_LOW)
        self._gate.on_end(self, value)


class FeatureChange(PendingAction):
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


FeatureRequest: TypeAlias = FeatureChange | LevelQuestion
