"""A replica's advice depends on how long a state has lasted."""

from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.failed_request import LEADER_MISSED_US
from raftudp.diagnosis.own_state import OwnStateJudge
from raftudp.diagnosis.places import NOWHERE
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.marker_file.marker_watch import MarkerWatch
from tests.server.runtime.server_statuses import LEADER as ALONE
from tests.shell.clusters import ADDRESSES

SITE = Site(list(ADDRESSES.items()), NOWHERE)


@pytest.mark.parametrize("state", ["unformed", "returning", "no-quorum"])
def test_nobody_is_missing_at_first(state: str) -> None:
    """The others had no time to answer. Each election gets that time again."""
    now_us = 0
    judge = OwnStateJudge(SITE, MarkerWatch(None, int), lambda: now_us, list)
    now_us = LEADER_MISSED_US - 1
    assert judge(state, ALONE).cause == "election"
    now_us += 1
    assert judge(state, ALONE).line.endswith(": start ss-1 and ss-2")
    assert judge("ready", ALONE).line == ""
    assert "an election takes about a second" in judge("no-quorum", ALONE).line


def test_a_marker_that_was_not_read_yet_may_record_a_cluster() -> None:
    """On Kubernetes it is read from the API server while the replica starts."""
    reads = []
    watch = MarkerWatch(SimpleNamespace(read=lambda: None), int, reads.append)
    watch.check(Telemetry("ss-0"), None)
    judge = OwnStateJudge(SITE, watch, int, list)
    empty = ALONE._replace(is_everyone_empty=True)
    assert judge("unformed", empty).command is None
    reads[0]()
    assert judge("unformed", empty).command.startswith("raftudp init ")


@pytest.mark.parametrize("state", ["quorum-lost", "total-loss"])
def test_the_log_does_not_repeat_a_loss(state: str) -> None:
    """The message of the log line names it already."""
    found = OwnStateJudge(SITE, MarkerWatch(None, int), int, list)(state, ALONE)
    assert found.line == f"{found.problem} {found.log_line}"


@pytest.mark.parametrize(("lost_s", "warned_s"), [(0, 35), (33, 38), (50, 55)])
def test_a_new_pod_warns_only_after_dns_had_its_time(lost_s: int, warned_s: int) -> None:
    """In a rollout, the leader sends to the pod's previous address for up to 30 s."""
    site = SITE._replace(places=NOWHERE._replace(marker="configmap:default/marker"))
    now_s = 0
    telemetry = Telemetry("ss-0")
    warnings = []
    judge = OwnStateJudge(site, MarkerWatch(None, int), lambda: now_s * 1_000_000, list)
    for now_s in range(60):
        state = "no-quorum" if now_s > lost_s else "returning"
        with capture_logs() as lines:
            telemetry.handle_state(state, judge(state, ALONE).log_line, is_removed=False)
        warnings += [now_s for line in lines if line["log_level"] == "warning"]
    assert warnings == [warned_s]
