"""A replica with too little memory for the store does not become Ready."""

from collections import Counter
from unittest.mock import MagicMock, Mock

import pytest
from structlog.testing import capture_logs

from raftudp.common.machine_memory import default_data_bytes_maximum
from raftudp.core.store.commands import Put
from raftudp.diagnosis.finding import Finding
from raftudp.limits import KIB, MIB, SYSTEM_RESERVE_BYTES
from raftudp.server.runtime.log.telemetry import Telemetry
from raftudp.server.runtime.status.health import HealthState
from raftudp.server.runtime.status.memory_check import MemoryCheck
from raftudp.server.runtime.status.status_publisher import LoopActivity, StatusPublisher
from tests.in_memory_cluster import one_replica


@pytest.fixture
def check() -> MemoryCheck:
    return MemoryCheck(Mock(), is_data_limit_given=False)


def test_the_store_may_be_a_quarter_above_the_limit(check: MemoryCheck) -> None:
    assert check.shortage("ready", 1_251, 1_000)
    assert not check.shortage("ready", 1_250, 1_000)


def test_a_full_store_passes_with_its_reserve(check: MemoryCheck) -> None:
    limit_bytes = default_data_bytes_maximum(128 * MIB)

    assert not check.shortage("ready", limit_bytes + SYSTEM_RESERVE_BYTES, limit_bytes)


def test_a_replica_does_not_pass_before_it_has_the_data(check: MemoryCheck) -> None:
    assert not check.shortage("returning", 0, 1_000)
    assert check.shortage("ready", 2_000, 1_000)


def test_a_replica_that_was_ready_is_not_checked_again(check: MemoryCheck) -> None:
    check.shortage("ready", 1_000, 1_000)
    check.shortage("no-quorum", 1_000, 100)

    assert not check.shortage("ready", 1_000, 100)


def test_a_limit_that_the_user_has_set_is_not_checked() -> None:
    check = MemoryCheck(Mock(), is_data_limit_given=True)

    assert not check.shortage("ready", 2_000, 1_000)


def test_probe_log_and_event_give_the_reason_until_the_store_shrinks() -> None:
    cluster = one_replica()
    cluster.write(Put(b"a", bytes(32 * KIB)))
    replica = cluster.leader().replica
    replica.limit_data(16 * KIB)
    health = HealthState()
    report_event = Mock()

    with capture_logs() as lines:
        publisher = StatusPublisher(
            replica=replica,
            udp_socket=MagicMock(),
            transport=MagicMock(refused=Counter(), for_earlier_instances=0),
            telemetry=Telemetry("ss-0"),
            health=health,
            now_us=cluster.now_us,
            advise=lambda *_: Finding("", ""),
            report_event=report_event,
        )
        publisher.publish(None, LoopActivity(), cluster.now_us)
        publisher.publish(None, LoopActivity(), cluster.now_us)

    is_ready, text = health.readiness(cluster.now_us)
    (logged,) = (line for line in lines if line["event"] == "too_little_memory")
    assert not is_ready
    assert health.is_live(cluster.now_us)
    assert "a data limit of only 16.0 KiB" in logged["message"]
    assert logged["message"] in text
    assert logged["what_to_do"] in text
    report_event.assert_called_with("TooLittleMemory", text, cluster.now_us)

    cluster.write(Put(b"a", b""))
    publisher.publish(None, LoopActivity(), cluster.now_us)

    assert health.readiness(cluster.now_us) == (True, "ready")
