"""`stop` and `start`. If a stop would lose data, the shell says so and asks first."""

import json
from unittest import mock

import pytest

from raftudp import Client
from raftudp.client.inspection import explanation
from raftudp.core.consensus.vocabulary import Membership
from raftudp.diagnosis.places import Places
from raftudp.diagnosis.scaled_down import with_missing_pods
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.commands import stop as stop_command
from tests.in_memory_blocking_client import stop, stopped
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import (
    MEMBERSHIP,
    change_answers,
    quorum_lost,
    restart_empty,
    three_replicas,
    without_leader,
)
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, printed, printed_json, run

NEW_INSTANCE = {"instance_id": b"new" + bytes(13)}
"""It was wiped, and has all data again. It can't vote yet."""


@pytest.fixture(autouse=True)
def no_kubernetes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)


@pytest.fixture
def hidden_ports(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only its answers show whether a server runs, as behind a firewall."""
    monkeypatch.setattr(explanation, "listening", lambda _: {})
    monkeypatch.setattr(stop_command, "POLL_INTERVAL_S", 0)


def end_slowly(monkeypatch: pytest.MonkeyPatch, cluster: InMemoryCluster) -> None:
    """A replica that is told to stop answers one more question for its status."""
    ending = []
    ask_status = Client.ask_status

    def ask_and_end(client: Client, servers: list[str], **options: float) -> object:
        answers = ask_status(client, servers, **options)
        stop(cluster, *(server.name for server in servers if server in ending))
        return answers

    monkeypatch.setattr(Client, "stop", lambda _, server: ending.append(server))
    monkeypatch.setattr(Client, "ask_status", ask_and_end)


def test_a_stop_that_leaves_a_majority_asks_nothing() -> None:
    """This is the usual case."""
    cluster = three_replicas()
    assert run(cluster, "stop ss-2", processes=FakeProcessManager()) is ExitStatus.DONE
    assert stopped(cluster) == {"ss-2"}


def test_a_stop_that_takes_the_majority_is_refused_in_a_pipeline(capsys: Captured) -> None:
    """The error says what would be lost, and has the command that does it.

    The commands after it are run.
    """
    cluster = three_replicas(stopped={"ss-2"})
    status = run(
        cluster, "stop ss-1", "submit read a", processes=FakeProcessManager(), as_json=True
    )
    assert status is ExitStatus.WRONG_USAGE
    assert stopped(cluster) == {"ss-2"}
    out, err = capsys.readouterr()
    assert "Then only ss-0 has data, and 2 of 3 members are needed." in err
    assert "the latest writes may be lost" in err
    assert err.endswith(":\nstop ss-1 --yes\n")
    refused, read = map(json.loads, out.splitlines())
    assert (refused["operation"], refused["name"]) == ("stop", "ss-1")
    assert refused["outcome"] == "not done"
    assert read["outcome"] == "done"


def test_a_removed_server_does_not_return(capsys: Captured) -> None:
    """Its process restarts, but it can't join the cluster."""
    membership = Membership(MEMBERSHIP.members[:2], ("ss-2",))
    processes = FakeProcessManager(ended={"ss-2"})
    run(three_replicas(membership=membership, emptied={"ss-2"}), "start ss-2", processes=processes)
    out = capsys.readouterr().out
    assert "it was removed from the cluster; 'member add ss-2' lets it join again" in out
    assert processes.started == ["ss-2"]


@pytest.mark.parametrize("yes", ["--yes", "--y"])
def test_a_script_confirms_with_an_option(yes: str) -> None:
    """Also without `raftudp up`."""
    for processes in (FakeProcessManager(), None):
        cluster = three_replicas(stopped={"ss-2"})
        assert run(cluster, f"stop ss-1 {yes}", processes=processes) is ExitStatus.DONE
        assert "ss-1" in stopped(cluster)


@pytest.mark.parametrize("word", ["yes", "ss-0", "''"])
def test_no_other_word_confirms(word: str) -> None:
    """It is the name of another server."""
    cluster = three_replicas(stopped={"ss-2"})
    assert run(cluster, f"stop ss-1 {word}") is not ExitStatus.DONE
    assert stopped(cluster) == {"ss-2"}


def test_several_servers_stop_at_once(capsys: Captured) -> None:
    """One question and one advice for all of them, and a JSON object for each."""
    cluster = InMemoryCluster(5).create_cluster()
    processes = FakeProcessManager()
    assert run(cluster, "stop ss-1 ss-2", processes=processes) is ExitStatus.DONE
    assert stopped(cluster) == {"ss-1", "ss-2"}
    assert capsys.readouterr().out.splitlines() == [
        "ss-1 is stopped",
        "ss-2 is stopped; 'start ss-1 ss-2' starts them again",
    ]
    cluster = three_replicas()
    assert run(cluster, "stop ss-1 ss-2", processes=FakeProcessManager()) is ExitStatus.WRONG_USAGE
    err = capsys.readouterr().err
    assert "The data of ss-1 and ss-2 is in memory, and is lost if they stop. Then only ss-0" in err
    assert err.endswith(":\nstop ss-1 ss-2 --yes\n")
    assert not stopped(cluster)
    lines = printed_json(capsys, cluster, "stop ss-1 ss-2 --yes", processes=FakeProcessManager())
    assert [(line["operation"], line["name"]) for line in lines] == [
        ("stop", "ss-1"),
        ("stop", "ss-2"),
    ]


@pytest.mark.parametrize(("typed", "stops"), [("yes", True), (" YES\n", True), ("", False)])
def test_a_user_at_a_terminal_is_asked(capsys: Captured, typed: str, stops: bool) -> None:
    """The text above the question says what would be lost."""
    cluster = three_replicas(stopped={"ss-2"})
    asked: list[str] = []

    def ask(question: str) -> str:
        assert "the latest writes may be lost" in capsys.readouterr().err
        asked.append(question)
        return typed

    status = run(cluster, "stop ss-1", processes=FakeProcessManager(), ask=ask)
    assert status is (ExitStatus.DONE if stops else ExitStatus.FAILED)
    assert ("ss-1" in stopped(cluster)) is stops
    assert asked == ["type yes to continue: "]


def test_the_only_server_with_the_data(capsys: Captured) -> None:
    """After a lost quorum, and in a cluster with one server."""
    for cluster in (
        three_replicas(stopped={"ss-1", "ss-2"}),
        quorum_lost(),
        three_replicas(membership=Membership(MEMBERSHIP.members[:1]), stopped={"ss-1", "ss-2"}),
    ):
        assert run(cluster, "stop ss-0", processes=FakeProcessManager()) is ExitStatus.WRONG_USAGE
        assert (
            "No other server that answers has data, so all data will be lost"
            in capsys.readouterr().err
        )


def test_an_empty_server_is_stopped_without_a_question() -> None:
    """It has nothing to lose."""
    cluster = quorum_lost()
    assert run(cluster, "stop ss-1", processes=FakeProcessManager()) is ExitStatus.DONE


def test_a_disk_survives_a_stop() -> None:
    """The cluster does not work until the server runs again, but no data is lost."""
    cluster = three_replicas(durability="disk", stopped={"ss-2"})
    assert run(cluster, "stop ss-1") is ExitStatus.DONE


def test_on_kubernetes_a_stop_waits_for_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """The pod stops only when the others have the data, so there is no question."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    cluster = three_replicas(stopped={"ss-2"})
    assert run(cluster, "stop ss-1") is ExitStatus.DONE


@pytest.mark.parametrize(
    ("count", "loss"), [(1, "all data will be lost"), (2, "2 of 2 members are needed")]
)
def test_on_kubernetes_a_small_cluster_asks_before_a_stop(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, count: int, loss: str
) -> None:
    """The list of the client pod may be from before a scale-down."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    members = Membership(MEMBERSHIP.members[:count])
    without_pods = {f"ss-{number}" for number in range(count, 3)}
    line = f"stop ss-{count - 1}"

    in_memory = three_replicas(membership=members, stopped=without_pods)
    assert run(in_memory, line) is not ExitStatus.DONE
    assert loss in capsys.readouterr().err and stopped(in_memory) == without_pods

    assert run(in_memory, f"{line} --yes") is ExitStatus.DONE
    assert stopped(in_memory) > without_pods


@pytest.mark.parametrize(("without_pods", "asks"), [(["ss-2"], True), ([], False)])
def test_on_kubernetes_a_stop_does_not_count_a_member_that_was_scaled_away(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, without_pods: list[str], asks: bool
) -> None:
    """A silent member whose pod exists, even as Pending, can still return."""
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    monkeypatch.setattr(
        explanation, "_with_pods", lambda seen: with_missing_pods(seen, without_pods)
    )
    cluster = three_replicas(stopped={"ss-2"})

    status = run(cluster, "stop ss-1")

    assert ("2 of 3 members are needed" in capsys.readouterr().err) is asks
    assert (status is ExitStatus.DONE) is ("ss-1" in stopped(cluster)) is not asks


def test_on_kubernetes_two_members_wait_for_a_third_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    two = Membership(MEMBERSHIP.members[:2])
    cluster = three_replicas(membership=two, emptied={"ss-2"})
    assert run(cluster, "stop ss-1") is ExitStatus.DONE

    removed = change_answers(three_replicas(membership=two), "ss-2", is_dismissed=True)
    assert run(removed, "stop ss-1") is not ExitStatus.DONE


def test_start_says_that_the_others_can_not_send_the_data(capsys: Captured) -> None:
    """With the command that helps."""
    processes = FakeProcessManager(ended={"ss-1"})
    run(quorum_lost(), "start ss-1", processes=processes, places=Places("m", "k"))
    out = capsys.readouterr().out
    assert "ss-1 is started, but it is empty.\nQuorum lost:" in out
    assert out.endswith(":\nrecover ss-0\n")


def test_start_does_not_advise_to_start_what_lost_its_data(capsys: Captured) -> None:
    """Two of three had it in memory, and were stopped: only a recovery helps."""
    cluster = without_leader(three_replicas(stopped={"ss-2"}, emptied={"ss-1"}))
    run(cluster, "start ss-1", processes=FakeProcessManager(ended={"ss-1", "ss-2"}))
    out = capsys.readouterr().out
    assert "ss-0 has the newest copy" in out
    assert out.endswith(":\nrecover ss-0\n")
    assert "start ss-2" not in out


def test_a_stop_that_takes_the_majority_tells_what_helps(capsys: Captured) -> None:
    """Immediately, and not only when the replicas have noticed it."""
    cluster = three_replicas(stopped={"ss-2"})
    out = printed(capsys, cluster, "stop ss-1 --yes", processes=FakeProcessManager(ended={"ss-2"}))
    assert out.startswith("ss-1 is stopped.\nQuorum lost:")
    assert out.endswith(":\nrecover ss-0\n")


def test_a_server_that_catches_up_has_data_too(capsys: Captured) -> None:
    """`status` may advise a recovery from it, so `stop` counts it."""
    cluster = change_answers(three_replicas(stopped={"ss-2"}), "ss-1", **NEW_INSTANCE)
    assert (
        run(cluster, "stop ss-0", processes=FakeProcessManager(ended={"ss-2"}))
        is ExitStatus.WRONG_USAGE
    )
    assert "Then only ss-1 has data, and 2 of 3 members" in capsys.readouterr().err
    cluster = change_answers(three_replicas(stopped={"ss-0", "ss-2"}), "ss-1", **NEW_INSTANCE)
    ended = FakeProcessManager(ended={"ss-0", "ss-2"})
    assert run(cluster, "stop ss-1", processes=ended) is ExitStatus.WRONG_USAGE
    assert "No other server that answers has data" in capsys.readouterr().err


def test_a_silent_server_may_have_the_data(capsys: Captured) -> None:
    """The shell can't know that the data is lost with the last server that answers."""
    assert run(three_replicas(stopped={"ss-1", "ss-2"}), "stop ss-0") is ExitStatus.WRONG_USAGE
    assert "all data will be lost, unless ss-1 and ss-2 still have data." in capsys.readouterr().err


def test_the_question_names_the_safe_command(capsys: Captured) -> None:
    """A server that is stopped can get the data first. After a lost quorum it can't."""
    avoid = "To avoid this, first run 'start ss-2'."
    run(three_replicas(stopped={"ss-2"}), "stop ss-1", processes=FakeProcessManager(ended={"ss-2"}))
    assert avoid in capsys.readouterr().err
    cluster = stop(quorum_lost(), "ss-2")
    run(cluster, "stop ss-0", processes=FakeProcessManager(ended={"ss-2"}))
    assert "To avoid" not in capsys.readouterr().err


def test_a_server_with_a_disk_starts_with_its_data(capsys: Captured) -> None:
    """It does not need the others for that."""
    cluster = three_replicas(stopped={"ss-1"})
    run(cluster, "start ss-2", processes=FakeProcessManager(ended={"ss-1", "ss-2"}, has_disks=True))
    assert "ss-2 is started with the data on its disk" in capsys.readouterr().out


def test_start_with_an_empty_disk(capsys: Captured) -> None:
    """The data directory was deleted, so the server starts as another instance."""
    cluster = change_answers(three_replicas(), "ss-2", **NEW_INSTANCE)
    run(cluster, "start ss-2", processes=FakeProcessManager(ended={"ss-2"}, has_disks=True))
    out = capsys.readouterr().out
    assert "ss-2 is started, and gets its data from the others, because its disk is empty" in out


def test_start_with_a_disk_and_without_a_majority(capsys: Captured) -> None:
    """It can't become ready alone."""
    cluster = without_leader(three_replicas(stopped={"ss-0", "ss-1"}))
    processes = FakeProcessManager(ended={"ss-0", "ss-1", "ss-2"}, has_disks=True)
    run(cluster, "start ss-2", processes=processes)
    assert capsys.readouterr().out.endswith(" To start them:\nstart ss-0 ss-1\n")


def test_start_after_a_recovery(capsys: Captured) -> None:
    """Only ss-0 has data, and sends it at once. So ss-1 is a member before it is asked."""
    cluster = three_replicas(membership=Membership(MEMBERSHIP.members[:2]), stopped={"ss-2"})
    run(cluster, "start ss-1", processes=FakeProcessManager(ended={"ss-1", "ss-2"}))
    assert "ss-1 is started, and gets its data from the others" in capsys.readouterr().out


def test_stop_of_the_last_copy(capsys: Captured) -> None:
    """All members are known under `raftudp up`, so none with data is missing in a list."""
    cluster = quorum_lost()
    out = printed(capsys, cluster, "stop ss-0 --yes", processes=FakeProcessManager())
    assert out.startswith("ss-0 is stopped.\nTotal loss: no server has data any more")
    assert out.endswith(":\nstart ss-0\n")
    assert "--servers" not in out


def test_stop_that_stops_the_cluster(capsys: Captured) -> None:
    """The data is on the disks, so nothing is asked, and the cluster waits."""
    cluster = three_replicas(durability="disk", stopped={"ss-2"})
    processes = FakeProcessManager(ended={"ss-2"}, has_disks=True)
    out = printed(capsys, cluster, "stop ss-1", processes=processes)
    assert out.startswith("ss-1 is stopped.\nNo majority, because 1 of 3 members answers")
    assert out.endswith(" To start them:\nstart ss-1 ss-2\n")


def test_the_only_server_with_the_data_is_not_stopped_without_a_question(capsys: Captured) -> None:
    """After a recovery, before the others have started again."""
    alone = Membership(MEMBERSHIP.members[:1])
    cluster = three_replicas(durability="disk", stopped={"ss-1", "ss-2"}, membership=alone)
    assert run(cluster, "stop ss-0") is ExitStatus.WRONG_USAGE
    assert "Only ss-0 has the data." in capsys.readouterr().err
    assert "ss-0" not in stopped(cluster)
    run(cluster, "stop ss-0 --yes")
    assert "ss-0" in stopped(cluster)


def test_several_servers_start_at_once(capsys: Captured) -> None:
    """One line for each, and the advice once."""
    processes = FakeProcessManager(ended={"ss-1", "ss-2"}, has_disks=True)
    assert (
        run(three_replicas(durability="disk"), "start ss-1 ss-2", processes=processes)
        is ExitStatus.DONE
    )
    assert processes.started == ["ss-1", "ss-2"]
    assert capsys.readouterr().out.splitlines() == [
        "ss-1 is started with the data on its disk",
        "ss-2 is started with the data on its disk; 'status' shows when it is ready",
    ]
    run(three_replicas(durability="disk"), "start ss-1 ss-2", processes=processes, as_json=True)
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [line["name"] for line in lines] == ["ss-1", "ss-2"]


def test_start_without_a_name_starts_all_stopped_servers(idle: Client, capsys: Captured) -> None:
    processes = FakeProcessManager(ended={"ss-1", "ss-2"})
    assert run(idle, "start", processes=processes) is ExitStatus.DONE
    assert processes.started == ["ss-1", "ss-2"]
    assert run(idle, "start", processes=FakeProcessManager()) is ExitStatus.FAILED
    assert "no server is stopped" in capsys.readouterr().err


@pytest.mark.usefixtures("hidden_ports")
def test_a_second_stop_does_not_count_the_data_of_the_first(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = three_replicas()
    end_slowly(monkeypatch, cluster)

    status = run(cluster, "stop ss-1", "stop ss-2")

    assert status is ExitStatus.WRONG_USAGE
    assert stopped(cluster) == {"ss-1"}
    assert "still runs" not in capsys.readouterr().err


@pytest.mark.usefixtures("hidden_ports")
def test_stop_waits_for_each_of_several_replicas(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = three_replicas()
    end_slowly(monkeypatch, cluster)

    assert run(cluster, "stop ss-1 ss-2 --yes") is ExitStatus.DONE

    assert stopped(cluster) == {"ss-1", "ss-2"}


@pytest.mark.usefixtures("hidden_ports")
def test_a_restart_ends_the_wait_of_stop(capsys: Captured) -> None:
    cluster = three_replicas()

    with mock.patch.object(Client, "stop", side_effect=lambda _: restart_empty(cluster, "ss-1")):
        assert run(cluster, "stop ss-1") is ExitStatus.DONE

    assert "still runs" not in capsys.readouterr().err


@pytest.mark.usefixtures("hidden_ports")
def test_stop_warns_of_a_replica_that_still_runs(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stop_command, "END_TIMEOUT_S", 0)
    monkeypatch.setattr(Client, "stop", mock.Mock())

    assert run(three_replicas(), "stop ss-1") is ExitStatus.DONE
    assert "Warning: ss-1 still runs" in capsys.readouterr().err


@pytest.mark.usefixtures("hidden_ports")
def test_a_stop_that_loses_no_data_does_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    with_disks = three_replicas(durability="disk")
    end_slowly(monkeypatch, with_disks)
    assert run(with_disks, "stop ss-1") is ExitStatus.DONE
    assert not stopped(with_disks)

    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    pods = three_replicas()
    end_slowly(monkeypatch, pods)
    assert run(pods, "stop ss-1") is ExitStatus.DONE
    assert not stopped(pods)


def test_the_question_names_the_replica_that_cannot_vote_yet(capsys: Captured) -> None:
    wait = "To avoid this, wait until 'members' shows that ss-2 can vote."

    run(change_answers(three_replicas(), "ss-2", **NEW_INSTANCE), "stop ss-1")
    warning = capsys.readouterr().err
    assert "ss-0 and ss-2 have data, but ss-2 can't vote yet" in warning
    assert wait in warning

    run(three_replicas(emptied={"ss-2"}), "stop ss-1")
    assert wait in capsys.readouterr().err

    run(three_replicas(emptied={"ss-2"}), "stop ss-0 ss-1")
    assert "To avoid" not in capsys.readouterr().err
