"""The advice after data loss contains commands that work where the user types them."""

import json

import pytest

from raftudp import Client
from raftudp.diagnosis.places import Places, Prompt
from raftudp_shell.printing.command_results import ExitStatus
from tests.in_memory_blocking_client import connect, stop
from tests.in_memory_cluster import CLUSTER, ELECTION_US, InMemoryCluster
from tests.shell.clusters import restart_empty, three_replicas, total_loss
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, run

ID = CLUSTER.cluster_id.hex()


def test_recover_declares_servers_gone(idle: Client, capsys: Captured) -> None:
    """`--gone` works in the shell as in `raftudp recover`, also in the command that confirms."""
    processes = FakeProcessManager(has_disks=True)
    command = "recover ss-0 --gone ss-1 --gone ss-2"
    assert run(idle, command, processes=processes) is ExitStatus.WRONG_USAGE
    confirmed = f"{command} --yes {ID}"
    assert f"\n{confirmed}\n" in capsys.readouterr().err
    assert run(idle, confirmed, processes=processes) is ExitStatus.DONE
    assert processes.declared_gone == [["ss-1", "ss-2"]]


def test_after_a_total_loss_the_shell_of_up_creates_a_new_cluster(capsys: Captured) -> None:
    """`init` says which data is lost, and asks."""
    cluster = three_replicas()
    with connect(cluster) as client:
        client.get("a")
        restart_empty(cluster, *cluster.nodes).run(ELECTION_US)
        processes = FakeProcessManager()
        places = Places("/dir/marker", "/dir/key", prompt=Prompt.SHELL_OF_UP)
        assert run(client, "init", processes=processes, places=places) is ExitStatus.WRONG_USAGE
        err = capsys.readouterr().err
        assert "The data of the old cluster is lost." in err
        assert err.endswith(":\ninit --yes\n")
        assert processes.created == 0
        assert run(client, "init --yes", processes=processes, places=places) is ExitStatus.DONE
        assert processes.created == 1
        assert client.cluster_id is None, "the shell must continue with the new cluster"
        assert capsys.readouterr().out == f"cluster {ID} was created\n"
        run(client, "init --yes", processes=processes, as_json=True)
        created = {"cluster_id": ID, "epoch": 1, "is_new": True}
        assert json.loads(capsys.readouterr().out) == created


def test_init_needs_all_servers(capsys: Captured) -> None:
    """A stopped server may have data on its disk."""
    processes = FakeProcessManager(ended={"ss-1"}, has_disks=True)
    assert run(total_loss(), "init --yes", processes=processes) is ExitStatus.FAILED
    assert capsys.readouterr().err.endswith(" To start them:\nstart ss-1\n")
    assert processes.created == 0


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("raftudp recover --from ss-0", "run the line in another terminal"),
        ("raftudp-shell -c status", "run the line in another terminal"),
        ("start ss-1", "'why' shows how a server starts here"),
        ("raftudp status", "Commands of this shell are typed alone, for example 'status'"),
        ("restore monday", "run 'raftudp restore ...' in another terminal"),
        ("init", "run 'raftudp init ...' in another terminal"),
        ("clear", "works only at a terminal"),
    ],
)
def test_other_programs_are_known(idle: Client, capsys: Captured, line: str, told: str) -> None:
    """The shell says where they work."""
    assert run(idle, line) is ExitStatus.WRONG_USAGE
    err = " ".join(capsys.readouterr().err.split())
    assert told in err and "Did you mean" not in err


def test_if_all_servers_are_stopped_they_must_start(capsys: Captured) -> None:
    """In the shell of `raftudp up`, which can start them."""
    processes = FakeProcessManager(ended={"ss-0", "ss-1", "ss-2"}, has_disks=True)
    run(stop(InMemoryCluster(3), *processes.ended), "get a", processes=processes)
    assert capsys.readouterr().err.endswith("are stopped. To start them:\nstart ss-0 ss-1 ss-2\n")
