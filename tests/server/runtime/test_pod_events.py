"""Kubernetes Events that say why a pod does not stop."""

import datetime

from raftudp.server.runtime.status.pod_events import (
    INTERVAL_US,
    MESSAGE_LENGTH_MAXIMUM,
    PodEvents,
    pod_events,
)
from raftudp.server.runtime.stopping.stop_intent import at_once
from tests.system.kubernetes.api_server import ApiServer

NOW = datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.UTC)


def test_an_event_names_the_pod_the_reason_and_the_command(server: ApiServer) -> None:
    """`kubectl describe pod` finds it by name and uid. The command that ends the pod comes last,
    and says what is lost. A long text is not cut, which could break a command in it.
    """
    now = NOW
    events = PodEvents(server.api(), "ss-1", "the-uid", clock=lambda: now, start=at_once)
    events.report("WaitsForOthers", "It waits.", 0)
    events.report("WaitsForOthers", "It waits.", INTERVAL_US - 1)
    (event,) = server.objects.values()
    assert event["involvedObject"]["name"] == "ss-1"
    assert event["involvedObject"]["uid"] == "the-uid"
    assert event["lastTimestamp"] == "2026-01-02T03:04:05Z"
    end = (
        "If a failed rollout was undone, delete the pod that it broke."
        " `kubectl exec -n here ss-1 -- raftudp why` shows what to do. Only as a last resort, to"
        " end this pod now, which can lose the quorum and data that only it has: "
    )
    command = "kubectl exec -n here ss-1 -- sh -c 'kill -9 -1'"
    assert event["message"] == f"It waits. {end}{command}"
    now += datetime.timedelta(minutes=10)
    events.report("WaitsForOthers", "x" * MESSAGE_LENGTH_MAXIMUM, INTERVAL_US)
    *_, second = server.objects.values()
    assert len(server.objects) == 2
    assert len(second["message"]) <= MESSAGE_LENGTH_MAXIMUM
    assert "kubectl logs -n here ss-1 --tail=20. If a" in second["message"]
    assert second["message"].endswith(command)


def test_a_pod_with_the_only_copy_offers_a_harmless_command_first(server: ApiServer) -> None:
    PodEvents(server.api(), "ss-1", "", start=at_once).report("MayHoldOnlyCopy", "It waits.", 0)
    (event,) = server.objects.values()
    assert event["message"].startswith("It waits. `kubectl exec -n here ss-1 -- raftudp why`")
    assert event["message"].endswith("'kill -9 -1'")


def test_only_a_pod_that_stops_is_told_how_to_end(server: ApiServer) -> None:
    """A pod that lost the others may have the only copy of the data."""
    PodEvents(server.api(), "ss-1", "", start=at_once).report("QuorumLost", "Do this: that", 0)
    (event,) = server.objects.values()
    assert event["message"] == "Do this: that"


def test_a_refused_event_is_no_error(server: ApiServer) -> None:
    """In an older deployment, replicas may not write Events."""
    server.answer = (403, b"")
    events = PodEvents(server.api(), "ss-1", "", start=at_once)
    events.report("WaitsForOthers", "It waits.", 0)


def test_outside_of_kubernetes_there_are_none() -> None:
    """There is no API server to report to."""
    pod_events("ss-0", {})("WaitsForOthers", "It waits.", 0)
