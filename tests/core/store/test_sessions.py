"""Sessions apply each write once, use limited memory, and report when a result was dropped."""

import pytest

from raftudp.core.store import sessions as sessions_module
from raftudp.core.store.commands import Command, Delete, Outcome, Result
from raftudp.core.store.sessions import FrozenSessions, Sessions, StoredSession
from raftudp.limits import SESSION_OUTSTANDING_MAXIMUM, SESSIONS_MAXIMUM


def client(number: int) -> bytes:
    return number.to_bytes(16)


def command(number: int, opened_at: int, sequence: int = 1, first_incomplete: int = 1) -> Command:
    return Command(client(number), opened_at, sequence, first_incomplete, Delete(b""))


def apply(sessions: Sessions, asked: Command, index: int) -> Result:
    """Do what the state machine does, with an operation that always succeeds."""
    admitted = sessions.admit(asked, index)
    if isinstance(admitted, Result):
        return admitted
    sessions.record(admitted, asked.sequence, Outcome.DONE, index)
    return Result(Outcome.DONE, index)


def test_a_session_is_opened_once():
    """A repeated OpenSession returns the index of the first one."""
    sessions = Sessions()
    assert sessions.open(client(1), 5) == Result(Outcome.DONE, 5)
    assert sessions.open(client(1), 9) == Result(Outcome.DONE, 5)
    assert len(sessions) == 1


def test_an_unknown_session_is_expired():
    """A command without a session, or with the wrong `opened_at`, is not applied."""
    sessions = Sessions()
    assert sessions.admit(command(1, 5), 6) == Result(Outcome.SESSION_EXPIRED, 6)
    sessions.open(client(1), 7)
    assert sessions.admit(command(1, 5), 8) == Result(Outcome.SESSION_EXPIRED, 8)
    assert sessions.result_of(client(1), 5, 1) is None


def test_the_oldest_session_expires_one_past_the_bound():
    """SESSIONS_MAXIMUM sessions are kept. One more removes the least recently used session."""
    sessions = Sessions()
    for number in range(SESSIONS_MAXIMUM):
        sessions.open(client(number), number + 1)
    assert len(sessions) == SESSIONS_MAXIMUM
    assert apply(sessions, command(0, 1), 20_000).outcome == Outcome.DONE
    sessions.open(client(SESSIONS_MAXIMUM), 20_001)
    assert len(sessions) == SESSIONS_MAXIMUM
    assert apply(sessions, command(1, 2), 20_002).outcome == Outcome.SESSION_EXPIRED
    assert apply(sessions, command(0, 1, 2), 20_003).outcome == Outcome.DONE
    assert apply(sessions, command(2, 3), 20_004).outcome == Outcome.DONE


def test_repeating_an_open_counts_as_use():
    """Repeating an OpenSession counts as use, so the session is no longer the oldest."""
    sessions = Sessions()
    for number in range(SESSIONS_MAXIMUM):
        sessions.open(client(number), number + 1)
    sessions.open(client(0), 20_000)
    sessions.open(client(SESSIONS_MAXIMUM), 20_001)
    assert isinstance(sessions.admit(command(0, 1), 20_002), StoredSession)
    assert sessions.admit(command(1, 2), 20_003) == Result(Outcome.SESSION_EXPIRED, 20_003)


def test_the_outstanding_window_at_its_end_and_one_past_it():
    """Sequences within the window are applied in any order. The first one beyond it is refused."""
    sessions = Sessions()
    sessions.open(client(1), 1)
    last = SESSION_OUTSTANDING_MAXIMUM
    assert apply(sessions, command(1, 1, last), 2) == Result(Outcome.DONE, 2)
    refused = Result(Outcome.TOO_MANY_OUTSTANDING, 3)
    assert apply(sessions, command(1, 1, last + 1), 3) == refused
    assert apply(sessions, command(1, 1, last + 1, first_incomplete=2), 4).outcome == Outcome.DONE
    assert apply(sessions, command(1, 1, last, first_incomplete=2), 5) == Result(Outcome.DONE, 2)


def test_results_are_dropped_below_first_incomplete():
    """Results that the client has are dropped. Late duplicates are reported, not applied."""
    sessions = Sessions()
    sessions.open(client(1), 1)
    for sequence in (1, 2, 3):
        apply(sessions, command(1, 1, sequence), 1 + sequence)
    apply(sessions, command(1, 1, 4, first_incomplete=3), 5)
    forgotten = Result(Outcome.SEQUENCE_FORGOTTEN, 6)
    assert apply(sessions, command(1, 1, 2), 6) == forgotten
    assert sessions.result_of(client(1), 1, 2) is None
    assert sessions.result_of(client(1), 1, 3) == Result(Outcome.DONE, 4)
    ((_, session),) = sessions
    assert sorted(session.results) == [3, 4]


def test_first_incomplete_never_moves_back():
    """A late duplicate with a lower `first_incomplete` changes nothing."""
    sessions = Sessions()
    sessions.open(client(1), 1)
    apply(sessions, command(1, 1, 5, first_incomplete=5), 2)
    assert apply(sessions, command(1, 1, 4, first_incomplete=1), 3).outcome == (
        Outcome.SEQUENCE_FORGOTTEN
    )


def test_a_large_jump_of_first_incomplete_is_cheap():
    """A large jump of `first_incomplete` only looks at the results that exist."""
    sessions = Sessions()
    sessions.open(client(1), 1)
    apply(sessions, command(1, 1, 1), 2)
    far = 2**62
    assert apply(sessions, command(1, 1, far, first_incomplete=far), 3) == Result(Outcome.DONE, 3)
    ((_, session),) = sessions
    assert list(session.results) == [far]


def test_results_are_bounded_over_all_sessions(monkeypatch: pytest.MonkeyPatch):
    """One result above the limit expires the least recently used session. Dropped results don't
    count.
    """
    monkeypatch.setattr(sessions_module, "SESSION_RESULTS_MAXIMUM", 4)
    sessions = two_sessions()
    assert len(sessions) == 2
    apply(sessions, command(2, 2, 3, first_incomplete=2), 13)
    assert len(sessions) == 2
    apply(sessions, command(2, 2, 4), 14)
    assert [client_id for client_id, _ in sessions] == [client(2)]
    assert sessions.result_of(client(2), 2, 4) == Result(Outcome.DONE, 14)


def loaded_from(frozen: FrozenSessions) -> Sessions:
    copy = Sessions()
    while (taken := frozen.read(3)) is not None:
        copy.load(taken)
    return copy


def listed(sessions: Sessions) -> list[tuple[bytes, int, int, list[tuple[int, int, int]]]]:
    return [
        (client_id, session.opened_at, session.first_incomplete, list(session.sorted_results()))
        for client_id, session in sessions
    ]


def two_sessions() -> Sessions:
    sessions = Sessions()
    for number in (1, 2):
        sessions.open(client(number), number)
        for sequence in (1, 2):
            apply(sessions, command(number, number, sequence), 10 + sequence)
    return sessions


def test_frozen_sessions_stay_as_they_were(monkeypatch: pytest.MonkeyPatch):
    """Later use, expiry and reopening do not change the frozen sessions."""
    monkeypatch.setattr(sessions_module, "SESSIONS_MAXIMUM", 2)
    sessions = two_sessions()
    before = listed(sessions)
    frozen = sessions.freeze()
    apply(sessions, command(2, 2, 3, first_incomplete=3), 20)
    sessions.open(client(3), 21)
    assert client(1) not in dict(sessions)
    sessions.open(client(1), 22)
    apply(sessions, command(1, 22), 23)
    assert listed(loaded_from(frozen)) == before
    assert frozen.saved_count == 0


def test_order_of_use_is_frozen_too():
    """Using a session after the freeze changes the current order, not the frozen one."""
    sessions = two_sessions()
    frozen = sessions.freeze()
    sessions.open(client(1), 20)
    assert [client_id for client_id, _ in sessions] == [client(2), client(1)]
    assert [client_id for client_id, _ in loaded_from(frozen)] == [client(1), client(2)]


def test_loaded_results_count_towards_the_bound(monkeypatch: pytest.MonkeyPatch):
    """After loading, a replica expires the same session at the same result as the source."""
    monkeypatch.setattr(sessions_module, "SESSION_RESULTS_MAXIMUM", 4)
    sessions = two_sessions()
    copy = loaded_from(sessions.freeze())
    for each in (sessions, copy):
        apply(each, command(2, 2, 3), 20)
    assert listed(copy) == listed(sessions)
    assert len(copy) == 1
