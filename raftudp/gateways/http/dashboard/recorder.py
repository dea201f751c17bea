"""Turns repeated answers of the servers into the events of a timeline. It has no I/O."""

from bisect import insort
from collections import deque
from collections.abc import Collection, Mapping
from operator import attrgetter
from typing import Final, NamedTuple

from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.diagnosis.evidence import Evidence
from raftudp.formats.wire.admin_messages import HistoryAnswer, PastEvent
from raftudp.formats.wire.client_messages import Follower, StatusAnswer
from raftudp.formats.wire.replica_states import CANDIDATE, ReplicaState
from raftudp.limits import PAGE_COMMITS_MAXIMUM, PAGE_EVENTS_MAXIMUM
from raftudp.server.runtime.log.log_messages import message_of, state_message
from raftudp.server.runtime.log.telemetry import snake_case
from raftudp.timeline.causal_order import in_causal_order
from raftudp.timeline.events import OBSERVED, Event, LaneRole, Name
from raftudp.timeline.lanes import spans
from raftudp.timeline.records import ENDS_PROCESS
from raftudp.timeline.timing import SILENT_US

TOLERANCE_US: Final = 2_000_000
"""Maximum difference between two computed times that still count as the same event. Servers report
how long ago an event was, so its computed time varies with the delay of each answer.
"""
UNSEEN_US: Final = 1_000_000
"""The longest time between two polls for which a change between them counts as seen. After a longer
one, as while no browser asks, only a bound of its time is known.
"""
_ACTIONS: Final[Mapping[str, Action]] = {action.value: action for action in Action}
_REPEATED: Final = {Action.PRE_CAMPAIGN, Action.REFUSE_VOTE}
"""The server actions that the timeline records only once if they repeat identically within a term,
until the server follows a leader again. Without a quorum, they happen twice a second.
"""
_ALTERNATING: Final = {Action.PRE_CAMPAIGN, Action.FOLLOW}
"""The actions of a server that loses and finds its leader. A term can have many of each."""
_TIME: Final = attrgetter("at_us")
_VOTING_ROLES: Final = {
    LaneRole.LEADER,
    LaneRole.CANDIDATE,
    LaneRole.PRE_CANDIDATE,
    LaneRole.FOLLOWER,
}


def role_of(answer: StatusAnswer, history: HistoryAnswer | None) -> str:
    """The role of a server."""
    # A status also says `candidate` for a server that asks for pre-votes. Only its history
    # distinguishes the two.
    if answer.role != CANDIDATE or history is None:
        return answer.role

    attempts = [e for e in history.events if e.action in {Action.PRE_CAMPAIGN, Action.TIMEOUT}]
    if not attempts:
        return LaneRole.PRE_CANDIDATE

    latest = attempts[-1]
    is_candidate = latest.action == Action.TIMEOUT and latest.term == answer.term
    return LaneRole.CANDIDATE if is_candidate else LaneRole.PRE_CANDIDATE


class Recorder:
    """The latest events of all servers."""

    def __init__(self) -> None:
        self._records: dict[str, _ServerRecord] = {}

    def events(self) -> list[Event]:
        """All events, in order of time."""
        records = self._records.values()
        # A server's end can have the time of its last commit. The end must come second, because
        # any later event shows that the server runs again.
        events = sorted((e for each in records for e in (*each.commits, *each.events)), key=_TIME)
        return in_causal_order(events, len(records), TOLERANCE_US)

    def ended(self) -> list[str]:
        """The servers whose process has ended, and that have not answered since."""
        return [server for server, record in self._records.items() if record.has_ended()]

    def note(self, server: str, name: str, at_us: int) -> None:
        """Record the event `name`, which a button of the live page has caused on `server` at
        `at_us`.
        """
        self._record_of(server).note(name, at_us)

    def observe(self, evidence: Evidence, status_us: int, history_us: int, end_us: int) -> None:
        """Record the events in one poll of the servers. `status_us` and `history_us` are the
        monotonic times at which their status and their history were requested. At `end_us`, all
        answers had arrived.
        """
        # A leader that stops between two rounds ran until its handover. Its successor knows when.
        for each in evidence.histories.values():
            for past in each.events:
                if past.action == Action.TIMEOUT and past.other in self._records:
                    self._records[past.other].ran_at(history_us - past.ago_us)

        for server, address in evidence.addresses.items():
            record = self._record_of(server)
            answer = evidence.answers.get(server)
            if answer is not None:
                history = evidence.histories.get(address)
                news = record.take_news(history, history_us, end_us - history_us)
                record.handle_answer(answer, role_of(answer, history), news, status_us)
            elif evidence.processes is not None and server in evidence.processes.stopped:
                has_failed = server in evidence.processes.failures
                ending = Name.CRASHED if has_failed else Name.STOPPED
                record.note_absence(ending, status_us)
            else:
                record.handle_silence(status_us)

        if evidence.leader is not None:
            self._observe_followers(evidence.leader, evidence.answers, status_us)

        # A silent server is known by its address at first, and later by its name.
        self._records = {server: self._records[server] for server in evidence.addresses}
        self._discard_oldest()

    def _observe_followers(
        self, leader: StatusAnswer, answering: Collection[str], asked_us: int
    ) -> None:
        """Record which followers stop or start answering the leader. A leader only logs that, so
        its history does not have it.
        """
        for follower in leader.followers:
            if follower.name in answering:  # the others are recorded as unreachable
                record = self._record_of(follower.name)
                if event := record.handle_contact(leader.name, follower, asked_us):
                    self._record_of(leader.name).add(event)

    def _record_of(self, server: str) -> _ServerRecord:
        return self._records.setdefault(server, _ServerRecord(server))

    def _discard_oldest(self) -> None:
        """Drop the oldest events if there are too many.

        The same cut-off time applies to all servers. Otherwise the timeline could keep the start of
        an outage but lose the event that ended it.
        """
        times_us = sorted(e.at_us for record in self._records.values() for e in record.events)
        if len(times_us) > PAGE_EVENTS_MAXIMUM:
            kept_count = PAGE_EVENTS_MAXIMUM * 3 // 4
            cut_off_us = times_us[len(times_us) - kept_count]
            for record in self._records.values():
                record.discard_until(cut_off_us)


class _News(NamedTuple):
    """What one poll has added to the history of a server."""

    events: list[Event]
    until_us: int
    """The latest time at which any of the new events may have happened, also one that was lost with
    its answer. 0 if there is none.
    """


class _ServerRecord:
    """The events of one server."""

    def __init__(self, server: str) -> None:
        self._server = server
        self.events: list[Event] = []
        self.commits: deque[Event] = deque(maxlen=PAGE_COMMITS_MAXIMUM)
        """The latest events that record an advance of the server's commit index. They are kept
        apart from `events`, so that they can't displace the events of the last failure.
        """

        self._answer: StatusAnswer | None = None
        self._role: str | None = None
        """The result of `role_of` for `_answer`."""
        self._state: ReplicaState | None = None
        """The server's state in the latest event that records one."""
        self._answered_us = 0
        self._ran_us = 0
        self._first_miss_us: int | None = None
        """The time of the first of the polls that the server has missed in a row, or None."""
        self._last_miss_us = 0
        """The time of the latest poll that the server missed, or in which the leader missed it."""
        self._absence: Event | None = None
        """The event that explains why the server does not answer: it has ended, is paused, or is
        unreachable. None while the server is taken to be running.
        """
        self._told_us: dict[PastEvent, int] = {}
        """Maps each event in the server's latest history to its latest possible time, so that
        the next poll recognises events that are already recorded. The keys have `ago_us` set to 0,
        because that field changes with each poll.
        """
        self._repeating: set[PastEvent] = set()
        """The keys of `_told_us` whose repetitions are left out."""
        self._history_us: int | None = None
        """When the latest history that arrived was requested. None if none has arrived."""
        self._had_history = False
        """Whether the server's latest status came with a history."""
        self._unheard_us: int | None = None
        """Since when the polls show a leader that has never heard this server. None if the latest
        one does not.
        """
        self._is_unheard = False
        """Whether the latest event about this server's contact with a leader is its silence."""

    def ran_at(self, at_us: int) -> None:
        """Record that this server was still running at `at_us`, according to a history."""
        self._ran_us = max(self._ran_us, at_us)

    def note_absence(self, name: str, missed_us: int) -> None:
        """Record the event `name`, which explains why the server was absent at `missed_us`. It gets
        the time at which the server was last known to run.
        """
        if self._answer is None:
            self.note(name, missed_us - 1)
        else:
            seen_us = max(self._answered_us, self._ran_us)
            self.note(name, seen_us, is_earliest=missed_us - seen_us > UNSEEN_US)

    def note(
        self, name: str, at_us: int, *, is_earliest: bool = False, is_latest: bool = False
    ) -> None:
        """Record an event that was observed from outside the server, such as a crash or a pause."""
        if name in {Name.STOPPED, Name.CRASHED} and self.has_ended():
            return

        text = f"{self._server}: {name.replace('_', ' ')}."
        event = Event(at_us, self._server, name, text, is_earliest=is_earliest, is_latest=is_latest)
        self.add(event)

        if name in {*ENDS_PROCESS, Name.PAUSED, Name.UNREACHABLE}:
            self._absence = event
        elif name in {Name.STARTED, Name.RESUMED, Name.REACHABLE}:
            self._absence = None
            self._first_miss_us = None
            self._ran_us = at_us
        if name == Name.RESUMED and self._answer is not None:
            self._set_role(self._role, self._answer.term, at_us)

    def handle_silence(self, asked_us: int) -> None:
        """Record that the server has not answered a poll. It counts as unreachable after two
        consecutive misses, or at once if it has never answered.
        """
        is_unreachable = self._first_miss_us is not None or self._answer is None
        if self._first_miss_us is None:
            self._first_miss_us = asked_us
        self._last_miss_us = asked_us

        if is_unreachable and self._absence is None:
            self.note_absence(Name.UNREACHABLE, self._first_miss_us)

    def handle_contact(self, leader: str, follower: Follower, asked_us: int) -> Event | None:
        """Return an event of the leader if this server has stopped answering it, or answers again.
        `follower` is what the leader's status says about this server.
        """
        if follower.last_heard_us is not None:
            self._unheard_us = None
            heard_us = asked_us - follower.last_heard_us
        else:
            self._unheard_us = self._unheard_us or asked_us
            heard_us = self._unheard_us

        name = self._server
        is_silent = asked_us - heard_us >= SILENT_US
        if is_silent:
            self._last_miss_us = asked_us

        if is_silent and not self._is_unheard:
            self._is_unheard = True
            text = f"{name} does not answer."
            return Event(heard_us + SILENT_US, leader, Name.MEMBER_SILENT, text, other=name)
        if self._is_unheard and not is_silent and follower.last_heard_us is not None:
            self._is_unheard = False
            text = f"{name} answers again."
            event = Event(asked_us, leader, Name.MEMBER_ANSWERS, text, other=name)
            return event._replace(is_latest=self._has_returned_unseen(asked_us))
        return None

    def _has_returned_unseen(self, asked_us: int) -> bool:
        """Whether the server may have returned long before the poll at `asked_us`."""
        return asked_us - self._last_miss_us > UNSEEN_US

    def take_news(self, history: HistoryAnswer | None, asked_us: int, wait_us: int) -> _News:
        """Return the events in `history` that the server's previous history did not have. Actions
        that this version does not know are left out. The answer took at most `wait_us`.
        """
        had_history = self._had_history
        self._had_history = history is not None
        if history is None:
            lost_until_us = asked_us + wait_us if had_history else 0
            return _News([], lost_until_us)

        before = self._told_us
        self._told_us = {}
        found = []
        until_us = 0
        for past in history.events:
            key = past._replace(ago_us=0)
            at_us = asked_us - past.ago_us
            self._told_us[key] = at_us + wait_us

            action = _ACTIONS.get(past.action)
            if action is not None and not self._is_known(key, at_us, before):
                if action in _REPEATED:
                    self._repeating.add(key)
                elif action is Action.FOLLOW:
                    self._repeating.clear()

                other = ServerId(past.other, b"") if past.other else None
                text = message_of(
                    TraceEvent(action, past.term, 0, other, past.detail), self._server
                )
                name = snake_case(action)
                until_us = max(until_us, at_us + wait_us)
                if self._history_us is not None:  # a late answer dates its events too early
                    at_us = max(at_us, self._history_us)
                named = past.other or None
                found.append(Event(at_us, self._server, name, text, past.term, other=named))

        self._repeating.intersection_update(self._told_us)
        self._history_us = asked_us
        return _News(found, until_us)

    def _is_known(self, key: PastEvent, at_us: int, before: Mapping[PastEvent, int]) -> bool:
        """Whether the event `key`, which is the last one in `_told_us`, is recorded already or only
        a repetition. `before` is `_told_us` of the previous history.
        """
        if key not in before:
            return False
        if key in self._repeating:
            return True

        # A history has each event once, in the order of their latest times. So an event that has
        # overtaken another one has happened again, however soon.
        if key.action in _ALTERNATING:
            earlier = list(before)
            overtaken = self._told_us.keys() & earlier[earlier.index(key) + 1 :]
            if any(other.action in _ALTERNATING for other in overtaken):
                return False
        return at_us < before[key] + TOLERANCE_US

    def handle_answer(self, answer: StatusAnswer, role: str, news: _News, asked_us: int) -> None:
        """Record the new events from the server's history, and the changes in its status."""
        if self._absence is None or self._absence.at_us < asked_us:  # or the answer is outdated
            first_event_us = min([asked_us, *map(_TIME, news.events)])
            self._handle_return(answer, role, first_event_us, asked_us)

        for event in news.events:
            self.add(event)
            self.ran_at(event.at_us)

        # A status that may be older than an event would undo it. The next poll brings a newer one.
        if news.until_us <= asked_us:
            self._set_state(answer.state, asked_us)
            self._set_role(role, answer.term, asked_us)

        before = self._answer
        if before is not None and answer.commit_index > before.commit_index:
            text = f"All entries up to index {answer.commit_index} are committed."
            self.commits.append(Event(asked_us, self._server, Name.COMMIT, text))

        self._answer = answer
        self._role = role
        self._answered_us = asked_us
        self._first_miss_us = None

    def _handle_return(
        self, answer: StatusAnswer, role: str, first_event_us: int, asked_us: int
    ) -> None:
        """Record an event if `answer` shows that the server has restarted, resumed or become
        reachable again.
        """
        before = self._answer
        started_us = asked_us - answer.uptime_s * 1_000_000
        if before is not None:
            earlier_start_us = self._answered_us - before.uptime_s * 1_000_000
        else:
            earlier_start_us = asked_us if self._absence is None else self._absence.at_us
        is_new = started_us > max(earlier_start_us + TOLERANCE_US, self._answered_us)

        if is_new and self._absence is None:
            self.note_absence(Name.UNREACHABLE, self._first_miss_us or asked_us)
        if self._absence is None:
            return

        if is_new or self.has_ended():
            restarted_us = min(started_us, first_event_us)
            self.note(Name.STARTED, max(restarted_us, self._absence.at_us))
        else:
            self._set_role(self._role or role, (before or answer).term, first_event_us)
            was_paused = self._absence.name == Name.PAUSED
            name = Name.RESUMED if was_paused else Name.REACHABLE
            self.note(name, asked_us, is_latest=self._has_returned_unseen(asked_us))

    def has_ended(self) -> bool:
        """Whether the server's process has ended, and no new one has answered."""
        return self._absence is not None and self._absence.name in ENDS_PROCESS

    def _set_state(self, state: ReplicaState, at_us: int) -> None:
        if state != self._state:
            text = state_message(state, self._server)
            self.add(Event(at_us, self._server, Name.STATE, text, state=state))
        self._state = state

    def _set_role(self, role: str | None, term: int, at_us: int) -> None:
        """Record the role and term in the server's status, if its events imply different ones.
        Events can be missing, because a server's history is short and may not arrive.
        """
        shown = LaneRole.JOINING
        if role is not None and role in _VOTING_ROLES:
            shown = LaneRole(role)
        observed = self._observed(shown, term, at_us)
        if self._role_at(at_us) != observed:
            self.add(observed)

    def _role_at(self, at_us: int) -> Event | None:
        lane = spans((event for event in self.events if event.at_us <= at_us), at_us)
        return self._observed(lane[-1].role, lane[-1].term, at_us) if lane else None

    def discard_until(self, at_us: int) -> None:
        """Replace the events up to `at_us` by one event with the server's role at that time."""
        later = [event for event in self.events if event.at_us > at_us]
        role_event = self._role_at(at_us)
        self.events = later if role_event is None else [role_event, *later]

        while self.commits and self.commits[0].at_us <= at_us:
            self.commits.popleft()

    def _observed(self, role: LaneRole, term: int, at_us: int) -> Event:
        return Event(at_us, self._server, OBSERVED, "", term, role=role)

    def add(self, event: Event) -> None:
        insort(self.events, event, key=_TIME)
