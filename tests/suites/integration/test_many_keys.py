"""The shell's commands for many keys, history and state machines, on real replicas."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client, LocalCluster, OutcomeUnknown
from raftudp.client import many_keys
from raftudp.formats.wire.keys import application_key_text
from raftudp.limits import (
    HISTORY_BYTES_DEFAULT_MINIMUM,
    KEY_MEMORY_BYTES,
    MIB,
    SYSTEM_PREFIX,
    VALUE_BYTES_MAXIMUM,
)
from raftudp.operations.local import replica_processes
from raftudp_shell.running.key_files.formats import FORMATS
from tests.suites.integration.bank_example import BANK
from tests.suites.integration.captured_shell import Captured, last_object, shell
from tests.suites.integration.replicas import RealCluster

TOKEN = SYSTEM_PREFIX + b"tokens/a"
LOCK = b"raftudp/lock/a"


@pytest.fixture(scope="module")
def local(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    directory = tmp_path_factory.mktemp("bank")
    (directory / "bank.py").write_text(BANK)
    with pytest.MonkeyPatch.context() as patch:
        # With 768 MiB for each replica, the history has its smallest default on every machine.
        patch.setattr(replica_processes, "memory_maximum", lambda: 3 * 768 * MIB)
        with chdir(directory), LocalCluster(machine="bank:Bank") as cluster:
            yield cluster


@pytest.fixture
def client(local: LocalCluster, tmp_path: Path) -> Iterator[Client]:
    """A client of the emptied cluster, in an empty working directory."""
    with chdir(tmp_path), local.client(timeout=30) as client:
        assert shell(client, "del --prefix '' --yes") == 0
        client.transact(delete=[TOKEN, LOCK])
        yield client


def contents(client: Client) -> dict[bytes, bytes]:
    return {item.key: item.value for item in client.list()}


@pytest.mark.parametrize("name", FORMATS)
def test_all_bytes_survive_export_and_import(client: Client, name: str) -> None:
    """The format is recognised without a file name, and only the user can read the file."""
    keys = {bytes(range(256)): bytes(range(256)), b"empty": b"", "año".encode(): b" $x #\r\n"}
    client.transact(put=keys)
    assert shell(client, f"export --format {name} --file f", "del --prefix '' --yes") == 0
    assert not contents(client)
    assert shell(client, "import f --yes") == 0
    assert contents(client) == keys
    assert Path("f").stat().st_mode & 0o077 == 0
    assert shell(client, "export --file f") == 2, "an existing file needs --yes"


def test_import_shows_the_changes_first(client: Client, capsys: Captured) -> None:
    """It writes only after a confirmation, and deletes nothing."""
    before = {b"p/a": b"1", b"p/b": b"2", b"p/z": b"9"}
    client.transact(put=before)
    Path("f").write_text("a=1\r\nb=é\r\nc=3\r\n", "utf-16")
    assert shell(client, "import f --prefix p/ --dry-run") == 0
    assert shell(client, "import f --prefix p/") == 2
    for text in capsys.readouterr():
        assert "- add 1 key: p/c\n- change 1 key: p/b\n" in text
    assert contents(client) == before
    assert shell(client, "import f --prefix p/ --yes") == 0
    assert contents(client) == before | {b"p/b": "é".encode(), b"p/c": b"3"}


def test_import_compares_keys_on_many_pages(client: Client, capsys: Captured) -> None:
    """The second import changes only what differs, also a value of the largest size."""
    keys = {f"k{number}": "v" * 500 for number in range(2_000)}
    for letter in "xy":
        Path("f").write_text(json.dumps(keys | {"k5": letter * VALUE_BYTES_MAXIMUM}))
        assert shell(client, "import f --yes") == 0
    assert capsys.readouterr().out.endswith("done: 0 added, 1 changed, 1,999 unchanged\n")


def test_a_star_after_a_prefix_deletes_nothing(client: Client, capsys: Captured) -> None:
    """The hint has the command without it."""
    client.put("app/a", "1")
    assert shell(client, "del --prefix app/*") == 0
    assert capsys.readouterr().err.endswith("run:\ndel --prefix app/\n")
    assert contents(client) == {b"app/a": b"1"}


def test_an_imported_key_stays(client: Client, capsys: Captured) -> None:
    """It loses its time to live also if its value is the same. A lock keeps its time."""
    keys = {f"k{number:03}": "1" for number in range(200)} | {LOCK.decode(): "1 me"}
    client.transact(put={key: value for key, value in keys.items() if key < "k100"})
    client.transact(put={key: value for key, value in keys.items() if key >= "k100"})
    client.put("k150", "1", ttl=600)
    client.put(LOCK, "1 me", ttl=600)
    Path("f").write_text(json.dumps(keys))
    assert shell(client, "import f --yes --permanent --system") == 0
    assert capsys.readouterr().out == "done: 0 added, 1 changed, 200 unchanged\n"
    assert client.lifetime("k150") is None
    assert client.lifetime(LOCK) is not None
    client.delete(LOCK)
    assert shell(client, "import f --dry-run --system") == 0
    assert "Imported locks never expire" in capsys.readouterr().out


def test_a_small_import_needs_little_address_space(local: LocalCluster, client: Client) -> None:
    """No room is reserved for the largest possible file."""
    options = ("--servers", ",".join(local.addresses.values()), "--key-file", local.key_file)
    limited = ("sh", "-c", 'ulimit -v 300000; exec "$@"', "sh", sys.executable, "-m", "raftudp")
    subprocess.run([*limited, "import", "-", "--yes", *options], input=b"a=1", check=True)
    assert contents(client) == {b"a": b"1"}


def test_an_import_that_does_not_fit_changes_nothing(tmp_path: Path, capsys: Captured) -> None:
    """One that fits exactly is made, also if shorter values must make the room first."""
    small = RealCluster(tmp_path, 1, options=["--data-bytes-maximum", "100kB"])
    with chdir(tmp_path), small, small.client() as client:
        client.put("z", "v" * 90_000)
        room = 100_000 - 2 * (KEY_MEMORY_BYTES + 1)
        Path("f").write_text(f"a={'v' * (room + 1)}\nz=")
        for line in ("import f --dry-run", "import f --yes"):
            assert shell(client, line) == 1
            assert "nothing was imported from f: it needs" in capsys.readouterr().err
        assert contents(client) == {b"z": b"v" * 90_000}
        Path("f").write_text(f"a={'v' * room}\nz=")
        assert shell(client, "import f --yes") == 0


def test_unlock_ends_a_hold(client: Client, capsys: Captured) -> None:
    """The block has ended, and `locks` shows how long the hold lasts."""
    with client.lock("a", ttl=5, hold=600, owner="job"):
        pass
    assert shell(client, "locks --json") == 0
    assert 500 < last_object(capsys)["left_s"] <= 721
    assert shell(client, "unlock a --yes") == 0
    with client.lock("a", wait=False):
        pass


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (b"k" * 4097 + b"=1", "line 2, key 'kkk"),
        (b"b=\xe9", "--encoding cp1252"),
        (b"''=1", "empty"),
    ],
    ids=["long key", "encoding", "empty key"],
)
def test_a_bad_file_changes_nothing(
    client: Client, capsys: Captured, line: bytes, error: str
) -> None:
    """Not even the keys before the fault are written."""
    Path("f").write_bytes(b"a=1\n" + line)
    assert shell(client, "import f --yes") == 1
    assert error in capsys.readouterr().err
    assert not contents(client)


def test_a_write_of_another_client_is_kept(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """It comes after the keys were compared, so the user has not confirmed its loss."""
    change_all = many_keys.change_all

    def late(*arguments: Any, **options: Any) -> Any:
        client.put("k", "other")
        return change_all(*arguments, **options)

    client.put("k", "old")
    Path("f").write_text("k=new")
    monkeypatch.setattr(many_keys, "change_all", late)
    assert shell(client, "import f --yes") == 3
    assert contents(client) == {b"k": b"other"}


def test_keys_of_the_system_need_their_own_prefix(client: Client, capsys: Captured) -> None:
    """Otherwise they are not printed, deleted or imported. Locks are only printed."""
    client.transact(put={TOKEN: b"secret", LOCK: b"1 me", b"z": b"1"})
    for line in ("ls", "ls raftudp/ --values", "store", "export", "watch --count 2"):
        assert shell(client, line, f"{line} --json") == 0
        assert "secret" not in capsys.readouterr().out
    assert shell(client, "del --prefix ''") == 2
    assert b"z" in contents(client)
    assert shell(client, "del --prefix raftudp/", "del --prefix '' --yes") == 0
    assert contents(client).keys() == {TOKEN, LOCK}
    lines = ("export raftudp/system/ --file f", "del --prefix raftudp/system/", "import f --yes")
    assert shell(client, *lines) == 0
    assert TOKEN not in contents(client)
    assert shell(client, "import f --yes --system") == 0
    assert contents(client)[TOKEN] == b"secret"


def test_no_command_prints_the_record_of_a_token(
    local: LocalCluster, client: Client, capsys: Captured
) -> None:
    """Not even if the user names its key."""
    revision = client.put(TOKEN, b"secret").revision
    key = TOKEN.decode()
    for line in (
        *(f"{word} {key}" for word in ("get", "ls", "history", "export")),
        f"ls {key} --values",
        f"store {local.names[0]} {key}",
        f"watch {key} --count 1",
        f"revert {key} {revision}",
    ):
        assert shell(client, line) == shell(client, f"{line} --json") == 1
        printed = "".join(capsys.readouterr())
        assert "raftudp access list" in printed and "secret" not in printed
    assert shell(client, f"ls {key} --keys") == 0


def test_a_command_with_the_application_key_fails_without_a_traceback(
    local: LocalCluster, tmp_path: Path, capsys: Captured
) -> None:
    """After a failure the shell asks for the status, which this key does not allow."""
    key_file = tmp_path / "key"
    key_file.write_text(application_key_text(local.key_file.read_text()))
    with Client(list(local.addresses.values()), key_file=key_file, timeout=30) as application:
        assert shell(application, "get k", "status") == 1
    assert "the application key does not allow this" in capsys.readouterr().err


def test_lists_for_scripts(client: Client, capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    """They have no heading, and the exact bytes."""
    client.transact(put={b"a1": b"\xff", b"a2": b"x y", b"b": b""})
    assert shell(client, "ls a --keys", "ls a --values", "ls --count", "ls x --keys") == 0
    assert capsysbinary.readouterr().out == b"a1\na2\n\xff\nx y\n3\n"


def test_watch_without_the_contents(
    client: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first line is the first change. It does not announce a hidden one."""
    watch = client.watch

    def after_a_change(*arguments: Any, **options: Any) -> Any:
        client.transact(put={b"b": b"2", TOKEN: b"secret"})
        return watch(*arguments, **options)

    client.put("a", "1")
    monkeypatch.setattr(client, "watch", after_a_change)
    assert shell(client, "watch --changes --count 1 --json") == 0
    change = last_object(capsys)
    assert (change["key"], change["more"]) == ("b", False)


def test_history_and_revert(client: Client, capsys: Captured) -> None:
    """A deletion is a change too. Longer keys with the same beginning are left out."""
    first = client.put("h", "1").revision
    deleted = client.delete("h").revision
    client.put("h2", "other")
    assert shell(client, f"revert h {first}", f"revert h {deleted}", "history h --json") == 0
    assert [item["value"] for item in last_object(capsys)["items"]] == ["1", None, "1", None]
    assert shell(client, "revert h 1") == 1
    assert shell(client, "revert h last") == 2


def test_a_complete_history_is_only_a_table(capsys: Captured) -> None:
    """The note on how far it reaches is for histories that lack changes."""
    with LocalCluster(1) as new, new.client(timeout=30) as client:
        assert shell(client, "put a 1", "history a") == 0
    assert capsys.readouterr().out.splitlines()[-1].split()[:2] == ["write", "1"]


def test_history_says_how_far_it_reaches(client: Client, capsys: Captured) -> None:
    """After many changes, it has the present value and what came later."""
    dropped = client.put("old", "1").revision
    present = client.put("old", "2").revision
    for _ in range(HISTORY_BYTES_DEFAULT_MINIMUM // 2 // VALUE_BYTES_MAXIMUM):
        client.put("large", bytes(VALUE_BYTES_MAXIMUM))
    assert shell(client, "put new 1", "put new 2", "compare", "history old --json") == 0
    history = last_object(capsys)
    numbers = {"create_revision": dropped, "version": 2, "lease": None}
    assert history["items"] == [{"key": "old", "value": "2", "revision": present, **numbers}]
    assert history["begins_after"] >= present
    assert shell(client, "history new --json", f"revert old {dropped}") == 1
    out, error = capsys.readouterr()
    assert [item["value"] for item in json.loads(out)["items"]] == ["1", "2"]
    assert f"reaches back to revision {history['begins_after'] + 1}" in error


def test_call_and_ask(client: Client, capsys: Captured) -> None:
    """A rejected command fails with the state machine's text."""
    assert shell(client, "call 'cash ann 9'", "ask ann", "ask ann --raw", "call 'ann b 10'") == 1
    out, error = capsys.readouterr()
    assert out == "done: 9\n9\n9"
    assert "ann has only 9" in error


def test_the_keys_of_a_backup(local: LocalCluster, client: Client) -> None:
    """`inspect --keys` shows them without a cluster."""
    client.transact(put={b"a": b"1", TOKEN: b"secret"})
    program = (sys.executable, "-m", "raftudp")
    options = ("--servers", ",".join(local.addresses.values()), "--key-file", local.key_file)
    subprocess.run([*program, "backup", *options, "f"], check=True)
    lines = subprocess.check_output([*program, "inspect", "f", "--keys", "--json"]).splitlines()
    assert [(each["key"], each["value"]) for each in map(json.loads, lines[1:])] == [("a", "1")]


def test_revert_keeps_a_write_of_another_client(
    client: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It comes after the history was read."""
    transact = client.transact
    first = client.put("r", "1").revision

    def late(*arguments: Any) -> Any:
        client.put("r", "other")
        return transact(*arguments)

    monkeypatch.setattr(client, "transact", late)
    assert shell(client, "history never", f"revert r {first}") == 1
    out, error = capsys.readouterr()
    assert "never is absent, and no change of it is known" in out
    assert "another client has just changed r" in error
    assert contents(client) == {b"r": b"other"}


def test_an_import_that_fails_can_be_continued(
    client: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It says how far it came."""
    change_all = many_keys.change_all

    def failing(client: Client, changes: Iterator[Any], **options: Any) -> Any:
        yield from change_all(client, [next(changes)], **options)
        raise OutcomeUnknown("no answer", "")

    Path("f").write_text("a=1\nb=2")
    with monkeypatch.context() as patched:
        patched.setattr(many_keys, "change_all", failing)
        assert shell(client, "import f --yes") == 3
    assert "1 of 2 changes are confirmed. One change failed: no answer" in capsys.readouterr().err
    assert shell(client, "import f --yes") == 0
    assert contents(client) == {b"a": b"1", b"b": b"2"}
