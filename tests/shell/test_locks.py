"""Locks in the shell: their holders, and the keys that store them."""

from __future__ import annotations

from textwrap import dedent

import pytest

from raftudp.client.locks.lock_progress import key_of
from raftudp.store.commands import Item
from raftudp_shell.command_results import ExitStatus, TableLayout
from raftudp_shell.long_results import item_texts
from tests.shell.fakes import Captured, FakeCluster, printed_json, run


def cluster() -> FakeCluster:
    values = {
        b"a": (b"1", 2),
        key_of("nightly"): (b"17 host-1:4021", 3),
        key_of("b\udcff\n"): (b"18 me\x1b", 4),
        key_of("no lock"): (b"text", 5),
    }
    return FakeCluster(values=values)


def test_locks_are_listed_with_their_holders(capsys: Captured) -> None:
    """The names come from users, so they are escaped. Other keys are left out."""
    assert run(cluster(), "locks") is ExitStatus.DONE
    assert capsys.readouterr().out == dedent("""\
        LOCK     HOLDER       TOKEN
        b\\xff\\n  me\\x1b          18
        nightly  host-1:4021     17
    """)
    assert printed_json(capsys, cluster(), "locks") == [
        {"name": {"base64": "Yv8K"}, "owner": "me\x1b", "token": 18},
        {"name": "nightly", "owner": "host-1:4021", "token": 17},
    ]


def test_no_lock_is_held(capsys: Captured) -> None:
    """This is not an error."""
    assert run(FakeCluster(), "locks") is ExitStatus.DONE
    assert capsys.readouterr().out == "nobody holds a lock\n"


@pytest.mark.parametrize(
    ("keys", "is_terminal", "is_explained"),
    [
        ((b"a", key_of("n"), b"z"), True, True),
        ((b"a", key_of("n"), b"z"), False, False),
        ((b"a", b"raftudp/other", b"z"), True, False),
        ((), True, False),
    ],
)
def test_the_keys_of_locks_are_explained(
    keys: tuple[bytes, ...], is_terminal: bool, is_explained: bool
) -> None:
    """Only at a terminal. Scripts expect only the keys."""
    result = (b"", [Item(key, b"17 me", 3) for key in keys])
    text = "".join(item_texts(*result, TableLayout(200, is_terminal)))
    assert ("See 'locks'" in text) is is_explained
