"""Decides whether the cluster supports a write, and asks the leader to enable a missing feature.

A write waits until the cluster has the feature level that the write needs. The level shows that no
member runs an older version, which could not apply the command. A command for the user's state
machine also waits until that state machine is enabled. Once met, these conditions hold for every
later leader of the recovery epoch.

The leader reports both conditions when it opens a session. So an extra request is needed only for
the cluster's first use of a state machine, or after an upgrade.

An `Increment` never raises the level, because a cluster that runs 0.10.0 could then not be
downgraded to 0.9.0. The client only queries the level, and the write fails if the level is too low.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

from raftudp.client.requests import Question
from raftudp.client.results import Value
from raftudp.client.session.administrative_requests import FeatureChange
from raftudp.client.session.pending import PendingRequests, Submission
from raftudp.client.session.questions import PendingQuestion
from raftudp.client.session.roster import AnswerSource
from raftudp.core.store.commands import Call, Operation, RestoreMachine, level_of
from raftudp.core.store.keys.commands import Increment
from raftudp.core.store.restores.commands import BeginRestore
from raftudp.errors import ClientError, NoAnswer, NotDone
from raftudp.formats.wire.admin_messages import RaiseLevel, StartMachine
from raftudp.formats.wire.client_messages import Hello, HelloAnswer, SessionOpened

LEVEL_TOO_LOW: Final = "not done: the feature level of the cluster is too low for this command"
"""The error message for a write that needs a higher feature level and, unlike other writes, does
not raise the level automatically (`Increment`).
"""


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
        self._asked: dict[int | None, FeatureChange] = {}
        """The latest request to raise the cluster to each feature level, by level; it may have
        ended. The key None is for the request that enables the user's state machine.
        """
        self._questions: dict[int, LevelQuestion] = {}

    def learn(self, opened: SessionOpened) -> None:
        """Record the feature level and the use of a state machine that the leader reported when it
        opened a session.
        """
        self.level = max(self.level, opened.level)
        self.has_machine |= opened.machine_version is not None

    def request_for(self, operation: Operation, submitted_us: int) -> FeatureRequest | None:
        """Return the request for a feature that `operation` must wait for, starting that request if
        necessary. Returns None if the write can be sent now.
        """
        if (level := level_of(operation)) > self.level:
            if type(operation) is Increment:
                return self._ask_level(level, submitted_us)
            return self._ask(level, submitted_us)
        if not self.has_machine and (
            isinstance(operation, Call | RestoreMachine)
            or (type(operation) is BeginRestore and operation.machine)
        ):
            return self._ask(None, submitted_us)
        return None

    def _ask(self, level: int | None, submitted_us: int) -> FeatureRequest:
        """Return the pending request to raise the feature level to `level`, starting one if
        necessary. If `level` is None, the request enables the user's state machine.
        """

        def on_end(request: FeatureChange, value: Value | ClientError) -> None:
            if not isinstance(value, ClientError):
                self.level = max(self.level, level or 0)
                self.has_machine |= level is None
            self.on_end(request, value)

        if level not in self._asked or self._asked[level].is_ended:
            action = StartMachine() if level is None else RaiseLevel(level)
            self._asked[level] = FeatureChange(self._submission(submitted_us), action, on_end)
        return self._asked[level]

    def _ask_level(self, level: int, submitted_us: int) -> FeatureRequest:
        """Return the pending query of whether the cluster has reached feature level `level`,
        starting one if necessary.
        """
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
        """Do nothing. Any server answers a Hello, so the answer does not confirm the leader."""

    def explain(self) -> NoAnswer:
        """Build the error that tells the waiting writes why the query of the feature level is
        unanswered.
        """
        return self.why_unanswered()

    def finish(self, value: Value | ClientError) -> None:
        """End the request, record the reported feature level, and notify the waiting writes. They
        get NotDone if the level is still too low.
        """
        self.drop()
        if isinstance(value, HelloAnswer):
            self._gate.level = max(self._gate.level, value.level)
            if self._gate.level < self._level:
                value = NotDone(LEVEL_TOO_LOW)
        self._gate.on_end(self, value)


FeatureRequest: TypeAlias = "FeatureChange | LevelQuestion"
