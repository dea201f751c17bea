"""After a loss of data: the exact command that helps, `forget` and `recover`.

A recovery is reported once.
"""

import json
from typing import Any

import pytest

from raftudp import Client
from raftudp.diagnosis.places import Places
from raftudp.operations.administration.quorum_recovery import Recovered
from raftudp_shell.printing.command_results import CommandResult, ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import CLUSTER, ELECTION_US, one_replica
from tests.shell.clusters import (
    quorum_lost,
    restart_empty,
    status_of,
    three_replicas,
    without_leader,
)
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, context_for, printed, run

PLACES = Places("/dir/marker", "/dir/key")
ID = CLUSTER.cluster_id.hex()


def test_a_lost_quorum_has_one_name(capsys: Captured) -> None:
    """The shell can know it before the servers do. The table and the text use the same name."""
    cluster = without_leader(three_replicas(stopped={"ss-1", "ss-2"}))
    out = printed(capsys, cluster, "status", processes=FakeProcessManager(ended={"ss-1", "ss-2"}))
    assert "quorum-lost" in out and "Quorum lost" in out
    assert "no-quorum" not in out and "election" not in out
    assert "ss-1 is stopped. Its data was in memory, and is lost" in out and "start ss-1" not in out
    assert "ss-1: ss-1" not in out


def test_status_in_json_has_no_advice(capsys: Captured) -> None:
    """Programs use the states."""
    run(quorum_lost(), "status", as_json=True)
    out, err = capsys.readouterr()
    assert json.loads(out.splitlines()[0])["state"] == "quorum-lost"
    assert err == ""


def test_forget_restarts_one_replica(idle: Client, capsys: Captured) -> None:
    """Without a question, if the others are a majority."""
    processes = FakeProcessManager()
    assert run(idle, "forget ss-1", processes=processes) is ExitStatus.DONE
    assert processes.forgotten == [("ss-1",)]
    assert "ss-1 was wiped (in memory) and restarted empty" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("names", "command"),
    [
        (("ss-1", "ss-2"), "recover ss-0"),
        (("ss-0", "ss-1", "ss-2"), "init"),
    ],
)
def test_forget_of_a_majority_shows_the_next_command(
    capsys: Captured, names: tuple[str, ...], command: str
) -> None:
    """All are killed before the first one restarts. A repeated name counts once."""
    cluster = three_replicas()
    processes = FakeProcessManager(
        on_forget=lambda: restart_empty(cluster, *names).run(ELECTION_US)
    )
    run(cluster, f"forget {' '.join(names)} ss-1 --yes", processes=processes, places=PLACES)
    assert processes.forgotten == [names]
    assert f":\n{command}\n" in capsys.readouterr().out


@pytest.mark.parametrize("empty", [set(), {"ss-1"}])
def test_forget_asks_if_data_would_be_lost(capsys: Captured, empty: set[str]) -> None:
    """For two of three servers, and for a second one while the first is still catching up."""
    line = "forget ss-2" if empty else "forget ss-1 ss-2"
    cluster = three_replicas(emptied=empty)
    processes = FakeProcessManager(has_disks=True)
    assert run(cluster, line, processes=processes) is ExitStatus.WRONG_USAGE
    err = capsys.readouterr().err
    assert "in memory and on disk. Then only ss-0 has data, and 2 of 3 members" in err
    assert err.endswith(f":\n{line} --yes\n")
    asked: list[str] = []

    def ask(question: str) -> str:
        asked.append(question)
        return "no"

    assert run(cluster, line, processes=processes, ask=ask) is ExitStatus.FAILED
    assert len(asked) == 1
    assert processes.forgotten == []


def test_a_stopped_server_keeps_its_disk(capsys: Captured) -> None:
    """It counts as a server with data, and `forget` deletes that data."""
    cluster = three_replicas(stopped={"ss-0"})
    disks = FakeProcessManager(ended={"ss-0"}, has_disks=True)
    assert run(cluster, "forget ss-1", processes=disks) is ExitStatus.DONE
    assert run(cluster, "forget ss-0 ss-1", processes=disks) is ExitStatus.WRONG_USAGE
    memory = FakeProcessManager(ended={"ss-0"})
    assert run(cluster, "forget ss-1", processes=memory) is ExitStatus.WRONG_USAGE


def test_forget_of_an_empty_server_loses_nothing() -> None:
    """No matter how many others have data."""
    processes = FakeProcessManager()
    assert run(quorum_lost(), "forget ss-1", processes=processes) is ExitStatus.DONE


def test_forget_in_json_has_one_object_for_each_replica(idle: Client, capsys: Captured) -> None:
    """With the fields of similar commands."""
    run(idle, "forget ss-1 ss-2 --yes", processes=FakeProcessManager(), as_json=True)
    assert [json.loads(line) for line in capsys.readouterr().out.splitlines()] == [
        {"operation": "forget", "name": "ss-1", "outcome": "done"},
        {"operation": "forget", "name": "ss-2", "outcome": "done"},
    ]


@pytest.mark.parametrize("command", ["forget", "recover", "start"])
def test_only_the_shell_of_up_controls_processes(idle: Client, command: str) -> None:
    """Other shells don't have these commands."""
    assert run(idle, f"{command} ss-1") is ExitStatus.WRONG_USAGE


def test_a_script_gives_the_id_after_yes(idle: Client, capsys: Captured) -> None:
    """As with `raftudp recover`. `stop` and `member remove` have `--yes` in the same place."""
    processes = FakeProcessManager()
    assert run(idle, f"recover ss-0 --yes {ID.upper()}", processes=processes) is ExitStatus.DONE
    assert processes.recovered == ["ss-0"]
    out, err = capsys.readouterr()
    assert out == f"cluster {ID} was recovered from ss-0, in recovery epoch 2\n"
    assert err.splitlines() == ["ss-0 survives", "opening", "a notice"]


@pytest.mark.parametrize(
    ("ended", "alone"),
    [({"ss-1", "ss-2"}, "Only ss-0 has the data: do not stop it now. "), ({"ss-2"}, "")],
)
def test_after_a_recovery_the_others_are_started(
    idle: Client, capsys: Captured, ended: set[str], alone: str
) -> None:
    """One command does it."""
    run(idle, f"recover ss-0 --yes {ID}", processes=FakeProcessManager(ended=ended))
    _, following, command = capsys.readouterr().out.splitlines()
    assert following == f"{alone}To start the others, which get the data from ss-0:"
    assert command == f"start {' '.join(sorted(ended))}"


_COPY = f"To confirm, copy this cluster ID: {ID}"


def test_recover_asks_for_the_id(idle: Client, capsys: Captured) -> None:
    """It first shows what will be done."""
    processes = FakeProcessManager()
    asked: list[str] = []

    def ask(question: str) -> str:
        assert capsys.readouterr().err.endswith(f"ss-0 survives\n{_COPY}\n")
        asked.append(question)
        return f" {ID}\n"

    assert run(idle, "recover ss-0", processes=processes, ask=ask) is ExitStatus.DONE
    assert asked == ["type the cluster ID to continue: "]
    assert processes.recovered == ["ss-0"]


@pytest.mark.parametrize("typed", ["", "yes", ID[:-1], ID + "0"])
def test_another_text_than_the_id_recovers_nothing(
    idle: Client, capsys: Captured, typed: str
) -> None:
    """Typed, or given with the command."""
    processes = FakeProcessManager()
    assert run(idle, "recover ss-0", processes=processes, ask=lambda _: typed) is (
        ExitStatus.FAILED
    )
    told = "that is not the cluster's ID" if typed else "no ID was given"
    assert f"{told}; nothing was changed" in capsys.readouterr().err
    assert run(idle, f"recover ss-0 --yes '{typed}'", processes=processes) is ExitStatus.FAILED
    assert processes.recovered == []


def test_recover_without_a_terminal_tells_what_to_give(idle: Client, capsys: Captured) -> None:
    """The error has the whole command."""
    processes = FakeProcessManager()
    assert run(idle, "recover ss-0", processes=processes) is ExitStatus.WRONG_USAGE
    assert f":\nrecover ss-0 --yes {ID}\n" in capsys.readouterr().err
    assert processes.recovered == []


@pytest.mark.parametrize(
    ("words", "wrong"), [("--yes", "CLUSTER-ID is missing"), (ID, f"unexpected argument '{ID}'")]
)
def test_yes_and_the_id_go_together(idle: Client, capsys: Captured, words: str, wrong: str) -> None:
    """One of them alone is not enough."""
    processes = FakeProcessManager()
    assert run(idle, f"recover ss-0 {words}", processes=processes) is ExitStatus.WRONG_USAGE
    assert f"{wrong}. Usage: recover NAME [--yes CLUSTER-ID]" in capsys.readouterr().err
    assert processes.recovered == []


def test_the_command_after_a_recovery_comes_last() -> None:
    """Nothing is printed below it. Only the result reports the recovery."""
    told: list[str] = []

    class Recorder(Output):
        def note(self, message: str) -> None:
            told.append(message)

        def show(self, result: CommandResult, *, place: str = "", paged: bool = False) -> None:
            told.append(type(result).__name__)

    class Processes(FakeProcessManager):
        def recover(self, *words: Any, **options: Any) -> Recovered:
            cluster.recover()
            client.get("a")
            return super().recover(*words, **options)

    cluster = one_replica()
    with connect(cluster) as client:
        shell = Shell.with_context(context_for(client, Processes()), Recorder())
        shell.run_all(["get a", f"recover ss-0 --yes {ID}", "get a"], "line")
    assert told[-2:] == ["CommandResult", "CommandResult"]
    assert not [text for text in told if "recovered" in text]


def test_a_recovery_is_reported_once(capsys: Captured) -> None:
    """When the client sees a new epoch. The first epoch that it sees is not new."""
    cluster = one_replica()
    with connect(cluster) as client:
        shell = Shell.with_context(context_for(client), Output(as_json=True))
        shell.onecmd("submit read a")
        cluster.recover()
        shell.run_all(["submit read a", "submit read a"])
    out, err = capsys.readouterr()
    assert err.count("the cluster was recovered: epoch 2") == 1
    assert "Check your important keys." in err
    assert len(out.splitlines()) == 3


def test_a_leader_of_another_cluster_hides_no_lag(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each follower gets its lag from its own leader, also if the other one has a later term."""
    cluster = three_replicas()
    before = [
        line for line in printed(capsys, cluster, "status").splitlines() if "follower" in line
    ]
    reports = status_of(cluster)
    leader = next(report for report in reports if report.answer.role == "leader")
    other = CLUSTER._replace(cluster_id=b"x" * 16)
    answer = leader.answer._replace(
        name="ss-9", cluster=other, term=9, last_log_term=9, followers=()
    )
    reports.append(leader._replace(server="127.0.0.1:7000", name="ss-9", answer=answer))
    monkeypatch.setattr(Client, "status", lambda _: reports)
    assert len(before) == 2 and set(before) <= set(printed(capsys, cluster, "status").splitlines())
