"""`submit transaction`, and the options of `submit write`."""

import json

import pytest

from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.lifetimes import MARGIN_NOTE
from tests.shell.completing import offered
from tests.shell.fakes import Captured, FakeCluster, printed, run


def test_all_or_nothing(capsys: Captured) -> None:
    """The parts can be in any order. If a condition is not met, nothing is changed."""
    cluster = FakeCluster(values={b"a": (b"1", 1), b"c": (b"3", 2)})
    line = """submit transaction "is a 1" "absent b" "write a 'two words'" 'delete c'"""
    assert run(cluster, line) is ExitStatus.DONE
    assert cluster.values == {b"a": (b"two words", 5)}
    assert run(cluster, line) is ExitStatus.FAILED
    assert cluster.values == {b"a": (b"two words", 5)}
    assert capsys.readouterr().out == (
        "done: 2 keys changed  (revision 5)\n"
        "not done: a condition is not met, and nothing was changed\n"
    )


def test_json(capsys: Captured) -> None:
    """The fields are those of other submits, whether it succeeds or not."""
    cluster = FakeCluster()
    for parts in ('"write a 1"', '"absent a" "write a 1"', '"write a"'):
        run(cluster, f"submit transaction {parts}", as_json=True)
    told = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    head = {"operation": "transaction", "key": None, "value": None}
    assert told[0] == {**head, "revision": 5, "outcome": "done"}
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
def test_wrong_parts(line: str, text: str, capsys: Captured) -> None:
    """The error shows what a part looks like, and nothing is sent."""
    cluster = FakeCluster()
    assert run(cluster, line) is ExitStatus.WRONG_USAGE
    assert text in capsys.readouterr().err
    assert cluster.revision == 4


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("", ['"is ', '"absent ', '"write ', '"delete ']),
        ('"w', ['"write ']),
        ('"delete alp', ['"delete alpha" ', '"delete alpine" ']),
        ('"is alph', ['"is alpha ']),
        ('"is alpha ', []),
        ('"delete my', ["\"delete 'my key'\" "]),
        ('"nonsense al', []),
    ],
)
def test_completion(typed: str, expected: list[str]) -> None:
    """The quote stays open where a key or value must follow."""
    assert offered(f"submit transaction {typed}") == expected


def test_write_only_if_absent(capsys: Captured) -> None:
    """An existing key keeps its value."""
    cluster = FakeCluster()
    assert run(cluster, "put a 1 --new") is ExitStatus.DONE
    assert run(cluster, "put a 2 --new") is ExitStatus.FAILED
    assert cluster.values == {b"a": (b"1", 5)}
    assert "not done: a exists already" in capsys.readouterr().out


def test_a_read_can_show_the_time_to_live(capsys: Captured) -> None:
    """Only if it is asked for, and the key has one."""
    cluster = FakeCluster()
    run(cluster, "put a 1 --ttl 30")
    run(cluster, "put b 1")
    capsys.readouterr()
    for line in ("get a", "get a --ttl", "get b --ttl"):
        run(cluster, line)
    assert capsys.readouterr().out.splitlines() == [
        "a = 1  (revision 5)",
        f"a = 1  (revision 5)  (expires in 30s; {MARGIN_NOTE})",
        "b = 1  (revision 6)",
    ]
    assert json.loads(printed(capsys, cluster, "get a --ttl", as_json=True))["left_s"] == 30


def test_a_time_to_live_is_a_number_of_seconds() -> None:
    """With and without --new."""
    cluster = FakeCluster()
    assert run(cluster, "put a 1 --ttl 30") is ExitStatus.DONE
    assert run(cluster, "put b 1 --new --ttl 1.5") is ExitStatus.DONE
    assert run(cluster, "put c 1") is ExitStatus.DONE
    assert cluster.times_to_live == {b"a": 30.0, b"b": 1.5, b"c": None}
    assert run(cluster, "put a 1 --ttl soon") is ExitStatus.WRONG_USAGE
