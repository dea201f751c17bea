"""Results with many keys are printed while they are read."""

import json
from itertools import count, islice

import pytest
from rich.console import Console

from raftudp.core.store.keys.items import Item
from raftudp.errors import NoAnswer
from raftudp_shell.printing import long_results
from raftudp_shell.printing.command_results import ExitStatus, TableLayout
from raftudp_shell.printing.item_table import ROWS_PER_PAGE
from raftudp_shell.printing.long_results import item_texts
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import with_keys
from tests.shell.running import Captured, run, short_pages

LONG_KEY = "key-" + 40 * "a-long-name-"


def test_a_list_begins_before_it_is_read_completely() -> None:
    """This one never ends."""
    items = (Item(b"%d" % number, b"v", number) for number in count())
    head, page = islice(item_texts(b"", items, TableLayout(80, is_terminal=False)), 2)
    assert head == "more than 10,000 keys\n"
    assert page.count("\n") == ROWS_PER_PAGE + 1
    assert next(items).revision < 3 * ROWS_PER_PAGE


def test_the_number_of_many_keys_comes_at_the_end() -> None:
    """Only at a terminal. Scripts expect only the keys."""
    items = [Item(b"%05d" % number, b"v", number) for number in range(ROWS_PER_PAGE + 5)]
    for is_terminal in (True, False):
        text = "".join(item_texts(b"", items, TableLayout(80, is_terminal=is_terminal)))
        lines = text.splitlines()
        assert [line.split()[0] for line in lines[2 : len(items) + 2]] == [
            item.key.decode() for item in items
        ]
        assert lines[len(items) + 2 :] == (["10,005 keys"] if is_terminal else [])


@pytest.mark.parametrize("columns", [None, "80"])
def test_nothing_is_wrapped_in_a_pipe(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, columns: str | None
) -> None:
    """So `grep` finds a key, the name of a lock and a value."""
    monkeypatch.delenv("COLUMNS", raising=False)
    if columns is not None:
        monkeypatch.setenv("COLUMNS", columns)
    lock = f"raftudp/locks/{LONG_KEY}".encode()
    cluster = with_keys({LONG_KEY.encode(): b"v " * 90, lock: b"17 me"})
    for command in ("ls", "store ss-0", "store"):
        run(cluster, command)
        lines = capsys.readouterr().out.splitlines()
        assert any(LONG_KEY in line and "v " * 89 in line for line in lines)


def test_pages_are_joined(capsys: Captured) -> None:
    """Each key is printed once, in order."""
    cluster = with_keys({b"%d" % n: b"v" for n in range(10)})
    with short_pages(3):
        run(cluster, "ls", "store ss-0")
        run(cluster, "ls", "store ss-0", as_json=True)
    *texts, listed, stored = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in texts if line[0].isdigit()] == [
        "10",
        *"0123456789",
    ] * 1 + list("0123456789")
    for line in (listed, stored):
        assert [item["key"] for item in json.loads(line)["items"]] == list("0123456789")


@pytest.mark.parametrize("command", ["ls", "store ss-0"])
def test_a_list_that_breaks_off_has_an_error(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    """With --json it is still one object, with the keys that were read."""
    cluster = with_keys({b"%d" % n: b"v" for n in range(10)})
    monkeypatch.setattr(long_results, "CHARACTERS_JOINED", 1)
    with short_pages(3, then=NoAnswer("nobody leads", "no-leader")):
        assert run(cluster, f"{command} --json") is ExitStatus.FAILED
    out, err = capsys.readouterr()
    found = json.loads(out)
    assert [item["key"] for item in found["items"]] == ["0", "1", "2"]
    assert found["error"] == "nobody leads"
    assert found.get("outcome", "not done") == "not done"
    assert err == "line 1: nobody leads\n"


def test_an_empty_list_is_an_object_too(capsys: Captured) -> None:
    """With an empty list of items."""
    assert run(one_replica(), "ls x", as_json=True) is ExitStatus.DONE
    assert json.loads(capsys.readouterr().out)["items"] == []


def test_a_watch_prints_without_rich(capsys: Captured, monkeypatch: pytest.MonkeyPatch) -> None:
    """With it, a watch can't keep up with 10,000 writes a second."""
    monkeypatch.delattr(Console, "print")
    assert run(with_keys({b"a": b"1"}), "watch --count 1") is ExitStatus.DONE
    assert "a = 1" in capsys.readouterr().out
