"""Revisions, leases and the feature level in the shell, on real replicas."""

import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client, Compacted
from raftudp.client.keys.watches import Position
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.limits import LIST_ITEMS_MAXIMUM
from raftudp_shell.running.commands import watch
from tests.suites.integration.captured_shell import Shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment, wait_until

pytestmark = [pytest.mark.timeout(300), pytest.mark.usefixtures("high_revisions")]


@pytest.fixture
def client(emptied_client: Client) -> Client:
    return emptied_client


def test_reads_at_a_revision(client: Client, shell: Shell) -> None:
    """With the numbers that the key had then."""
    other = client.put("b", "0").revision
    first = client.put("a", "1").revision
    second = client.put("a", "2").revision
    assert shell(f"get a --revision {first}") == f"a = 1  (revision {first})\n"
    assert shell(f"get a --revision {other}") == f"a was absent at revision {other}\n"
    assert shell("get a --details") == (
        f"a = 2  (revision {second}, create revision {first}, version 2, no lease)\n"
    )
    assert shell(f"ls --values --revision {first}") == "1\n0\n"
    assert shell.errors == f"keys at revision {first}\n"
    assert shell(f"export a --format env --revision {first}") == "a=1\n"
    listed = shell.json("ls a")
    numbers = {"revision": second, "create_revision": first, "version": 2, "lease": None}
    assert (listed["revision"], listed["items"]) == (
        second,
        [{"key": "a", "value": "2", **numbers}],
    )
    assert shell.json("get a").items() >= numbers.items()
    assert shell("ls a --details").split()[-5:] == [str(second), str(first), "2", "-", "no"]
    for command in ("get a", "ls", "export"):
        assert not shell(f"{command} --revision {second + 1_000}", status=1)
        for wrong in ("0", "-1", "last", "9" * 30):
            shell(f"{command} --revision {wrong}", status=2)


def test_revisions_are_not_taken_for_log_indexes(client: Client, shell: Shell) -> None:
    """Not by `history`, `revert`, `watch` and `store`."""
    first = client.put("h", "1").revision
    second = client.put("h", "2").revision
    items = shell.json("history h")["items"]
    assert [(item["revision"], item["version"]) for item in items] == [(first, 1), (second, 2)]
    third = shell.json(f"revert h {first}")["revision"]
    assert shell("watch h --count 1") == f"h = 1  (revision {third})\n"
    assert shell.errors == f"keys at revision {third}\n"
    stored = shell.json("store ss-0")
    assert stored["applied_index"] == shell.json("status")["last_applied"] < 10**9
    assert stored["revision"] == third


def test_a_watch_that_cannot_continue_advises_a_command(
    client: Client, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The shell has no `after`, which the client's own advice names."""
    page = client.read_page("")
    assert page.cluster is not None
    other = Position(page.cluster._replace(cluster_id=bytes(range(16))), page.revision)
    monkeypatch.setattr(watch, "watch_position", lambda *_: str(other))
    shell("watch --changes", status=1)
    assert "can't continue" in shell.errors and "`after`" not in shell.errors
    assert "Run 'watch' again" in shell.errors


@pytest.mark.parametrize("command", ["export --format env", "ls --values", "store ss-0"])
def test_all_pages_show_one_moment(
    client: Client, shell: Shell, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    """A transaction changes the first key and the last one after each page."""
    keys = [f"k{number:04}" for number in range(LIST_ITEMS_MAXIMUM + 1)]
    client.transact(put=dict.fromkeys(keys, "old"))
    read_page = client.read_page

    def read_and_change(*arguments: Any, **options: Any) -> Any:
        page = read_page(*arguments, **options)
        client.transact(put={keys[0]: "new", keys[-1]: "new"})
        return page

    monkeypatch.setattr(client, "read_page", read_and_change)
    assert shell(command).count("old") == len(keys)


def test_an_export_that_loses_its_revision_leaves_no_file(
    client: Client, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It never continues with the keys of another moment."""
    client.transact(put={f"k{number}": "1" for number in range(LIST_ITEMS_MAXIMUM + 1)})
    read_page = client.read_page

    def only_the_first(prefix: bytes, after: bytes | None = None, **options: Any) -> Any:
        if after is not None:
            raise Compacted
        return read_page(prefix, **options)

    monkeypatch.setattr(client, "read_page", only_the_first)
    shell("export --file f", status=1)
    assert "incomplete" in shell.errors and not list(Path().iterdir())


def test_the_life_of_a_lease(client: Client, shell: Shell) -> None:
    """Its ID is that of the Python client, in hexadecimal. It gets no margin."""
    lease = shell("lease grant 1h --raw").removesuffix("\n")
    assert client.leases() == [int(lease, 16)] and shell("lease list", "lease") == 2 * f"{lease}\n"
    shell(f"put a 1 --lease {lease}", f"put b 1 --new --lease {lease}", f"put c 1 --lease {lease}")
    shell("put a 2 --keep-lease", "submit compare b 1 2 --keep-lease", "put c 2")
    assert shell.json("get a")["lease"] == shell.json(f"lease renew {lease}")["lease"] == lease
    assert re.search(rf"\(expires in (1h|5\w+), with its lease {lease}\)\n", shell("get a --ttl"))
    assert shell(f"lease show {lease}").endswith("has 2 keys\na\nb\n")
    shown = shell.json(f"lease show {lease}")
    assert (shown["ttl_s"], shown["keys"]) == (3_600, ["a", "b"])
    revoked = shell.json(f"lease revoke {lease}")
    assert (shell("ls --keys"), revoked["revision"]) == ("c\n", client.list().revision)
    assert shell.json(f"lease show {lease}", status=1).keys() == {*shown, "error"}
    assert shell.json(f"lease revoke {lease}", status=1).keys() == {*revoked, "error"}
    for command in ("lease renew", "lease keep-alive", "put a 1 --lease"):
        shell(f"{command} {lease}", status=1)
        assert f"there is no lease {lease}" in shell.errors


@pytest.mark.parametrize(
    "line",
    [
        *("lease grant 1.5", "lease grant 0", "lease grant soon", "lease grant inf"),
        *("lease show 0", "lease revoke xyz", f"lease renew {'f' * 16}", "put a 1 --lease ''"),
        *("put a 1 --lease 1f --ttl 5", "put a 1 --lease 1f --keep-lease"),
        *("get a --ttl --revision 5", "ls --keys --details"),
    ],
)
def test_wrong_usage(shell: Shell, line: str) -> None:
    """The exit status is 2."""
    shell(line, status=2)


@pytest.mark.parametrize("typed", ["0", "1500ms", "9999999d"])
def test_a_wrong_time_of_a_lease_is_named_as_it_was_typed(shell: Shell, typed: str) -> None:
    """And not as a number of seconds with a fraction."""
    shell(f"lease grant {typed}", status=2)
    assert "whole number of seconds" in shell.errors and f"not '{typed}'" in shell.errors


@pytest.mark.parametrize("is_revoked", [False, True])
def test_keep_alive(real: RealCluster, client: Client, is_revoked: bool) -> None:
    """It outlasts a longer lease. Then Ctrl-C ends it well, and a revocation with a failure."""
    lease = client.grant_lease(9)
    options = ["--servers", real.servers, "--key-file", str(real.key_file)]
    command = [sys.executable, "-m", "raftudp", "lease", "keep-alive", f"{lease.id:x}", *options]
    with subprocess.Popen(command, env=clean_environment(), stdout=subprocess.PIPE) as keeper:
        try:
            assert b"until Ctrl-C" in keeper.stdout.readline()
            if is_revoked:
                client.revoke_lease(lease)
            else:
                client.grant_lease(10)
                wait_until(lambda: client.leases() == [lease.id])
                keeper.send_signal(signal.SIGINT)
            assert keeper.wait(TIMEOUT_S) == is_revoked
        finally:
            keeper.kill()


def test_export_and_import_treat_leases_as_times_to_live(client: Client, shell: Shell) -> None:
    """Imported keys stay, whether their values change or not, and both commands say so."""
    lease = client.grant_lease(600)
    client.put("leased", "1", lease=lease)
    client.put("timed", "1", ttl=600)
    client.put("changed", "1")
    assert shell.json("export --file f")["revision"] == client.list().revision
    assert Path("f").read_text().count('"expires": true') == 2
    client.put("changed", "2", lease=lease)
    shell("import f --dry-run", status=1)
    assert "it marks 2 keys, such as 'leased', as expiring" in shell.errors
    assert "lease or time to live is removed from 3 keys" in shell("import f --dry-run --permanent")
    shell("import f --yes --permanent")
    assert [client.lifetime(key) for key in ("leased", "timed", "changed")] == [None] * 3


def test_a_new_cluster_has_the_newest_level(shell: Shell) -> None:
    """So `level raise` works in a script without `--yes`."""
    assert shell.json("level")["level"] == shell.json("level raise")["level"] == LEVEL_SUPPORTED


def test_the_time_of_a_counter_has_no_margin(client: Client, shell: Shell) -> None:
    client.increment("counter", ttl=3_600)
    client.put("number", "1", ttl=3_600)
    client.increment("number", ttl=60)
    assert re.search(r"\(expires in \w+\)\n", shell("get counter --ttl"))
    assert "margin" in shell("get number --ttl")
