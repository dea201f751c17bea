"""A replica logs an error if the cluster can't take writes for a minute and needs a person."""

from contextlib import closing
from typing import Any

import pytest
from structlog.testing import capture_logs

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.vocabulary import Role
from raftudp.formats.wire.client_messages import Status
from raftudp.formats.wire.replica_states import CATCHING_UP, NOT_INITIALISED
from raftudp.server.runtime.log.outage_log import OutageLog
from raftudp.server.runtime.log.telemetry import Telemetry
from tests.in_memory_cluster import one_replica
from tests.server.runtime.running_replica import Running

NO_LEADER = {"leader": None, "role": Role.FOLLOWER}
UNCOMMITTED = {"last_log_index": 10**6}


@pytest.fixture(scope="module")
def leading() -> ServerStatus:
    return one_replica().leader().replica.latest_status


def logged(samples: list[tuple[str, ServerStatus]]) -> list[tuple[str, str]]:
    """The events and levels of a replica that has each state and status for a second."""
    with capture_logs() as lines:
        log = OutageLog(Telemetry("ss-0"))
        for second, (state, status) in enumerate(samples):
            log.update(state, status, "", second * 1_000_000)
    return [(line["event"], line["log_level"]) for line in lines]


@pytest.mark.parametrize(
    ("state", "fields"),
    [
        ("no-quorum", NO_LEADER),
        (CATCHING_UP, NO_LEADER),
        ("ready", UNCOMMITTED),
        ("ready", {"is_open": False}),
    ],
)
def test_an_outage_is_an_error_that_is_seldom_repeated(
    leading: ServerStatus, state: str, fields: dict[str, Any]
) -> None:
    """A new pod and `init` can wait 40 s for DNS, and that is none."""
    bad = [(state, leading._replace(**fields))]
    good = [("ready", leading)]
    assert not logged((bad * 42 + good) * 3)
    assert logged((bad * 50 + good * 2) * 2) == [("outage", "error"), ("outage_over", "info")] * 2
    assert logged(bad * 3_600) == [("outage", "error")] * 6


@pytest.mark.parametrize(
    ("state", "fields"),
    [
        (NOT_INITIALISED, NO_LEADER),
        (CATCHING_UP, NO_LEADER | {"is_dismissed": True}),
        (CATCHING_UP, {"role": Role.LEARNER, "is_open": False}),
        ("ready", UNCOMMITTED | {"role": Role.FOLLOWER}),
        ("quorum-lost", NO_LEADER),
    ],
)
def test_other_states_are_harmless_or_have_their_own_error(
    leading: ServerStatus, state: str, fields: dict[str, Any]
) -> None:
    assert not logged([(state, leading._replace(**fields))] * 100)


def test_a_busy_leader_has_no_outage(leading: ServerStatus) -> None:
    busy = leading._replace(**UNCOMMITTED)
    assert not logged([("ready", busy._replace(commit_index=index)) for index in range(100)])


def test_a_running_replica_logs_that_the_others_are_missing() -> None:
    with capture_logs() as lines, closing(Running(others=2)) as running:
        running.create_cluster()
        for second in range(60):
            running.skipped_us += 1_000_000
            running.ask(Status(second))
    (error,) = (line for line in lines if line["log_level"] == "error")
    assert error["event"] == "outage" and "no leader" in error["message"]
