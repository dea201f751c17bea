"""A replica that waits to stop reports that in its diagnosis, for `why`."""

from contextlib import closing

import pytest

from raftudp.formats.wire.admin_messages import DiagnosisAnswer, DiagnosisRequest
from raftudp.server.runtime.status import status_publisher
from raftudp.server.runtime.stopping.stop_intent import (
    LEAVES,
    RETURNS,
    Intent,
    StopIntent,
    at_once,
)
from tests.server.runtime.running_replica import WAIT_S, Running


@pytest.mark.parametrize("intent", [RETURNS, LEAVES], ids=["returns", "leaves"])
def test_a_waiting_replica_reports_the_time_that_is_left(
    monkeypatch: pytest.MonkeyPatch, intent: Intent
) -> None:
    monkeypatch.setattr(status_publisher, "QUIET_WAIT_US", 0)
    with closing(Running(StopIntent(lambda: intent, start=at_once), others=1)) as running:
        running.create_cluster()
        running.loop.request_stop()
        running.events.get(timeout=WAIT_S)
        answer = running.ask(DiagnosisRequest(1))

    assert isinstance(answer, DiagnosisAnswer)
    assert dict(answer.figures)["stop_left_s"] > 0
