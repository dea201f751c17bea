"""The summary of the live page while the cluster changes."""

from dataclasses import replace
from typing import Any

import pytest

from raftudp import __version__
from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.reports import ServerReport
from raftudp.formats.wire.client_messages import Follower
from raftudp.gateways.http.dashboard.view import cluster_view
from raftudp.operations.local.controls import Faults, RunningAction
from tests.gateways.http.dashboard.recorded_answers import CLUSTER, FOLLOWER, MEMBERS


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


def led_by_a(silent: str = "", unheard: str = "") -> Evidence:
    """The server a says that it leads, and that it has just heard all but the `unheard` ones."""
    followers = tuple(Follower(name, 5, 0, None, None if name in unheard else 1) for name in "bc")
    member = FOLLOWER._replace(cluster=CLUSTER, membership=MEMBERS, version=__version__)
    answers = {name: member._replace(name=name) for name in "bc" if name not in silent}
    answers["a"] = member._replace(role="leader", followers=followers)
    return Evidence([ServerReport(f"{n}:1", n, answers.get(n), None) for n in "abc"])


def view(evidence: Evidence, ended: str = "", paused: str = "", cut_off: str = "") -> Any:
    processes = LocalProcesses([], has_disks=True, paused=list(paused), cut_off=list(cut_off))
    faults = Faults([], list(paused), list(cut_off))
    return cluster_view(replace(evidence, processes=processes), faults, list(ended))


@pytest.mark.parametrize(
    ("faults", "problem"),
    [
        ({"ended": "bc"}, "b and c are starting."),
        ({"ended": "b", "cut_off": "c"}, "b is starting."),
        ({"paused": "bc"}, "Too few members are left for a majority."),
        ({"cut_off": "bc"}, "Too few members are left for a majority."),
    ],
)
def test_a_leader_without_a_majority_is_not_trusted(faults: dict[str, str], problem: str) -> None:
    """It has not stepped down yet."""
    silent = faults.get("ended", "") + faults.get("paused", "")
    found = view(led_by_a(silent), **faults)
    assert found["why"]["problem"] == problem
    assert (found["leader"], found["severity"]) == (None, "error")


def test_a_cluster_works_while_a_minority_starts() -> None:
    found = view(led_by_a(silent="b"), ended="b")
    assert found["why"]["problem"] == "The cluster works, and b is starting."
    assert (found["leader"]["name"], found["severity"]) == ("a", "warning")


@pytest.mark.parametrize(
    ("action", "problem"),
    [
        (RunningAction("recover", ["a"]), "The cluster is being recovered with the data of a."),
        (RunningAction("init", []), "A new cluster is being created."),
    ],
)
def test_a_running_action_is_shown_until_the_cluster_works(
    action: RunningAction, problem: str
) -> None:
    faults = Faults([], [], [])
    found: Any = cluster_view(led_by_a(silent="bc", unheard="bc"), faults, [], action)["why"]
    assert (found["problem"], found["step"]) == (problem, "Wait.")
    assert (found["command"], found["button"]) == (None, None)

    found = cluster_view(led_by_a(), faults, [], action)["why"]
    assert found["problem"].startswith("The cluster works")


def test_the_advice_to_wait_is_given_once() -> None:
    """A page updates itself, so nobody has to ask again."""
    found = view(led_by_a(unheard="b"))["why"]
    assert found["problem"].startswith("b has just started")
    assert found["step"] == "Wait a few seconds."
