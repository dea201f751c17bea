"""The command `compare`."""

import json

from raftudp_shell.printing.command_results import ExitStatus
from tests.shell.fakes import Captured, FakeCluster, FakeProcessManager, printed, run


def test_equal_servers(capsys: Captured) -> None:
    """A sentence, and a line for each server."""
    assert run(FakeCluster(), "compare") is ExitStatus.DONE
    head, *servers = capsys.readouterr().out.splitlines()
    assert head == "All servers hold the same data at index 4."
    assert servers == [f"  ss-{n}: 1,200 keys, digest abababababababab" for n in range(3)]


def test_a_server_that_differs(capsys: Captured) -> None:
    """It is named, with what to do. The command fails."""
    cluster = FakeCluster(digests={"ss-1": "cd" * 32})
    assert run(cluster, "compare") is ExitStatus.FAILED
    told = capsys.readouterr().out
    assert told.startswith("Different data at index 4: ss-1.\n")
    assert "stop it, delete its data directory" in told
    run(cluster, "compare", processes=FakeProcessManager())
    assert capsys.readouterr().out.endswith("\nNext, run:\nforget ss-1\n")


def test_a_server_that_is_silent(capsys: Captured) -> None:
    """It is not known whether all servers have the same data, so the command fails."""
    assert run(FakeCluster(silent={"ss-2"}), "compare") is ExitStatus.FAILED
    told = capsys.readouterr().out
    assert told.startswith("Not all servers could be compared. The others are equal at index 4.\n")
    assert told.endswith("  ss-2: does not answer\n")


def test_for_programs(capsys: Captured) -> None:
    """One object, which `client.compare()` has too."""
    answer = json.loads(printed(capsys, FakeCluster(), "compare", as_json=True))
    assert answer.keys() == {"equal", "index", "different", "servers"}
    assert (answer["equal"], answer["different"]) == (True, [])
    assert answer["servers"][0] == {
        "name": "ss-0",
        "address": "127.0.0.1:6000",
        "digest": "ab" * 32,
        "keys": 1_200,
        "error": None,
    }


def test_servers_that_all_differ(capsys: Captured) -> None:
    """None of them is known to be right, so no data must be deleted."""
    cluster = FakeCluster(digests={f"ss-{n}": f"0{n}" * 32 for n in range(3)})
    assert run(cluster, "compare") is ExitStatus.FAILED
    head, *servers = capsys.readouterr().out.splitlines()
    assert (head, len(servers)) == ("All servers hold different data at index 4.", 3)
