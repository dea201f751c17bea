"""What the shell says to a user who types as in bash, Redis or SQL."""

from unittest import mock

import pytest

from raftudp import Client
from raftudp.cli.dispatch import is_for_shell
from raftudp.client.watches.watch_iterator import Watch
from raftudp.common.durations import parse_duration
from raftudp.errors import NoAnswer
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.running.commands import why
from raftudp_shell.running.lifetimes import time_left_text
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import quorum_lost, values_of, with_keys
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import (
    Captured,
    as_at_a_terminal,
    context_for,
    failing,
    printed,
    printed_json,
    run,
)

KEYS = {b"app/HOST": b"db", b"raftudp/lock/a": b"1 me"}


@pytest.mark.parametrize(
    ("line", "advised"),
    [
        *((f"del {key}", "del --prefix app/") for key in ("app", "app/", "app/*")),
        ("get app/", "ls app/"),
        ("get app/*", "ls app/"),
        ("ls app/*", "ls app/"),
        ("ls *", "ls ''"),
        ("export app/*", "export app/"),
        ("watch app/*", "watch app/"),
        *((line, None) for line in ("del ap", "del other/", "del raftudp/", "get app", "ls x*")),
    ],
)
def test_a_folder_or_pattern_gets_the_command_for_a_prefix(
    capsys: Captured, line: str, advised: str | None
) -> None:
    """Only if there are such keys. Nothing is deleted, and the exit status is as before."""
    store = with_keys(KEYS)
    with mock.patch.object(Watch, "__iter__", return_value=iter(())):  # or `watch` would not end
        assert run(store, line) is ExitStatus.DONE
    out, err = capsys.readouterr()
    assert err.endswith(f", run:\n{advised}\n") if advised else "run:" not in err
    assert not advised or "absent already" not in out
    assert values_of(store) == KEYS


def test_the_json_of_a_deletion_has_no_hint(capsys: Captured) -> None:
    """Programs read `found`."""
    (fields,) = printed_json(capsys, with_keys(KEYS), "del app/")
    assert (fields["found"], fields["outcome"]) == (False, "done")


@pytest.mark.parametrize(
    "lines",
    [
        ("submit put a 1", "submit get a", "submit ls a", "submit del a"),
        ("submit set a 1", "GET a", "list a", "de a"),
        ("write a 1", "read a", "ls a", "delete a"),
    ],
)
def test_short_and_full_names_can_be_mixed(capsys: Captured, lines: tuple[str, ...]) -> None:
    """Abbreviations mean the same as without them."""
    expected = printed(capsys, one_replica(), "put a 1", "get a", "ls a", "del a")
    assert printed(capsys, one_replica(), *lines) == expected
    assert is_for_shell("delete")


@pytest.mark.parametrize(
    ("line", "operator", "advice"),
    [
        ("export > k.json", ">", "export [PREFIX] --file FILE"),
        ("export app/ >>k.json", ">>", "export [PREFIX] --file FILE"),
        ("import < k.json", "<", "import FILE"),
        ("ls | grep --color a", "|", "\nraftudp ls | grep --color a"),
        ("sub li a |head", "|", "\nraftudp submit list a |head"),
        ("get a && get b", "&&", "a line of its own"),
        ("put a 1 > 2", ">", "put the value in quotes"),
        ("ls|grep a", "|", "\nraftudp ls|grep a"),
        ("sub li a|grep b", "|", "\nraftudp submit list a|grep b"),
        ("export>k.json", ">", "export [PREFIX] --file FILE"),
        ("put a 1; get a", ";", "a line of its own"),
    ],
)
def test_a_pipe_or_redirection_is_named(
    idle: Client, capsys: Captured, line: str, operator: str, advice: str
) -> None:
    """And not the word after it."""
    assert run(idle, line) is ExitStatus.WRONG_USAGE
    error = capsys.readouterr().err
    assert error.startswith(f"line 1: '{operator}' does not work here")
    assert error.endswith(f"{advice}\n")


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("del -r app/", "'-r' is not an option here. Usage: del KEY [--prefix]"),
        ("ls -la app/", "'-la' is not an option here"),
        ("put a x|y z", "unexpected argument 'z'"),
        ("get 'a|b' z", "unexpected argument 'z'"),
    ],
)
def test_the_wrong_word_is_named(idle: Client, capsys: Captured, line: str, error: str) -> None:
    """A character in a value or in quotes is no operator."""
    assert run(idle, line) is ExitStatus.WRONG_USAGE
    assert capsys.readouterr().err.startswith(f"line 1: {error}")


def test_operators_stay_valid_as_keys_and_values(capsys: Captured) -> None:
    """Only a line that is wrong anyway gets the hint."""
    assert printed(capsys, one_replica(), "put | >", "get | --raw").endswith("\n>")


@pytest.mark.parametrize(
    ("answers", "error"),
    [(["y", "yes"], ""), (["Y", ""], "changed\n"), (["ok"], "only the answer 'yes' confirms it\n")],
)
def test_y_is_asked_again(capsys: Captured, answers: list[str], error: str) -> None:
    """A single letter confirms nothing, but the user need not type the command again."""
    remaining = iter(answers)
    status = run(with_keys(KEYS), "unlock a", ask=lambda _: next(remaining))
    assert status == bool(error) and next(remaining, None) is None
    assert capsys.readouterr().err.endswith(error)


def test_help_shows_both_names(idle: Client, capsys: Captured) -> None:
    """The help of each name has the other one, and not itself."""
    assert "\nget, submit read KEY [--raw] " in printed(capsys, idle, "help")
    assert "read a key; also: submit read\n" in printed(capsys, idle, "help get")
    assert "write a key; also: put, set\n" in printed(capsys, idle, "help submit write")


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0s"), (0.2, "1s"), (59.5, "1m"), (719, "11m59s"), (4_319, "1h12m"), (90_001, "1d2h")],
)
def test_the_time_that_is_left(seconds: float, text: str) -> None:
    """It is never too short, and `--ttl` reads it."""
    assert time_left_text(seconds) == text
    assert parse_duration(text) >= seconds


def test_why_shows_the_command_first_at_a_terminal() -> None:
    """The lines about each server follow it."""
    with connect(quorum_lost()) as client:
        context = context_for(client, FakeProcessManager())
        lines = str(why.run(context._replace(is_terminal=True)).text).splitlines()
    assert lines[2].startswith("raftudp backup ")
    assert lines[3:7] == ["Next, run:", "recover ss-0", "", "Servers:"]


def test_the_error_without_a_quorum_is_short(capsys: Captured) -> None:
    """One sentence and the command. `recover` explains the rest before it asks."""
    run(quorum_lost(), "get a", processes=FakeProcessManager())
    assert capsys.readouterr().err.endswith("are refused. Next, run:\nrecover ss-0\n")


def test_a_hint_is_left_out_if_the_cluster_fails(capsys: Captured) -> None:
    """The command itself has succeeded."""
    with failing(NoAnswer("no", "slow"), "list"):
        assert run(with_keys(KEYS), "del app/") is ExitStatus.DONE
    assert not capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "is_terminal", "is_told"),
    [
        ("put a 2", True, True),
        ("submit compare a 1 2", True, True),
        ("put a 2", False, False),
        ("put a 2 --ttl 5", True, False),
        ("put b 2", True, False),
    ],
)
def test_a_write_says_that_it_has_made_a_key_stay(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, line: str, is_terminal: bool, is_told: bool
) -> None:
    """Only at a terminal, because that takes another request."""
    if is_terminal:
        as_at_a_terminal(monkeypatch)
    assert run(one_replica(), "put a 1 --ttl 30", line) is ExitStatus.DONE
    assert ("now never expires" in capsys.readouterr().err) is is_told
