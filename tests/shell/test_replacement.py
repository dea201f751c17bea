"""The cluster was replaced by another one. The shell says so, and continues with the new one."""

import json

import pytest

from raftudp.errors import NotDone
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.shell import Shell
from tests.shell.fakes import CLUSTER, Captured, FakeCluster, context_for, run

OTHER = CLUSTER._replace(cluster_id=b"\xee" * 16)


def test_the_command_after_the_failed_one_works(capsys: Captured) -> None:
    """The error is followed by both cluster IDs. They are not shown again."""
    cluster = FakeCluster()
    shell = Shell.with_context(context_for(cluster), Output())
    shell.onecmd("submit write a 1")
    cluster.cluster = OTHER
    shell.onecmd("submit write a 2")
    _, err = capsys.readouterr()
    assert "was replaced: ss-0, ss-1, ss-2 now belong to" in err
    assert OTHER.cluster_id.hex() in err
    assert CLUSTER.cluster_id.hex() in err
    assert err.endswith("run the command again\n")
    shell.onecmd("submit write a 2")
    out, err = capsys.readouterr()
    assert out.startswith("done: a = 2")
    assert err == ""
    assert cluster.begun_anew == 1


def test_status_shows_it_too(capsys: Captured) -> None:
    """Before any command fails. Standard output has only the objects."""
    cluster = FakeCluster(cluster_id=CLUSTER.cluster_id, cluster=OTHER)
    assert run(cluster, "status", "submit read a", as_json=True) is ExitStatus.DONE
    out, err = capsys.readouterr()
    assert len([json.loads(line) for line in out.splitlines()]) == 4
    assert err.count("the cluster was replaced") == 1
    assert "again" not in err


@pytest.mark.parametrize("silent", [set(), {"ss-1", "ss-2"}, {"ss-0", "ss-1", "ss-2"}])
def test_other_failures_are_not_taken_for_it(capsys: Captured, silent: set[str]) -> None:
    """The servers are of the same cluster, or don't answer."""
    cluster = FakeCluster(cluster_id=CLUSTER.cluster_id, failure=NotDone("refused"), silent=silent)
    assert run(cluster, "submit write a 1") is ExitStatus.FAILED
    assert "replaced" not in capsys.readouterr().err
    assert cluster.begun_anew == 0


def test_empty_servers_are_no_other_cluster(capsys: Captured) -> None:
    """After a total loss, there is no other cluster yet."""
    run(FakeCluster(cluster_id=CLUSTER.cluster_id, lost="total-loss"), "status")
    assert "replaced" not in capsys.readouterr().err


def test_the_epochs_of_the_new_cluster_start_again(capsys: Captured) -> None:
    """Its first recovery is reported, although the old cluster was recovered more often."""
    cluster = FakeCluster(epoch=3)
    shell = Shell.with_context(context_for(cluster), Output())
    shell.onecmd("submit read a")
    cluster.cluster = OTHER
    cluster.epoch = 1
    shell.onecmd("status")
    shell.onecmd("submit read a")
    assert "recovered" not in capsys.readouterr().err
    cluster.epoch = 2
    shell.onecmd("submit read a")
    assert "the cluster was recovered: epoch 2" in capsys.readouterr().err
