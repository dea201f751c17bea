"""Repeated answers become one history."""

import pytest

from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.reports import ServerReport
from raftudp.formats.wire.admin_messages import HistoryAnswer, PastEvent
from raftudp.gateways.http.dashboard import recorder as module
from raftudp.gateways.http.dashboard.recorder import Recorder
from raftudp.timeline.lanes import spans
from raftudp.timeline.story import story
from tests.gateways.http.dashboard.recorded_answers import FOLLOWER, SECOND, late_election


def answer(recorder: Recorder, second: int, *past: tuple[float, str], **status: object) -> None:
    """The server has run since second 0, unless `status` has another uptime."""
    report = ServerReport("a:1", "a", FOLLOWER._replace(**{"uptime_s": second, **status}), None)
    events = tuple(PastEvent(int((second - at) * SECOND), what, 2, "b", "") for at, what in past)
    histories = {"a:1": HistoryAnswer(0, 5, 6, (), events)} if past else {}
    recorder.observe(Evidence([report], histories=histories), *[second * SECOND] * 3)


def silence(recorder: Recorder, *seconds: int) -> None:
    for second in seconds:
        evidence = Evidence([ServerReport("a:1", "a", None, "no answer")])
        recorder.observe(evidence, *[second * SECOND] * 3)


def sentences(recorder: Recorder) -> list[str]:
    return [sentence.text for sentence in story(recorder.events(), 999 * SECOND).sentences]


def roles(recorder: Recorder) -> list[str]:
    return [span.role for span in spans(recorder.events(), 999 * SECOND)]


def test_an_event_is_recorded_once() -> None:
    """Its time differs a little in each answer. A repetition counts, an unknown action does not."""
    recorder = Recorder()
    answer(recorder, 10, (3, "Fill"))
    answer(recorder, 11, (3.1, "Fill"), (4, "OfALaterVersion"))
    answer(recorder, 30, (3, "Fill"), (25, "Fill"))
    answer(recorder, 31, (3, "Fill"), (25, "Fill"))
    assert sentences(recorder) == ["b has the data again, and can vote"] * 2


@pytest.mark.parametrize(
    ("silent", "uptime_s", "expected"),
    [
        ([11], 20, []),
        ([11, 12], 20, ["a stopped answering", "a answers again after 10 s"]),
        ([11, 12], 2, ["a stopped answering", "a started again after 8 s"]),
        ([], 2, ["a stopped answering", "a started again after 8 s"]),
    ],
)
def test_silence_and_restarts(silent: list[int], uptime_s: int, expected: list[str]) -> None:
    """One lost answer is ignored. The uptime tells a restart from a silence."""
    recorder = Recorder()
    answer(recorder, 10)
    silence(recorder, *silent)
    answer(recorder, 20, uptime_s=uptime_s)
    assert sentences(recorder) == expected
    assert roles(recorder)[-1] == "follower"


def test_an_answer_from_before_a_kill() -> None:
    """It is recorded after the kill, and does not mean that the server runs again."""
    recorder = Recorder()
    recorder.note("a", "killed", 10 * SECOND + 1)
    answer(recorder, 10)
    silence(recorder, 11, 12)
    assert sentences(recorder) == ["a was killed"]
    assert roles(recorder) == ["follower", "down"]


def test_a_version_without_history() -> None:
    """Its status is enough for the lane and the leader."""
    recorder = Recorder()
    answer(recorder, 10)
    answer(recorder, 11, role="leader", term=3)
    assert roles(recorder) == ["follower", "leader"]
    assert sentences(recorder) == ["a leads term 3"]


def test_memory_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """Old events are discarded, and the lane keeps its role."""
    monkeypatch.setattr(module, "PAGE_EVENTS_MAXIMUM", 20)
    monkeypatch.setattr(module, "PAGE_COMMITS_MAXIMUM", 5)
    recorder = Recorder()
    for second in range(10, 900, 10):
        answer(recorder, second, (second, "Fill"), role="leader", commit_index=second)
    assert len(recorder.events()) <= 25
    assert roles(recorder) == ["leader"]


def test_a_silence_from_before_a_resume() -> None:
    """The pause explains it, so it is no second failure."""
    recorder = Recorder()
    answer(recorder, 10)
    recorder.note("a", "paused", 11 * SECOND)
    silence(recorder, 12, 13)
    recorder.note("a", "resumed", 15 * SECOND)
    silence(recorder, 14)
    answer(recorder, 16)
    assert sentences(recorder) == ["a was paused", "a resumed after 4 s"]


@pytest.mark.parametrize(
    ("term", "past", "role"),
    [
        (2, [(9, "PreCampaign")], "pre-candidate"),
        (2, [(8, "Timeout"), (9, "PreCampaign")], "pre-candidate"),
        (2, [(8, "PreCampaign"), (9, "Timeout")], "candidate"),
        (3, [(9, "Timeout")], "pre-candidate"),
    ],
)
def test_a_pre_vote_has_its_own_role(term: int, past: list[tuple[float, str]], role: str) -> None:
    """The status says `candidate` for both."""
    recorder = Recorder()
    answer(recorder, 10, *past, role="candidate", term=term)
    assert roles(recorder)[-1] == role


@pytest.mark.parametrize("then", ["stopped", "silent", "restarted"])
def test_a_handover_between_two_rounds_is_no_outage(then: str) -> None:
    """Only the successor can still tell of it."""
    recorder = Recorder()
    old = ServerReport("b:1", "b", FOLLOWER._replace(name="b", role="leader", uptime_s=10), None)
    recorder.observe(Evidence([old]), *[10 * SECOND] * 3)
    new = ServerReport("a:1", "a", FOLLOWER._replace(role="leader", term=3), None)
    old = old._replace(answer=FOLLOWER._replace(name="b") if then == "restarted" else None)
    past = PastEvent(400_000, "Timeout", 3, "b", ""), PastEvent(360_000, "BecomeLeader", 3, "", "")
    evidence = Evidence(
        [old, new],
        histories={"a:1": HistoryAnswer(0, 5, 6, (), past)},
        processes=LocalProcesses(["b"], False) if then == "stopped" else None,
    )
    for _ in range(2):
        recorder.observe(evidence, *[12 * SECOND] * 3)
    assert "b handed over to a, the leader of term 3" in sentences(recorder)
    outages = story(recorder.events(), 999 * SECOND).outages
    assert [(one.server, one.from_us) for one in outages] == [("b", 11_600_000)]


@pytest.mark.parametrize("has_history", [True, False])
def test_a_status_does_not_undo_a_later_election(has_history: bool) -> None:
    """The history with the election comes in the same poll, or in the next one."""
    events = late_election(has_history=has_history).events()
    lane = [span.role for span in spans(events, 20 * SECOND) if span.server == "a"]
    assert lane == ["follower", "pre-candidate", "candidate", "leader"]
    assert [one.server for one in story(events, 20 * SECOND).outages].count(None) == 1
