"""Client sessions: they ensure that each write is applied only once (dissertation, section 6.3).

All decisions depend only on the log, so all replicas keep and drop the same sessions and results.
"""

from collections import OrderedDict
from collections.abc import Iterable, Iterator

from raftudp.core.store.commands import Command, Outcome, Result
from raftudp.core.store.slices import CallResultsSlice, FrozenSession, SessionsSlice
from raftudp.core.store.work import PASSED_PER_KEY
from raftudp.limits import (
    CALL_RESULT_OVERHEAD_BYTES,
    CALL_RESULTS_BYTES_MAXIMUM,
    SESSION_OUTSTANDING_MAXIMUM,
    SESSION_RESULTS_MAXIMUM,
    SESSIONS_MAXIMUM,
)

_OUTCOMES = tuple(Outcome)
OUTCOME_BITS = 4
_OUTCOME_MASK = (1 << OUTCOME_BITS) - 1
assert all(outcome == position for position, outcome in enumerate(_OUTCOMES))
assert len(_OUTCOMES) <= _OUTCOME_MASK + 1


class StoredSession:
    """One client's session."""

    __slots__ = ("first_incomplete", "freeze", "opened_at", "results")

    def __init__(self, opened_at: int, freeze: int) -> None:
        self.opened_at = opened_at
        self.first_incomplete = 1
        """The lowest sequence number whose result the client may still need. The results below it
        were dropped.
        """
        self.results: dict[int, int] = {}
        """Results by sequence. All are less than SESSION_OUTSTANDING_MAXIMUM above
        `first_incomplete`.

        Each is one number: the revision, with the outcome in the lowest four bits. A million
        results as objects would slow down every full garbage collection.
        """
        self.freeze = freeze
        """The copy-on-write marker: the serial number of the latest freeze (`Sessions.freeze`) that
        has saved or read this session, or began before it existed. During a later freeze, the
        session is copied before it changes.
        """

    @classmethod
    def from_frozen(cls, frozen: FrozenSession, freeze: int) -> StoredSession:
        """Create a session from its copy in a snapshot."""
        session = cls(frozen.opened_at, freeze)
        session.first_incomplete = frozen.first_incomplete

        numbers = frozen.results
        triples = zip(numbers[::3], numbers[1::3], numbers[2::3], strict=True)
        for sequence, outcome, revision in triples:
            session.results[sequence] = revision << OUTCOME_BITS | outcome
        return session

    def sorted_results(self) -> Iterator[tuple[int, int, int]]:
        """Sequence, outcome and revision of all results, in order of sequence."""
        for sequence, packed in sorted(self.results.items()):
            yield sequence, packed & _OUTCOME_MASK, packed >> OUTCOME_BITS

    def frozen(self, client_id: bytes) -> FrozenSession:
        """Return an immutable copy of the session, for a snapshot."""
        results = tuple([number for each in self.sorted_results() for number in each])
        return FrozenSession(client_id, self.opened_at, self.first_incomplete, results)

    def copy(self) -> StoredSession:
        """Return an independent copy."""
        copied = StoredSession(self.opened_at, self.freeze)
        copied.first_incomplete = self.first_incomplete
        copied.results = self.results.copy()
        return copied


class Sessions:
    """All sessions, ordered by last use in the log."""

    def __init__(self) -> None:
        self.by_client: OrderedDict[bytes, StoredSession] = OrderedDict()
        """The sessions by client ID, least recently used first."""
        self.results_count = 0
        self.call_results: dict[int, bytes] = {}
        """What a user's own state machine answered, by the log index of the command. The first byte
        is the status.
        """
        self._call_results_bytes = 0
        self._freezes = 0
        self._frozen: FrozenSessions | None = None
        self.is_frozen = False

    def __len__(self) -> int:
        return len(self.by_client)

    def __iter__(self) -> Iterator[tuple[bytes, StoredSession]]:
        return iter(self.by_client.items())

    def copy(self, *, is_shallow: bool = False) -> Sessions:
        """Return a copy that is not frozen. A shallow one shares each session until `unshare`."""
        copied = Sessions()
        copied.by_client = self.by_client.copy()
        if not is_shallow:
            for client_id in self.by_client:
                copied.unshare(client_id)

        copied.results_count = self.results_count
        copied.call_results = self.call_results.copy()
        copied._call_results_bytes = self._call_results_bytes
        copied._freezes = self._freezes
        return copied

    def unshare(self, client_id: bytes) -> int:
        """Replace a session by a copy of it. Returns the units of work used."""
        session = self.by_client.get(client_id)
        if session is None:
            return 0
        self.by_client[client_id] = session.copy()
        return 1 + len(session.results) // PASSED_PER_KEY

    def open(self, client_id: bytes, index: int) -> Result:
        """Open a session at `index`. A repeated request returns the session opened by the first
        one.
        """
        session = self.by_client.get(client_id)
        if session is None:
            session = self.by_client[client_id] = StoredSession(index, self._freezes)
            if len(self.by_client) > SESSIONS_MAXIMUM:
                self._expire_oldest()
        else:
            self.by_client.move_to_end(client_id)
        return Result(Outcome.DONE, session.opened_at)

    def admit(self, command: Command, index: int) -> StoredSession | Result:
        """Check whether a command must be applied now.

        Returns its session if so: apply the command, then call `record`. Otherwise returns the
        result to answer with.
        """
        client_id, opened_at, sequence, first_incomplete, _ = command
        session = self.by_client.get(client_id)
        if session is None or session.opened_at != opened_at:
            return Result(Outcome.SESSION_EXPIRED, index)

        if self._frozen is not None:
            self._frozen.save_before_change(client_id, session)
        self.by_client.move_to_end(client_id)
        if first_incomplete > session.first_incomplete:
            self._drop_results_below(session, first_incomplete)

        ahead = sequence - session.first_incomplete
        if ahead < 0:
            return Result(Outcome.SEQUENCE_FORGOTTEN, index)
        if ahead >= SESSION_OUTSTANDING_MAXIMUM:
            return Result(Outcome.TOO_MANY_OUTSTANDING, index)
        if sequence in session.results:
            return _unpacked(session.results[sequence])
        return session

    def record(
        self, session: StoredSession, sequence: int, outcome: Outcome, revision: int
    ) -> None:
        """Store the result of a command for which `admit` returned a session."""
        session.results[sequence] = revision << OUTCOME_BITS | outcome
        self.results_count += 1
        while (
            self.results_count > SESSION_RESULTS_MAXIMUM
            or self._call_results_bytes > CALL_RESULTS_BYTES_MAXIMUM
        ):
            self._expire_oldest()

    def keep_call_result(self, revision: int, result: bytes) -> None:
        """Store the answer to a Call, before `record`."""
        self.call_results[revision] = result
        self._call_results_bytes += len(result) + CALL_RESULT_OVERHEAD_BYTES

    def load_call_results(self, loaded: CallResultsSlice) -> None:
        """Add the results of `Call` commands from a slice of a snapshot."""
        for revision, result in zip(loaded.revisions, loaded.results, strict=True):
            self.keep_call_result(revision, result)

    def _drop_call_result(self, revision: int) -> None:
        result = self.call_results.pop(revision, None)
        if result is not None:
            self._call_results_bytes -= len(result) + CALL_RESULT_OVERHEAD_BYTES

    def result_of(self, client_id: bytes, opened_at: int, sequence: int) -> Result | None:
        """Return the stored result of a command, or None if it was not applied or its result was
        dropped.
        """
        session = self.by_client.get(client_id)
        if session is None or sequence not in session.results or session.opened_at != opened_at:
            return None
        return _unpacked(session.results[sequence])

    def freeze(self) -> FrozenSessions:
        """Freeze the current sessions, so that they can be read while writes continue.

        Call `release` when done.
        """
        assert self._frozen is None, "only one freeze at a time"
        self._freezes += 1
        self._frozen = FrozenSessions(self.by_client, self._freezes)
        self.is_frozen = True
        return self._frozen

    def release(self) -> None:
        """End the freeze."""
        self._frozen = None
        self.is_frozen = False

    def load(self, loaded: SessionsSlice) -> None:
        """Append loaded sessions. They must have been used later than all existing ones."""
        for frozen in loaded.sessions:
            session = StoredSession.from_frozen(frozen, self._freezes)
            self.by_client[frozen.client_id] = session
            self.results_count += len(session.results)

    def free_some(self) -> int:
        """Free one session of a state that is being discarded. Returns the units of work used, or 0
        if no session is left.
        """
        if not self.by_client:
            return 0
        _, session = self.by_client.popitem()
        return 1 + len(session.results) // PASSED_PER_KEY

    def _drop_results_below(self, session: StoredSession, first_incomplete: int) -> None:
        """Drop the results below `first_incomplete`, because the client has them."""
        results = session.results
        dropped: Iterable[int]
        if first_incomplete - session.first_incomplete <= len(results):
            dropped = range(session.first_incomplete, first_incomplete)
        else:  # a large jump must cost no extra work
            dropped = [sequence for sequence in results if sequence < first_incomplete]

        for sequence in dropped:
            packed = results.pop(sequence, None)
            if packed is not None:
                self.results_count -= 1
                if self.call_results:
                    self._drop_call_result(packed >> OUTCOME_BITS)
        session.first_incomplete = first_incomplete

    def _expire_oldest(self) -> None:
        client_id, session = self.by_client.popitem(last=False)
        if self._frozen is not None:
            self._frozen.save_before_change(client_id, session)
        self.results_count -= len(session.results)
        if self.call_results:
            for packed in session.results.values():
                self._drop_call_result(packed >> OUTCOME_BITS)


class FrozenSessions:
    """The sessions as they were at the freeze, read once in order of last use (copy on write).

    The freeze copies no results. If a session is about to change before it was read, a copy is
    saved first.
    """

    def __init__(self, live: OrderedDict[bytes, StoredSession], freeze: int) -> None:
        self._live = live
        self._freeze = freeze
        self._order = list(live)
        self._read = 0
        """How many sessions of `_order` have been read."""
        self._saved: dict[bytes, StoredSession] = {}

    @property
    def saved_count(self) -> int:
        """How many copies of sessions are saved now."""
        return len(self._saved)

    def save_before_change(self, client_id: bytes, session: StoredSession) -> None:
        """Save a copy of the session. Call this before it changes, or when it expires."""
        if session.freeze != self._freeze:
            self._saved[client_id] = session.copy()
            session.freeze = self._freeze

    def read(self, results_maximum: int) -> SessionsSlice | None:
        """Return the next sessions, or None after the last one.

        Stops once sessions and results together reach `results_maximum`. The last session may
        exceed it.
        """
        sessions: list[FrozenSession] = []
        count = 0
        while self._read < len(self._order) and count < results_maximum:
            client_id = self._order[self._read]
            self._read += 1

            session = self._saved.pop(client_id, None)
            if session is None:
                session = self._live[client_id]
                session.freeze = self._freeze

            sessions.append(session.frozen(client_id))
            count += 1 + len(session.results)

        return SessionsSlice(tuple(sessions)) if sessions else None


def _unpacked(packed: int) -> Result:
    return Result(_OUTCOMES[packed & _OUTCOME_MASK], packed >> OUTCOME_BITS)
