"""The command `compare`."""

import json

from raftudp.formats.wire.admin_messages import DigestAnswer
from raftudp_shell.printing.command_results import ExitStatus
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import change_answers, three_replicas, with_keys
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, printed, run


def differing(*names: str) -> InMemoryCluster:
    """Each of these replicas reports a digest of its own."""
    cluster = three_replicas()
    for name in names:
        change_answers(cluster, name, DigestAnswer, digest=name.encode() * 8)
    return cluster


def test_equal_servers(capsys: Captured) -> None:
    """A sentence, and a line for each server."""
    assert run(with_keys({b"a": b"1"}, three_replicas()), "compare") is ExitStatus.DONE
    head, *servers = capsys.readouterr().out.splitlines()
    assert head == "All servers hold the same data at index 6."
    digest = servers[0][-16:]
    assert servers == [f"  ss-{n}: 1 key, digest {digest}" for n in range(3)]


def test_a_server_that_differs(capsys: Captured) -> None:
    """It is named, with what to do. The command fails."""
    cluster = differing("ss-1")
    assert run(cluster, "compare") is ExitStatus.FAILED
    told = capsys.readouterr().out
    assert told.startswith("Different data at index 4: ss-1.\n")
    assert "stop it, move its data directory away" in told and "delete" not in told
    run(cluster, "compare", processes=FakeProcessManager())
    assert capsys.readouterr().out.endswith("\nNext, run:\nforget ss-1\n")


def test_a_server_that_is_silent(capsys: Captured) -> None:
    """It is not known whether all servers have the same data, so the command fails."""
    assert run(three_replicas(stopped={"ss-2"}), "compare") is ExitStatus.FAILED
    told = capsys.readouterr().out
    assert told.startswith("Not all servers could be compared. The others are equal at index 4.\n")
    assert told.splitlines()[-1].startswith("  ss-2: 127.0.0.1:6002 did not answer")


def test_for_programs(capsys: Captured) -> None:
    """One object, which `client.compare()` has too."""
    answer = json.loads(printed(capsys, three_replicas(), "compare", as_json=True))
    assert answer.keys() == {"equal", "index", "different", "servers"}
    assert (answer["equal"], answer["different"]) == (True, [])
    assert len(bytes.fromhex(answer["servers"][0].pop("digest"))) == 32
    assert answer["servers"][0] == {
        "name": "ss-0",
        "address": "127.0.0.1:6000",
        "keys": 0,
        "error": None,
    }


def test_servers_that_all_differ(capsys: Captured) -> None:
    """None of them is known to be right, so no data must be deleted."""
    cluster = differing("ss-0", "ss-1", "ss-2")
    assert run(cluster, "compare") is ExitStatus.FAILED
    head, *servers = capsys.readouterr().out.splitlines()
    assert (head, len(servers)) == ("All servers hold different data at index 4.", 3)
