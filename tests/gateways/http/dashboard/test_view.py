"""The summary of the live page while replicas start."""

from typing import Any

from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.reports import ServerReport
from raftudp.gateways.http.dashboard.view import cluster_view
from raftudp.operations.local.controls import Faults


def why(ended: str, stopped: str = "", paused: str = "") -> Any:
    """The summary while none of a, b and c answers. Each letter is the name of a server."""
    reports = [ServerReport(f"{name}:1", name, None, "no answer") for name in "abc"]
    processes = LocalProcesses(list(stopped), has_disks=True, paused=list(paused))
    faults = Faults(list(stopped), list(paused), [])
    return cluster_view(Evidence(reports, processes=processes), faults, list(ended))["why"]


def test_starting_replicas_are_no_fault() -> None:
    found = why(ended="abc")
    assert found["problem"] == "a, b and c are starting."
    assert (found["step"], found["command"], found["button"]) == ("Wait.", None, None)


def test_a_stopped_replica_is_not_starting() -> None:
    assert why(ended="abc", stopped="bc")["problem"] == "a is starting."
    assert why(ended="abc", stopped="abc")["problem"] == "All servers are stopped."


def test_a_paused_replica_keeps_its_button() -> None:
    found = why(ended="abc", paused="c")
    assert found["problem"] == "a and b are starting."
    assert found["button"]["action"] == "resume"
