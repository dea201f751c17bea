"""Repeated answers become one history."""

import pytest

from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.reports import ServerReport
from raftudp.formats.wire.admin_messages import HistoryAnswer, PastEvent
from raftudp.formats.wire.client_messages import Follower
from raftudp.gateways.http.dashboard import recorder as module
from raftudp.gateways.http.dashboard.recorder import Recorder
from raftudp.timeline.lanes import spans
from raftudp.timeline.story import story
from tests.gateways.http.dashboard.recorded_answers import (
    CLUSTER,
    FOLLOWER,
    MEMBERS,
    SECOND,
    late_election,
)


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
        ([11, 12, 19], 20, ["a stopped answering", "a answers again after 10 s"]),
        ([11, 12], 20, ["a stopped answering", "a answers again after up to 10 s"]),
        ([11, 12], 2, ["a stopped answering", "a started again after 8 s"]),
        ([], 2, ["a stopped answering at this time or later", "a started again after up to 8 s"]),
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


def test_misses_count_only_in_a_row() -> None:
    recorder = Recorder()
    for second in (10, 12, 14):
        answer(recorder, second)
        silence(recorder, second + 1)

    assert roles(recorder) == ["follower"]


def test_an_answer_from_before_a_kill() -> None:
    """It is recorded after the kill, and does not mean that the server runs again."""
    recorder = Recorder()
    recorder.note("a", "killed", 10 * SECOND + 1)
    answer(recorder, 10)
    silence(recorder, 11, 12)
    assert sentences(recorder) == ["a was killed"]
    assert roles(recorder) == ["follower", "down"]


@pytest.mark.parametrize("processes", [None, LocalProcesses(["a"], has_disks=True)])
def test_a_server_that_dies_under_a_writer_is_down(processes: LocalProcesses | None) -> None:
    """Its last commit and its end have the same time. Only `raftudp up` knows the processes."""
    recorder = Recorder()
    answer(recorder, 9, commit_index=5)
    answer(recorder, 10, commit_index=6)

    evidence = Evidence([ServerReport("a:1", "a", None, "no answer")], processes=processes)
    for second in (11, 12):
        recorder.observe(evidence, *[second * SECOND] * 3)

    assert roles(recorder) == ["follower", "down"]


@pytest.mark.parametrize("action", ["Follow", "Fill"])
def test_a_server_that_dies_after_an_event_is_down(action: str) -> None:
    """The event happens between its last status and its last history."""
    recorder = Recorder()
    answer(recorder, 9)
    report = ServerReport("a:1", "a", FOLLOWER._replace(uptime_s=10), None)
    history = HistoryAnswer(0, 5, 6, (), (PastEvent(100_000, action, 2, "b", ""),))
    evidence = Evidence([report], histories={"a:1": history})
    recorder.observe(evidence, 10 * SECOND, 10_600_000, 10_600_000)

    silence(recorder, 11, 12)

    assert roles(recorder) == ["follower", "down"]


@pytest.mark.parametrize(
    ("processes", "failure"),
    [(None, "stopped answering"), (LocalProcesses(["b"], has_disks=True), "was stopped")],
)
@pytest.mark.parametrize(
    ("interval_us", "duration", "when"),
    [(2 * SECOND, "up to 1.9 s", " at this time or later"), (SECOND // 2, "0.4 s", "")],
)
def test_an_outage_between_rare_polls_has_only_a_bound(
    processes: LocalProcesses | None, failure: str, interval_us: int, duration: str, when: str
) -> None:
    """The leader b ends after one poll, and a is elected 0.1 s before the next one."""
    recorder = Recorder()
    old = ServerReport("b:1", "b", FOLLOWER._replace(name="b", role="leader", uptime_s=10), None)
    for second in (9, 10):
        recorder.observe(Evidence([old]), *[second * SECOND] * 3)

    new = ServerReport("a:1", "a", FOLLOWER._replace(role="leader", term=3), None)
    election = ((120_000, "PreCampaign", 2), (110_000, "Timeout", 3), (100_000, "BecomeLeader", 3))
    past = tuple(PastEvent(*event, "", "") for event in election)
    evidence = Evidence(
        [old._replace(answer=None), new],
        histories={"a:1": HistoryAnswer(0, 5, 6, (), past)},
        processes=processes,
    )
    for number in (1, 2):
        recorder.observe(evidence, *[10 * SECOND + number * interval_us] * 3)

    assert sentences(recorder)[1:3] == [
        f"b {failure}{when}",
        f"No leader for {duration}: b {failure}",
    ]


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


def pre_votes_s(recorder: Recorder) -> list[float]:
    return [event.at_us / SECOND for event in recorder.events() if event.name == "pre_campaign"]


def test_repeated_pre_votes_are_recorded_once() -> None:
    """The last repetition arrives together with its end."""
    recorder = Recorder()
    answer(recorder, 10, (1, "Follow"), (9.5, "PreCampaign"))
    answer(recorder, 20, (1, "Follow"), (19.5, "PreCampaign"))
    answer(recorder, 30, (28.5, "PreCampaign"), (29, "Follow"))
    answer(recorder, 31, (28.5, "PreCampaign"), (29, "Follow"))
    assert pre_votes_s(recorder) == [9.5]


@pytest.mark.parametrize("second", [12, 40])
def test_a_pre_vote_after_a_leader_was_heard_is_new(second: int) -> None:
    """The server was cut off and healed. Then its leader fails, in the same term."""
    recorder = Recorder()
    answer(recorder, 10, (1, "Follow"), (9.5, "PreCampaign"))
    answer(recorder, 11, (10.25, "PreCampaign"), (10.5, "Follow"))
    answer(recorder, second, (10.5, "Follow"), (second - 0.5, "PreCampaign"))
    answer(recorder, second + 5, (10.5, "Follow"), (second + 4.5, "PreCampaign"))
    assert pre_votes_s(recorder) == [9.5, second - 0.5]


def test_two_short_cuts_in_a_row_are_both_recorded() -> None:
    recorder = Recorder()
    answer(recorder, 10, (9.25, "PreCampaign"), (9.75, "Follow"))
    answer(recorder, 11, (9.75, "Follow"), (10.5, "PreCampaign"))
    answer(recorder, 12, (10.5, "PreCampaign"), (11.25, "Follow"))
    names = [event.name for event in recorder.events() if event.other]
    assert names == ["pre_campaign", "follow"] * 2


def poll_leader(
    recorder: Recorder, second: int, heard_s: float | None, *, answers: bool = True
) -> None:
    """The leader b last heard a in the second `heard_s`. `answers`: whether a answers the poll."""
    last_heard_us = None if heard_s is None else int((second - heard_s) * SECOND)
    follower = Follower("a", 5, 0, None, last_heard_us)
    own = FOLLOWER._replace(uptime_s=second, cluster=CLUSTER, membership=MEMBERS)
    leader = own._replace(name="b", role="leader", followers=(follower,))
    reports = [
        ServerReport("a:1", "a", own if answers else None, None),
        ServerReport("b:1", "b", leader, None),
        ServerReport("c:1", "c", own._replace(name="c"), None),
    ]
    recorder.observe(Evidence(reports), *[second * SECOND] * 3)


@pytest.mark.parametrize("heard_s", [10, None])
def test_a_follower_that_is_cut_off_has_a_sentence(heard_s: int | None) -> None:
    """It still answers the gateway, and no button has caused its fault."""
    recorder = Recorder()
    poll_leader(recorder, 9, 9)
    for second in range(10, 18):
        poll_leader(recorder, second, heard_s)
    poll_leader(recorder, 18, 18)
    poll_leader(recorder, 19, 19)
    assert sentences(recorder) == [
        "b leads term 2",
        "a stopped answering the leader",
        "a answers the leader again after 8 s",
    ]


def test_a_cut_that_ends_between_rare_polls_has_only_a_bound() -> None:
    recorder = Recorder()
    for second, heard_s in ((10, 10), (14, 10), (16, 16)):
        poll_leader(recorder, second, heard_s)

    assert sentences(recorder)[-1] == "a answers the leader again after up to 6 s"


def test_a_late_follower_has_no_sentence() -> None:
    recorder = Recorder()
    for second, heard_s in ((10, None), (11, None), (12, 11.5), (13, 11.5), (14, 14)):
        poll_leader(recorder, second, heard_s)
    assert sentences(recorder) == ["b leads term 2"]


def test_a_silence_with_a_known_cause_is_told_once() -> None:
    recorder = Recorder()
    poll_leader(recorder, 10, 10)
    recorder.note("a", "cut_off", 10 * SECOND + 1)
    poll_leader(recorder, 15, 10)
    recorder.note("a", "healed", 16 * SECOND)
    poll_leader(recorder, 17, 17)
    for second in (18, 19, 20):
        poll_leader(recorder, second, 17, answers=False)
    poll_leader(recorder, 21, 17)
    poll_leader(recorder, 22, 22)
    assert sentences(recorder)[1:] == [
        "a was cut off",
        "a is connected again after 6 s",
        "a stopped answering",
        "a answers again after 4 s",
    ]
