"""The cluster was replaced by another one. The shell says so, and continues with the new one."""

import json
from collections.abc import Iterator

import pytest

from raftudp import Client
from raftudp.core.consensus.vocabulary import Member, Membership
from raftudp.errors import NotDone
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect, stop
from tests.in_memory_cluster import CLUSTER, InMemoryCluster, one_replica
from tests.shell.clusters import restart_empty, three_replicas
from tests.shell.running import Captured, context_for, failing, run

OTHER = CLUSTER._replace(cluster_id=b"\xee" * 16)


@pytest.fixture
def cluster() -> InMemoryCluster:
    return one_replica()


@pytest.fixture
def client(cluster: InMemoryCluster) -> Iterator[Client]:
    """A client that has used the cluster."""
    with connect(cluster) as client:
        client.get("a")
        yield client


def replace(cluster: InMemoryCluster) -> None:
    """Create another cluster at the same address."""
    node = cluster.restart("ss-0")
    cluster.membership = Membership((Member("ss-0", node.address, node.identity.instance_id),))
    cluster.identity = OTHER
    cluster.create_cluster()


def test_the_command_after_the_failed_one_works(
    capsys: Captured, cluster: InMemoryCluster, client: Client
) -> None:
    """The error is followed by both cluster IDs. They are not shown again."""
    shell = Shell.with_context(context_for(client), Output())
    replace(cluster)
    shell.onecmd("submit write a 2")
    _, err = capsys.readouterr()
    assert "was replaced: ss-0 now belongs to" in err
    assert OTHER.cluster_id.hex() in err
    assert CLUSTER.cluster_id.hex() in err
    assert err.endswith("run the command again\n")
    shell.onecmd("submit write a 2")
    out, err = capsys.readouterr()
    assert out.startswith("done: a = 2")
    assert err == ""


def test_status_shows_it_too(capsys: Captured, cluster: InMemoryCluster, client: Client) -> None:
    """Before any command fails. Standard output has only the objects."""
    replace(cluster)
    assert run(client, "status", "submit read a", as_json=True) is ExitStatus.DONE
    out, err = capsys.readouterr()
    assert len([json.loads(line) for line in out.splitlines()]) == 2
    assert err.count("the cluster was replaced") == 1
    assert "again" not in err


@pytest.mark.parametrize("silent", [set(), {"ss-1", "ss-2"}, {"ss-0", "ss-1", "ss-2"}])
def test_other_failures_are_not_taken_for_it(capsys: Captured, silent: set[str]) -> None:
    """The servers are of the same cluster, or don't answer."""
    cluster = three_replicas()
    with connect(cluster) as client, failing(NotDone("refused"), "put"):
        client.get("a")
        stop(cluster, *silent)
        assert run(client, "submit write a 1") is ExitStatus.FAILED
        assert client.cluster_id == CLUSTER.cluster_id
    assert "replaced" not in capsys.readouterr().err


def test_empty_servers_are_no_other_cluster(
    capsys: Captured, cluster: InMemoryCluster, client: Client
) -> None:
    """After a total loss, there is no other cluster yet."""
    restart_empty(cluster, "ss-0")
    run(client, "status")
    assert "replaced" not in capsys.readouterr().err


def test_the_epochs_of_the_new_cluster_start_again(
    capsys: Captured, cluster: InMemoryCluster, client: Client
) -> None:
    """Its first recovery is reported, although the old cluster was recovered as often."""
    cluster.recover()
    shell = Shell.with_context(context_for(client), Output())
    shell.onecmd("submit read a")
    capsys.readouterr()
    replace(cluster)
    shell.onecmd("status")
    shell.onecmd("submit read a")
    assert "recovered" not in capsys.readouterr().err
    cluster.recover()
    shell.onecmd("submit read a")
    assert "the cluster was recovered: epoch 2" in capsys.readouterr().err
