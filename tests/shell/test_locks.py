"""Locks in the shell: their holders, and the keys that store them."""

from textwrap import dedent

import pytest

from raftudp.client.locks.lock_progress import key_of
from raftudp.core.store.commands import Put, PutWithTtl
from raftudp.core.store.keys.items import Item
from raftudp_shell.printing.command_results import ExitStatus, TableLayout
from raftudp_shell.printing.long_results import item_texts
from raftudp_shell.reading.line_completion import complete
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import InMemoryCluster, one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.running import Captured, context_for, printed_json, run


def cluster() -> InMemoryCluster:
    values = {
        b"a": b"1",
        key_of("b\udcff\n"): b"18 me\x1b",
        key_of("no lock"): b"text",
    }
    locked = with_keys(values)
    # The cluster adds a margin of one minute.
    locked.write(PutWithTtl(key_of("nightly"), b"17 host-1:4021", 640_200, None, None))
    return locked


def test_locks_are_listed_with_their_holders(capsys: Captured) -> None:
    """The names come from users, so they are escaped. Other keys are left out."""
    assert run(cluster(), "locks") is ExitStatus.DONE
    assert capsys.readouterr().out == dedent("""\
        LOCK     HOLDER       TOKEN  ENDS IN
        b\\xff\\n  me\\x1b          18        -
        nightly  host-1:4021     17   11m41s
    """)
    assert printed_json(capsys, cluster(), "locks") == [
        {"name": {"base64": "Yv8K"}, "owner": "me\x1b", "token": 18, "left_s": None},
        {"name": "nightly", "owner": "host-1:4021", "token": 17, "left_s": 700.2},
    ]


@pytest.mark.parametrize(
    ("answer", "status"),
    [("yes", ExitStatus.DONE), ("no", ExitStatus.FAILED), (None, ExitStatus.WRONG_USAGE)],
)
def test_unlock_asks_first(capsys: Captured, answer: str | None, status: ExitStatus) -> None:
    """The question names the holder and the end. Without a terminal, it needs --yes."""
    locked = cluster()
    assert run(locked, "unlock nightly", ask=None if answer is None else lambda _: answer) is status
    question = "host-1:4021 holds the lock nightly. Without a renewal, it ends in 11m41s."
    assert question in capsys.readouterr().err
    assert (key_of("nightly") not in values_of(locked)) == (answer == "yes")


def test_unlock_keeps_the_lock_of_a_later_holder(capsys: Captured) -> None:
    """The user has agreed to free only the lock that the question named."""
    locked = cluster()

    def answer_late(_question: str) -> str:
        locked.write(Put(key_of("nightly"), b"19 host-1:4021"))
        return "yes"

    assert run(locked, "unlock nightly", ask=answer_late) is ExitStatus.FAILED
    assert "no longer holds the lock nightly" in capsys.readouterr().err
    assert key_of("nightly") in values_of(locked)


def test_unlock_in_a_script(capsys: Captured) -> None:
    """It can be repeated: a free lock is not an error."""
    fields = {"operation": "unlock", "name": "nightly", "outcome": "done"}
    assert printed_json(capsys, cluster(), "unlock nightly --yes", "unlock nightly --yes") == [
        {**fields, "owner": "host-1:4021", "token": 17, "found": True},
        {**fields, "owner": None, "token": None, "found": False},
    ]


def test_the_names_of_locks_are_completed() -> None:
    """Without the prefix of their keys."""
    with connect(cluster()) as client:
        context = context_for(client)
        _, words = complete(context.command_tree, "unlock ni", list, context.lookups.keys)
    assert words == ["nightly "]


def test_no_lock_is_held(capsys: Captured) -> None:
    """This is not an error."""
    assert run(one_replica(), "locks") is ExitStatus.DONE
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
