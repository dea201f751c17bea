"""A key that should expire does not become permanent unnoticed."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

import raftudp
from raftudp import AsyncClient, Client
from raftudp.client import calls, many_keys
from raftudp.client.keys.keyspace import Keyspace
from raftudp.limits import VALUE_BYTES_MAXIMUM
from tests.shell.running import as_at_a_terminal
from tests.suites.integration.captured_shell import Shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment

pytestmark = [pytest.mark.timeout(120), pytest.mark.usefixtures("high_revisions")]
Call = Callable[..., Any]


@pytest.fixture
def client(emptied_client: Client) -> Client:
    return emptied_client


@pytest.fixture(params=["blocking", "asyncio"])
def call(request: pytest.FixtureRequest, real: RealCluster, client: Client) -> Call:
    """Calls a method of each kind of client, by its name."""

    async def awaited(name: str, *values: Any, **options: Any) -> Any:
        async with AsyncClient(real.servers, key_file=real.key_file, timeout=TIMEOUT_S) as other:
            return await getattr(other, name)(*values, **options)

    if request.param == "blocking":
        return lambda name, *values, **options: getattr(client, name)(*values, **options)
    return lambda *values, **options: asyncio.run(awaited(*values, **options))


@pytest.mark.parametrize("option", ["keep_lease", "lease", "ttl", "timeout"])
def test_must_exist_creates_no_key(client: Client, call: Call, option: str) -> None:
    """A key that exists is written as without it, also with the largest values."""
    old = client.grant_lease(600).id
    new = client.grant_lease(600).id
    options = {option: {"keep_lease": True, "lease": new}.get(option, 600), "must_exist": True}
    value = b"2" * VALUE_BYTES_MAXIMUM
    client.put("a", b"1" * VALUE_BYTES_MAXIMUM, lease=old)
    written = call("put", "a", value, **options)
    assert (item := client.get("a")) == (b"a", value, written.revision)
    assert item.lease == {"keep_lease": old, "lease": new}.get(option, 0)
    assert (client.lifetime("a") is None) == (option == "timeout")
    client.delete("a")
    with pytest.raises(raftudp.KeyNotFound):
        call("put", "a", "3", **options)
    assert client.get("a") is None


def test_must_exist_with_a_time_to_live_is_atomic(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It needs a read. The key is changed after the first one, and deleted after the second."""
    client.put("a", "1")
    ask = Keyspace.call
    others = [lambda: client.delete("a"), lambda: client.put("a", "2")]

    async def disturbed(*values: Any) -> Any:
        if isinstance(result := await ask(*values), raftudp.Found) and others:
            others.pop()()
        return result

    monkeypatch.setattr(Keyspace, "call", disturbed)
    with pytest.raises(raftudp.KeyNotFound):
        client.put("a", "3", ttl=600, must_exist=True)
    assert client.get("a") is None and not others


def test_an_update_keeps_a_lease_and_creates_no_key(client: Client, call: Call) -> None:
    """Also if the lease ends between the read and the write."""
    lease = client.grant_lease(600)
    client.put("a", "1", lease=lease)
    client.put("timed", "1", ttl=600)
    assert call("update", "a", lambda _: "2", keep_lease=True).lease == lease.id
    assert call("update", "timed", lambda _: "2", keep_lease=True).value == b"2"
    assert client.get("a").lease == lease.id and client.lifetime("timed")
    with pytest.raises(raftudp.KeyNotFound):
        call("update", "a", lambda _: str(client.revoke_lease(lease)), keep_lease=True)
    assert client.get("a") is None


def test_must_exist_in_the_shell(client: Client, shell: Shell) -> None:
    """It fails like the other conditions: without `error`."""
    shell("put a 1 --ttl 600", "put a 2 --keep-lease --must-exist", "put a 3 --keep-lease")
    assert client.lifetime("a") and not shell.errors
    assert "b is absent" in shell("put b 1 --keep-lease --must-exist", status=1)
    refused = shell.json("put b 1 --must-exist", status=1)
    assert refused["outcome"] == "not done" and "error" not in refused
    shell("put b 1 --must-exist --new", status=2)
    assert client.get("b") is None


@pytest.mark.parametrize("option", ["--lease ''", "--lease=", "--lease", "--lease 0", "--ttl ''"])
def test_an_empty_variable_writes_no_key(client: Client, shell: Shell, option: str) -> None:
    """It does not mean that the key stays."""
    shell(f"put a 1 {option}", status=2)
    assert client.get("a") is None


def test_a_transaction_names_the_keys_that_now_stay(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """At a terminal, as the commands for one key do."""
    as_at_a_terminal(monkeypatch)
    monkeypatch.setattr("raftudp_shell.running.lifetimes.EXPIRY_HINT_TIMEOUT_S", TIMEOUT_S)
    shell("put a 1 --ttl 600", "submit transaction 'write b 2' 'write a 2'")
    assert "'a'" in shell.errors and "'b'" not in shell.errors


def test_an_import_finds_each_time_to_live_with_few_questions(
    shell: Shell, client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It does not ask for the keys between them."""
    keys = [f"k{number:04}" for number in range(1_000)]
    client.transact(put=dict.fromkeys(keys, "1"))
    for key in ("k0300", "k0301", "k0600-not-imported", "k0999"):
        client.put(key, "1", ttl=600)
    (tmp_path / "f").write_text("".join(f"{key}=1\n" for key in keys))
    asked = Mock(wraps=calls.lifetime)
    monkeypatch.setattr(calls, "lifetime", asked)
    shell(f"import '{tmp_path}/f' --yes --permanent")
    assert "removed from 3 keys, such as 'k0300'" in shell.errors and asked.call_count < 200
    assert many_keys.keys_with_ttl(client, (item.key for item in client.list("k"))) == {
        b"k0600-not-imported"
    }


def test_keep_alive_says_that_it_has_outlived_its_script(real: RealCluster, client: Client) -> None:
    """It goes on, because `nohup` has this purpose."""
    lease = client.grant_lease(9)
    options = ["--servers", real.servers, "--key-file", str(real.key_file)]
    command = [sys.executable, "-m", "raftudp", "lease", "keep-alive", f"{lease.id:x}", *options]
    pipes: Any = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    words = ["sh", "-c", '"$@" & read line', "sh", *command]
    with subprocess.Popen(words, env=clean_environment(), **pipes) as script:
        assert b"until Ctrl-C" in script.stdout.readline()
        script.kill()
        script.wait()
        client.revoke_lease(lease)
        errors = script.stderr.read()
    assert b"raftudp lease run" in errors and b"there is no lease" in errors


def test_an_export_asks_for_few_times_to_live(
    client: Client, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each takes a request, which costs much more than the export of its key."""
    client.transact(put={f"a{number}": "" for number in range(100)})
    client.put("b", "1", ttl=600)
    asked = Mock(wraps=calls.lifetime)
    monkeypatch.setattr(calls, "lifetime", asked)

    assert shell("export").count('"expires": true') == 1
    assert asked.call_count < 5
