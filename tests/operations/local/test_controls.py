"""Which of the user's actions is running, and which excuse an election or a pause."""

from unittest.mock import Mock

import pytest

from raftudp.common.clock import monotonic_us
from raftudp.diagnosis.cluster_rules.delays import delayed_server, frequent_elections
from raftudp.diagnosis.evidence import Evidence, LocalProcesses
from raftudp.diagnosis.measurements import RECENT_US
from raftudp.diagnosis.reports import ServerReport
from raftudp.errors import RaftudpError
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure
from raftudp.operations.local import controls as module
from raftudp.operations.local.controls import Controls, RunningAction
from raftudp.operations.local.local_cluster import processes_of

NAMES = ("ss-0", "ss-1", "ss-2")


@pytest.fixture(autouse=True)
def _replicas_answer_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "wait_until_answering", Mock())


def after(script: str, *, has_leader: bool = True) -> Controls:
    """Run actions such as "kill ss-1, start ss-1" on a fake cluster that ss-0 leads."""
    stopped: set[str] = set()
    cluster = Mock(names=NAMES)
    processes = processes_of(cluster)
    cluster.leader.side_effect = ["ss-0" if has_leader else RaftudpError("no leader")] * 9
    processes.kill = stopped.update
    processes.start = stopped.discard
    processes.is_running = lambda name: name not in stopped
    processes.running = lambda: [name for name in NAMES if name not in stopped]

    controls = Controls(cluster)
    for step in script.split(","):
        action, *names = step.split()
        controls.run(action, names)
    return controls


def evidence(controls: Controls, figure: Figure) -> Evidence:
    """Each server reports `figure`."""
    reports = [ServerReport(f"{name}:1", name, None, "no answer") for name in NAMES]
    diagnoses = {one.server: DiagnosisAnswer(0, (), "", (figure,)) for one in reports}
    here = controls.with_faults(LocalProcesses([], False))
    return Evidence(reports, diagnoses=diagnoses, processes=here)


def elections_until_warning(controls: Controls) -> int:
    counts = (Figure("elections", count) for count in range(20))
    return next(one.value for one in counts if frequent_elections(evidence(controls, one), "ss-0"))


@pytest.mark.parametrize(
    ("script", "excused"),
    [
        ("cut_off ss-1, heal ss-1, kill ss-2, start ss-2, pause ss-1, resume ss-1", 0),
        ("start ss-0, resume ss-0, heal ss-0", 0),
        ("kill ss-0, start ss-0", 1),
        ("wipe ss-0", 1),
        ("cut_off ss-0, heal ss-0, pause ss-0, resume ss-0", 2),
        ("kill ss-1, cut_off ss-2, heal ss-2, start ss-1", 1),
    ],
)
def test_only_the_loss_of_a_leader_excuses_an_election(script: str, excused: int) -> None:
    assert elections_until_warning(after(script)) == 3 + excused


def test_a_failure_without_a_leader_excuses_no_election() -> None:
    assert elections_until_warning(after("kill ss-0 ss-1", has_leader=False)) == 3


def test_an_old_action_excuses_no_election(monkeypatch: pytest.MonkeyPatch) -> None:
    controls = after("kill ss-0")
    monkeypatch.setattr(module, "monotonic_us", lambda: monotonic_us() + RECENT_US)
    assert elections_until_warning(controls) == 3


def test_an_intended_pause_hides_no_other_stall() -> None:
    stall = Figure("pause_us", 2_000_000)
    found = delayed_server(evidence(after("pause ss-0, resume ss-0"), stall))
    assert found is not None
    assert "ss-1" in found.problem
    assert "ss-0" not in found.problem
    assert delayed_server(evidence(after("pause ss-0 ss-1 ss-2"), stall)) is None


def test_an_action_is_reported_only_while_it_runs() -> None:
    """Otherwise the live page would call its own recovery interrupted, or show it for ever."""
    cluster = Mock(names=NAMES)
    processes = processes_of(cluster)
    controls = Controls(cluster)
    seen: list[RunningAction | None] = []

    def fail(name: str) -> None:
        seen.append(controls.running)
        raise OSError(f"{name} has no process")

    processes.start = fail
    processes.is_running.return_value = False

    with pytest.raises(OSError, match="ss-1 has no process"):
        controls.run("start", ["ss-1"])

    assert seen == [RunningAction("start", ["ss-1"])]
    assert controls.running is None
