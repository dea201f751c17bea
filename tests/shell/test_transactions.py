"""`submit transaction`, and the options of `submit write`."""

import json

import pytest

from raftudp import Client
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.lifetimes import MARGIN_NOTE
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.completing import offered
from tests.shell.running import Captured, failing, printed, run


def test_all_or_nothing(capsys: Captured) -> None:
    """The parts can be in any order. If a condition is not met, nothing is changed."""
    cluster = with_keys({b"a": b"1", b"c": b"3"})
    line = """submit transaction "is a 1" "absent b" "write a 'two words'" 'delete c'"""
    assert run(cluster, line) is ExitStatus.DONE
    assert values_of(cluster) == {b"a": b"two words"}
    assert run(cluster, line) is ExitStatus.FAILED
    assert values_of(cluster) == {b"a": b"two words"}
    assert capsys.readouterr().out == (
        "done: 2 keys changed  (revision 9)\n"
        "not done: a condition is not met, and nothing was changed\n"
    )


def test_json(capsys: Captured) -> None:
    """The fields are those of other submits, whether it succeeds or not."""
    cluster = one_replica()
    for parts in ('"write a 1"', '"absent a" "write a 1"', '"write a"'):
        run(cluster, f"submit transaction {parts}", as_json=True)
    told = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    head = {"operation": "transaction", "key": None, "value": None}
    assert told[0] == {**head, "revision": 6, "outcome": "done"}
    assert told[1] == {**head, "revision": None, "outcome": "not done"}
    assert {**told[1], "error": told[2].get("error")} == told[2]


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("submit transaction", "PART is missing"),
        ("submit transaction is a 1", "'is' is not a part of a transaction. A part is \"is KEY"),
        ('submit transaction "is a"', "'is a' is not a part"),
        ('submit transaction "write a b c"', "'write a b c' is not a part"),
        ('submit transaction ""', "'' is not a part"),
        ('submit transaction "is a 1" "absent a"', "'absent a' is the second condition"),
        ('submit transaction "write a 1" "delete a"', "'delete a' is the second change"),
    ],
)
def test_wrong_parts(idle: Client, line: str, text: str, capsys: Captured) -> None:
    """The error shows what a part looks like, and nothing is sent."""
    with failing(AssertionError(), "transact"):
        assert run(idle, line) is ExitStatus.WRONG_USAGE
    assert text in capsys.readouterr().err


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("", ['"is ', '"absent ', '"write ', '"expire ', '"delete ']),
        ('"w', ['"write ']),
        ('"delete alp', ['"delete alpha" ', '"delete alpine" ']),
        ('"is alph', ['"is alpha ']),
        ('"is alpha ', []),
        ('"delete my', ["\"delete 'my key'\" "]),
        ('"nonsense al', []),
    ],
)
def test_completion(idle: Client, typed: str, expected: list[str]) -> None:
    """The quote stays open where a key or value must follow."""
    assert offered(f"submit transaction {typed}", idle) == expected


def test_write_only_if_absent(capsys: Captured) -> None:
    """An existing key keeps its value."""
    cluster = one_replica()
    assert run(cluster, "put a 1 --new") is ExitStatus.DONE
    assert run(cluster, "put a 2 --new") is ExitStatus.FAILED
    assert values_of(cluster) == {b"a": b"1"}
    assert "not done: a exists already" in capsys.readouterr().out


def test_a_read_can_show_the_time_to_live(capsys: Captured) -> None:
    """Only if it is asked for, and the key has one."""
    cluster = one_replica()
    run(cluster, "put a 1 --ttl 30")
    run(cluster, "put b 1")
    capsys.readouterr()
    for line in ("get a", "get a --ttl", "get b --ttl"):
        run(cluster, line)
    assert capsys.readouterr().out.splitlines() == [
        "a = 1  (revision 6)",
        f"a = 1  (revision 6)  (expires in 36s; {MARGIN_NOTE})",
        "b = 1  (revision 8)",
    ]
    assert json.loads(printed(capsys, cluster, "get a --ttl", as_json=True))["left_s"] == 36


def test_a_time_to_live_is_a_number_of_seconds() -> None:
    """With and without --new."""
    cluster = one_replica()
    assert run(cluster, "put a 1 --ttl 30") is ExitStatus.DONE
    assert run(cluster, "put b 1 --new --ttl 1.5") is ExitStatus.DONE
    assert run(cluster, "put c 1") is ExitStatus.DONE
    assert (cluster.ttl_s(b"a"), cluster.ttl_s(b"b")) == (30, 1.5)
    assert cluster.leader().state.ttls.get(b"c") is None
    assert run(cluster, "put a 1 --ttl soon") is ExitStatus.WRONG_USAGE
