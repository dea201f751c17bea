"""The Events that replicas write are valid objects of Kubernetes."""

from pathlib import Path

import kubernetes_validate

from raftudp.server.runtime.status.pod_events import PodEvents
from raftudp.server.runtime.stopping.stop_intent import at_once
from tests.system.kubernetes.api_server import running_api_server


def test_an_event_is_valid(tmp_path: Path) -> None:
    """It matches the schema, which allows no unknown fields."""
    with running_api_server(tmp_path) as server:
        events = PodEvents(server.api(), "ss-1", "the-uid", start=at_once)
        events.report("WaitsForOthers", "It waits.", 0)
        (event,) = server.objects.values()
    kubernetes_validate.validate(event, "1.34", strict=True)
