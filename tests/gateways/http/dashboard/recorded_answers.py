"""Answers of servers, for the tests of the recorder and of the page that draws its events."""

from raftudp.core.consensus.vocabulary import NO_MEMBERSHIP, Cluster, Member, Membership
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.reports import ServerReport
from raftudp.formats.wire.admin_messages import HistoryAnswer, PastEvent
from raftudp.formats.wire.client_messages import LeaderHint, StatusAnswer
from raftudp.gateways.http.dashboard.recorder import Recorder

SECOND = 1_000_000
CLUSTER = Cluster(bytes(16), 1, bytes(16))
MEMBERS = Membership(tuple(Member(name, f"{name}:1", bytes(16)) for name in "abc"))
FOLLOWER = StatusAnswer(
    *(0, "a", bytes(16), "follower", "ready", "disk", 2, LeaderHint("b", "b:1")),
    *(5, 5, 5, 2, None, 0, "0.3.0", NO_MEMBERSHIP, False, True, ()),
)


def late_election(*, has_history: bool = True) -> Recorder:
    """The server a is elected just after it has answered that it has no leader. Its history comes
    0.4 s late, so its election seems to precede that answer.
    """
    recorder = Recorder()

    def poll(at_ms: int, past: tuple[PastEvent, ...] | None, *answers: StatusAnswer) -> None:
        reports = [ServerReport(f"{one.name}:1", one.name, one, None) for one in answers]
        reports += [ServerReport("b:1", "b", None, "no answer")] * (len(answers) == 1)
        histories = {} if past is None else {"a:1": HistoryAnswer(0, 5, 6, (), past)}
        at_us = at_ms * 1_000
        recorder.observe(Evidence(reports, histories=histories), at_us, at_us, at_us + 400_000)

    def election(ago_us: int) -> tuple[PastEvent, ...]:
        return (
            PastEvent(ago_us + 20_000, "PreCampaign", 2, "", ""),
            PastEvent(ago_us + 10_000, "Timeout", 3, "", ""),
            PastEvent(ago_us, "BecomeLeader", 3, "", ""),
        )

    a = FOLLOWER._replace(uptime_s=10)
    poll(10_000, (), a, a._replace(name="b", role="leader"))
    recorder.note("b", "killed", 10_100_000)
    asking = a._replace(role="candidate", state="no-quorum", uptime_s=11)
    poll(11_000, election(300_000) if has_history else None, asking)
    poll(12_000, election(1_300_000), a._replace(role="leader", term=3, uptime_s=12))
    return recorder
