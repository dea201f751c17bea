"""The log tells a handover because of the leader's disk from a planned one."""

from structlog.testing import capture_logs

from raftudp.core.consensus.trace import DISK_BEHIND, Action, TraceEvent
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.server.runtime.log.telemetry import Telemetry


def test_the_handover_is_a_warning_that_names_the_disk() -> None:
    event = TraceEvent(Action.TRANSFER, 2, 9, ServerId("ss-1", bytes(16)), DISK_BEHIND)
    with capture_logs() as lines:
        Telemetry("ss-0", election_timeout_ms=300).handle_trace(event, 0)
    (line,) = lines
    assert line["log_level"] == "warning" and line["message"].startswith("The disk of ss-0")
