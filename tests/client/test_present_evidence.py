"""An error names its cause by what is true now."""

import pytest

from raftudp.client.locks import lock_attempt
from raftudp.client.locks.new_lock import new_lock
from raftudp.client.requests import Get
from raftudp.client.results import Swapped
from raftudp.client.session.roster import AnswerSource, Roster
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.errors import LockHeld, NoAnswer
from raftudp.formats.wire.client_messages import LeaderHint, RefusalReason
from tests.client.lock_attempts import attempt_at
from tests.client.world import CLUSTER, SECOND, SessionWorld


def refuse(roster: Roster, name: str, reason: RefusalReason, leader: str, now_us: int) -> None:
    server = roster.servers[name]
    roster.admit(AnswerSource(name, ServerId(name, bytes(16)), b"", CLUSTER), server, now_us)
    roster.note_refusal(server, reason, LeaderHint(leader, leader))


def test_a_refused_watch_shows_who_leads_now() -> None:
    roster = Roster(("a", "b", "c"))
    refuse(roster, "a", RefusalReason.NOT_LEADER, "b", 1)
    refuse(roster, "a", RefusalReason.NOT_READY, "", 2)
    assert "only 1 of 3" in str(roster.explain(0))
    refuse(roster, "a", RefusalReason.NOT_READY, "c", 3)
    assert "c leads" in str(roster.explain(0))


def test_a_server_that_died_during_the_request_is_silent() -> None:
    """One lost datagram does not show that."""
    roster = Roster(("a", "b", "c"), clock_us=lambda: 5 * SECOND)
    refuse(roster, "a", RefusalReason.NOT_LEADER, "b", 1)
    refuse(roster, "c", RefusalReason.NOT_LEADER, "", 5 * SECOND)
    for text in ("b leads", "start a and b"):
        roster.went_unanswered(roster.servers["a"])
        assert text in str(roster.explain(0))


def test_a_session_notices_that_answers_have_become_old() -> None:
    world = SessionWorld()
    world.ask(Get(b"a"))
    world.change("ss-0", "ss-1", "ss-2", is_up=False)
    world.ask(Get(b"a"), 5 * SECOND)
    assert "no server answered" in str(world.session.roster.explain(0))


@pytest.mark.parametrize(
    ("answered_s", "text"), [(1, "held 11 s ago.*no quorum"), (11, "another client held .* 12 s$")]
)
def test_a_waiter_says_how_old_its_knowledge_is(
    monkeypatch: pytest.MonkeyPatch, answered_s: int, text: str
) -> None:
    now_s = 0
    monkeypatch.setattr(lock_attempt, "boot_us", lambda: now_s * SECOND)
    attempt = attempt_at(new_lock("nightly", 10, None), 12)
    now_s = answered_s
    attempt.take(Swapped(False, 10, ""))
    now_s = 12
    with pytest.raises(LockHeld, match=text):
        attempt.take(NoAnswer("no quorum", "no-leader"))
