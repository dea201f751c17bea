"""Completion with the Tab key."""

from pathlib import Path
from unittest import mock

import pytest

from raftudp import Client
from raftudp_shell.printing.output import Output
from raftudp_shell.reading.prompt import session
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect
from tests.shell.clusters import with_keys
from tests.shell.completing import offered
from tests.shell.running import context_for, failing


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("sto", ["store ", "stop "]),
        ("sub", ["submit "]),
        ("submit ", ["read ", "write ", "delete ", "compare ", "transaction ", "list "]),
        ("sub w", ["write "]),
        ("lea tr", ["transfer "]),
        ("status ", ["ss-0 ", "ss-1 ", "ss-2 "]),
        ("lea tr ss-1", ["ss-1 "]),
        ("sub r al", ["alpha ", "alpine "]),
        ("store ss-0 alpi", ["alpine "]),
        ("store dump ", ["ss-0 ", "ss-1 ", "ss-2 "]),
        ("store dump al", []),
        ("lease rev", ["revoke "]),
        ("lease show ", ["000000000000001f "]),
        ("put a 1 --lease 0", ["000000000000001f "]),
        ("help sub r", ["read "]),
        ("help ", None),
        ("sub w k ", []),
        ("nonsense ", []),
        ("sub r k more", []),
    ],
)
def test_what_fits_is_offered(idle: Client, line: str, expected: list[str] | None) -> None:
    """Words of commands, names of servers, and keys. Words before them may be shortened."""
    if expected is None:
        assert "submit " in offered(line, idle)
    else:
        assert offered(line, idle) == expected


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("sub r my", ["'my key' "]),
        ('sub r "my k', ['"my key" ']),
        ("sub r 'my k", ["'my key' "]),
        ('sub r "it', ['"it\'s" ']),
    ],
)
def test_a_key_is_quoted_where_that_is_needed(idle: Client, line: str, expected: list[str]) -> None:
    """The completed line can be run as it is. The kind of quotes stays the same."""
    assert offered(line, idle) == expected


def test_a_key_that_cannot_be_typed_is_not_offered() -> None:
    """Control characters and invalid UTF-8 would damage the line."""
    with connect(with_keys(dict.fromkeys((b"a\x1b[2J", b"a\xff", b"ab"), b""))) as client:
        assert offered("sub r a", client) == ["ab "]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("queue ", ["emails/"]),
        ("queue retry emails/", ["emails/"]),
        ("queue emails ", ["retry "]),
        ("queue emails/ retry ", ["all ", "17 ", "28 "]),
        ("queue retry emails 17 2", ["28 "]),
        ("queue emails retry all ", []),
    ],
)
def test_queues_and_their_failed_jobs_are_offered(line: str, expected: list[str]) -> None:
    keys = (b"each", b"emails/failed/17", b"emails/failed/28", b"emails/waiting/29")
    with connect(with_keys(dict.fromkeys(keys, b""))) as client:
        assert offered(line, client) == expected


def test_a_failing_cluster_offers_nothing(idle: Client) -> None:
    """The Tab key never shows an error."""
    with failing(RuntimeError("broken"), "list_names"):
        assert offered("sub r a", idle) == []


def test_of_many_keys_some_are_offered() -> None:
    """The first keys, and a sign that there are more, so that Tab does not complete too much."""
    with connect(with_keys({b"key-%04d" % n: b"" for n in range(120)})) as client:
        words = offered("sub r key-", client)
    assert len(words) == 51
    assert words[0] == "key-0000 "
    assert words[-1] == "key-… "


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("import dat", ["data/", "date "]),
        ("put k --file data/", ["'data/a b' "]),
        ("export --format e", ["env ", "etcd "]),
        ("export --format p", []),
        ("import --format p", ["properties "]),
        ("put k v --ttl ", []),
    ],
)
def test_files_and_values_of_options_are_offered(
    idle: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, expected: list[str]
) -> None:
    """No space follows a directory."""
    monkeypatch.chdir(tmp_path)
    Path("data").mkdir()
    for name in ("date", "data/a b"):
        Path(name).touch()
    assert sorted(offered(line, idle)) == expected


def test_keys_are_completed_one_segment_at_a_time() -> None:
    """A folder costs at most one request, however many keys it has."""
    keys = [b"%s/%d" % (at, n) for at in (b"app/users", b"raftudp/system") for n in range(120)]
    keys += [b"app/users", b"app/users/\xff\xff", b"app/users0", b"app/zones/a", b"z z/a"]
    with connect(with_keys(dict.fromkeys(keys, b""))) as client:
        with mock.patch.object(client, "list_names", wraps=client.list_names) as requests:
            found = offered("get app/", client)
        assert found == ["app/users ", "app/users/", "app/users0 ", "app/zones/"]
        assert requests.call_count == 2
        assert offered("get ", client) == ["app/", "'z z/'"]
        assert offered("get 'z z/'", client) == ["'z z/a' "]
        assert offered('submit transaction "write app/z', client) == ['"write app/zones/']


def test_the_next_prompt_offers_the_keys_of_a_new_client(
    idle: Client, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("PromptTerminal", "Keyboard", "SharedHistory", "LineEditor"):
        monkeypatch.setattr(session, name, mock.Mock())
    session.PromptTerminal.return_value.take_overflow.return_value = False
    shell = Shell.with_context(context_for(idle), Output())
    terminal = session.TerminalSession(shell._runner, lambda _: None)
    *_, suggestions = session.LineEditor.call_args.args
    client.put("almond", "1")
    shell.client = client
    terminal.read("> ")
    assert [one.text for one in suggestions.completions("get al")] == ["almond "]
