"""The marker file and the memberships name servers that the administrator's list lacks.

All commands must find the same servers there, and a diagnosis must only look at them.
"""

import asyncio
import re
import shlex
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from raftudp import AsyncClient, Client, ClientError
from raftudp.client.connection import link
from raftudp.system.network.addresses import LookUp, look_up_for
from raftudp.system.network.udp import SocketAddress
from tests.suites.integration.backup_commands import on
from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.commands import call, places, raftudp
from tests.suites.integration.http_gateway.callers import gateway_process
from tests.suites.integration.moved_clusters import (
    STALE,
    THREE,
    booted,
    disks_in,
    moved,
    new_addresses,
    replacements,
    restart,
    with_same_key,
    without_stale,
)
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    id_of,
    wait_for_state,
    wait_until,
)

pytestmark = pytest.mark.timeout(300)
LOST = ("ss-0", "ss-1")
SURVIVOR = "ss-2"
NAMES = [
    pytest.param(LOST, id="same names"),
    pytest.param(("ss-3", "ss-4"), id="new names", marks=pytest.mark.release),
]
"""The names of the machines that replace `LOST`."""
FAILING_S = 1
"""The timeout of a write that must fail."""
Done = subprocess.CompletedProcess[str]


def text_of(done: Done) -> str:
    """All output of a command, in one line."""
    print(done.stdout, done.stderr)
    return " ".join(f"{done.stdout} {done.stderr}".split())


def advised(done: Done, command: str) -> list[str]:
    """The arguments of the first `raftudp COMMAND` that stands on a line of its own."""
    output = f"{done.stdout}\n{done.stderr}".replace("\\\n", " ")
    found = re.search(rf"^\s*raftudp ({command} .*)$", output, re.MULTILINE)
    assert found, output
    return shlex.split(found[1])


def gone_in(words: list[str]) -> set[str]:
    return {words[index + 1] for index, word in enumerate(words) if word == "--gone"}


def settings_of(cluster: RealCluster) -> dict[str, Any]:
    return {"key_file": cluster.key_file, "marker": str(cluster.marker_file), "timeout": TIMEOUT_S}


def contents(cluster: RealCluster) -> dict[bytes, bytes]:
    with cluster.client(timeout=TIMEOUT_S) as client:
        return {item.key: item.value for item in client.list()}


def write_to_all(cluster: RealCluster) -> None:
    with cluster.client(timeout=TIMEOUT_S) as client:
        revision = client.put("k", "real").revision
        wait_for(
            client,
            "the write on all replicas",
            lambda seen: sum(one.last_applied >= revision for one in seen.values()) == len(THREE),
        )


def recover_without_gone(cluster: RealCluster) -> Done:
    words = ("--from", SURVIVOR, "--accept-data-loss", "--yes", id_of(cluster))
    return raftudp(cluster, "recover", *words)


def check_recovered(cluster: RealCluster) -> None:
    with cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)
        assert client.get("k").value == b"real"
        assert client.epoch == 2


# -- another cluster has the address of a member --------------------------------------------------


class Neighbours(NamedTuple):
    """Two clusters with the same key."""

    real: RealCluster
    other: RealCluster
    """A working cluster at a former address of `real`."""


@contextmanager
def after_replacement(directory: Path, names: tuple[str, ...]) -> Iterator[Neighbours]:
    """Two of three machines are lost, and have empty replacements at new addresses."""
    with RealCluster(directory, 3, disks=disks_in(directory)) as old:
        write_to_all(old)
        old.kill(*LOST)

        with (
            with_same_key(old, {"ss-0": old.addresses["ss-1"]}) as other,
            replacements(old, new_addresses(*names)) as real,
        ):
            wait_until(lambda: state_of(real, SURVIVOR) != "ready")
            yield Neighbours(real, other)


def state_of(cluster: RealCluster, name: str) -> str:
    address = cluster.addresses[name]
    with cluster.client_of(name) as client:
        return client.ask_status([address], timeout=TIMEOUT_S)[address].answer.state


@pytest.fixture(scope="module", params=NAMES)
def replaced(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Neighbours]:
    with after_replacement(tmp_path_factory.mktemp("replaced"), request.param) as neighbours:
        yield neighbours


def servers_in(error: object) -> list[set[str]]:
    """The servers of each command in an error."""
    return [set(servers.split(",")) for servers in re.findall(r"--servers (\S+)", str(error))]


def open_files() -> set[str]:
    return {path.name for path in Path("/dev/fd").iterdir()}


def test_status_does_not_redirect_the_shell(replaced: Neighbours) -> None:
    real, other = replaced
    shell = ["shell", *places(real), "--timeout", FAILING_S]

    plain = call(*shell, "-c", "put shell 1")
    diagnosed = call(*shell, "--keep-going", "-c", "status", "-c", "put shell 1")
    print(plain.stderr, diagnosed.stdout, diagnosed.stderr)

    assert b"shell" not in contents(other)
    assert diagnosed.returncode == plain.returncode == 1
    assert servers_in(diagnosed.stderr) == servers_in(plain.stderr)


@pytest.mark.parametrize("diagnosis", ["explain", "status"])
def test_a_diagnosis_does_not_redirect_a_client(replaced: Neighbours, diagnosis: str) -> None:
    real, other = replaced
    constructed = []

    class OwnClient(Client):
        def __init__(self) -> None:
            constructed.append(self)
            super().__init__(real.servers, **settings_of(real))

    with OwnClient() as client, pytest.raises(ClientError) as plain:
        client.put(diagnosis, "1", timeout=FAILING_S)

    threads = set(threading.enumerate())
    files = open_files()
    with OwnClient() as client:
        getattr(client, diagnosis)()
        with pytest.raises(ClientError) as diagnosed:
            client.put(diagnosis, "1", timeout=FAILING_S)
        assert client.cluster_id != bytes.fromhex(id_of(other))

    print(plain.value, diagnosed.value)
    assert diagnosis.encode() not in contents(other)
    assert servers_in(diagnosed.value) == servers_in(plain.value)
    assert len(constructed) == 2
    wait_until(lambda: set(threading.enumerate()) <= threads and open_files() <= files)


@pytest.mark.parametrize(
    "diagnosis", ["explain", pytest.param("status", marks=pytest.mark.release)]
)
def test_a_diagnosis_does_not_redirect_an_async_client(
    replaced: Neighbours, diagnosis: str
) -> None:
    real, other = replaced
    key = f"async-{diagnosis}"
    constructed = []

    class OwnClient(AsyncClient):
        def __init__(self) -> None:
            constructed.append(self)
            super().__init__(real.servers, **settings_of(real))

    async def refused_write(*, is_diagnosed: bool) -> ClientError:
        async with OwnClient() as client:
            if is_diagnosed:
                await getattr(client, diagnosis)()
            with pytest.raises(ClientError) as refused:
                await client.put(key, "1", timeout=FAILING_S)

        assert asyncio.all_tasks() == {asyncio.current_task()}
        return refused.value

    plain = asyncio.run(refused_write(is_diagnosed=False))
    threads = set(threading.enumerate())
    files = open_files()
    diagnosed = asyncio.run(refused_write(is_diagnosed=True))

    assert key.encode() not in contents(other)
    assert servers_in(diagnosed) == servers_in(plain)
    assert len(constructed) == 2
    wait_until(lambda: set(threading.enumerate()) <= threads and open_files() <= files)


def test_why_names_the_address_of_another_cluster(replaced: Neighbours) -> None:
    real, other = replaced

    why = text_of(raftudp(real, "why"))

    assert f"nother cluster answers at {other.addresses['ss-0']}" in why
    assert not re.search(r"(?i)\bmove\b.* data directory", why)


@pytest.mark.parametrize("names", NAMES)
def test_a_recovery_beside_another_cluster(tmp_path: Path, names: tuple[str, ...]) -> None:
    with after_replacement(tmp_path, names) as (real, other):
        before = real.marker.read()
        other_before = other.marker.read()

        refused = recover_without_gone(real)
        assert "Nothing was changed" in text_of(refused)
        assert refused.returncode == 1
        assert real.marker.read() == before

        words = advised(refused, "recover")
        assert len(gone_in(words)) == len(LOST)
        done = call(*words, "--yes", id_of(real))
        assert done.returncode == 0, text_of(done)

        check_recovered(real)
        assert other.marker.read() == other_before
        with other.client(timeout=TIMEOUT_S) as client:
            assert client.list() == []
            assert client.epoch == 1
            assert client.cluster_id.hex() == id_of(other)


def test_a_working_cluster_keeps_the_writes_of_its_clients(tmp_path: Path) -> None:
    """The clients list one server, and find the address of the other cluster in its membership."""
    with RealCluster(tmp_path, 3) as real:
        real.kill("ss-1")
        expected = {}

        with with_same_key(real, {"ss-1": real.addresses["ss-1"]}) as other:
            with real.client_of("ss-0", timeout=TIMEOUT_S) as client:
                client.put("before", "1")

            for diagnosis in ("status", "explain"):
                with Client([real.addresses["ss-0"]], **settings_of(real)) as client:
                    getattr(client, diagnosis)()
                    client.put(diagnosis, "1")
                expected[diagnosis.encode()] = b"1"

            assert contents(other) == {}

        assert contents(real) == {b"before": b"1", **expected}


# -- the cluster has moved ------------------------------------------------------------------------


class Move(NamedTuple):
    old: RealCluster
    """Its machines are off."""
    new: RealCluster
    backup: str


@pytest.fixture(scope="module")
def move(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Move]:
    """A cluster that has moved to new machines under the same names."""
    directory = tmp_path_factory.mktemp("move")
    with without_stale(directory, 3) as old, moved(old, THREE) as new:
        backup = str(directory / "backup")
        assert on(new, "backup", backup).returncode == 0
        with new.client(timeout=TIMEOUT_S) as client:
            client.put("k", "late")
        yield Move(old, new, backup)


def test_the_live_page_finds_a_moved_cluster(move: Move) -> None:
    """The gateway lists the old machines, which have booted with their old disks."""
    old, new, _ = move
    with booted(old, old.marker_file) as again:
        wait_for_state(again, STALE, "quorum-lost")

        with gateway_process(old, "--marker", str(old.marker_file)) as (http, _):
            why = http("GET /page/cluster")["why"]
            print(why)
            assert "raftudp recover" not in str(why)
            assert "Quorum lost" not in str(why)
            assert "The cluster works" in str(why)
            assert all(address in str(why) for address in new.addresses.values())


@pytest.mark.parametrize("command", ["init", "restore"])
def test_erased_machines_get_no_second_cluster(move: Move, command: str) -> None:
    old, new, backup = move
    before = old.marker.read()
    words = ["--after-total-loss", id_of(old), "--yes", id_of(old)]
    if command == "restore":
        words.append(backup)

    with replacements(old, old.addresses) as erased:
        done = raftudp(erased, command, *words)
        error = text_of(done)

        assert done.returncode == 1
        assert erased.marker.read() == old.marker.read() == before
        assert any(address in error for address in new.addresses.values())
        assert "marker file of their own" in error

    assert contents(new) == {b"k": b"late"}


def test_a_deliberate_copy_has_its_own_marker_file(move: Move) -> None:
    """The empty servers restart as the refusal says."""
    old, new, backup = move
    before = old.marker.read()

    with replacements(old, old.addresses) as copy:
        copy.kill(*THREE)
        copy.marker_file.unlink()
        copy.start(*THREE)

        done = raftudp(copy, "restore", backup)
        assert done.returncode == 0, text_of(done)
        assert contents(copy) == {b"k": b"early"}
        assert id_of(copy) != id_of(old)

        restart(new)
        assert contents(new) == {b"k": b"late"}
        assert old.marker.read() == before


@pytest.mark.parametrize("command", ["restore", pytest.param("init", marks=pytest.mark.release)])
def test_a_total_loss_at_new_addresses_needs_no_gone(tmp_path: Path, command: str) -> None:
    backup = str(tmp_path / "backup")
    with RealCluster(tmp_path, 3) as old:
        write_to_all(old)
        assert on(old, "backup", backup).returncode == 0

    lost_id = id_of(old)
    words = ["--after-total-loss", lost_id, "--yes", lost_id]
    if command == "restore":
        words.append(backup)

    with replacements(old, new_addresses(*THREE)) as new:
        wait_for_state(new, "ss-0", "total-loss")
        why = text_of(raftudp(new, "why"))

        done = raftudp(new, command, *words)
        confirmation = text_of(done)
        assert done.returncode == 0
        assert contents(new) == ({b"k": b"real"} if command == "restore" else {})

    assert "--after-total-loss" in why
    assert "--gone" not in why
    for address in old.addresses.values():
        assert address in why
        assert address in confirmation


# -- members that the administrator can't reach ---------------------------------------------------


def test_a_silent_member_may_answer_at_another_address(tmp_path: Path) -> None:
    """The old ports stand for private addresses, and the new ones for public addresses."""
    with RealCluster(tmp_path, 3, disks=disks_in(tmp_path)) as old:
        write_to_all(old)
        old.kill(*LOST)
        private = {old.addresses[name] for name in LOST}

        with replacements(old, new_addresses(*LOST)) as public:
            wait_for_state(public, SURVIVOR, "quorum-lost")
            why = raftudp(public, "why")
            refused = recover_without_gone(public)
            assert refused.returncode == 1

            words = advised(refused, "recover")
            assert gone_in(words) == gone_in(advised(why, "recover")) == private
            done = call(*words, "--yes", id_of(old))
            assert done.returncode == 0, text_of(done)
            check_recovered(public)

    for text in map(text_of, (why, refused, done)):
        assert "may be the same machine" in text
        assert not re.search(r"\b(Start|Keep) 127\.", text)


def test_only_the_replicas_resolve_the_names_of_members(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def look_up_with(family: int) -> LookUp:
        look_up = look_up_for(family)

        def look_up_here(host: str, port: int) -> list[SocketAddress]:
            if host == "localhost":
                raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
            return look_up(host, port)

        return look_up_here

    numeric = new_addresses(*THREE)
    named = {name: at.replace("127.0.0.1", "localhost") for name, at in numeric.items()}
    with RealCluster(tmp_path, named, listen=numeric) as cluster:
        write_to_all(cluster)
        monkeypatch.setattr(link, "look_up_for", look_up_with)

        with Client([numeric[SURVIVOR]], **settings_of(cluster)) as client:
            assert sorted(one.name for one in client.status() if one.answer) == list(THREE)
        with Client([numeric[SURVIVOR]], **settings_of(cluster)) as client:
            explanation = client.explain()
            assert sorted(one.name for one in explanation.servers) == list(THREE)
            assert explanation.cause == "none", explanation

        cluster.restart(*LOST)
        cluster.wait_until_started()

        cluster.addresses = numeric  # the administrator's list
        wait_for_state(cluster, SURVIVOR, "quorum-lost")
        with Client([numeric[SURVIVOR]], **settings_of(cluster)) as client:
            explanation = client.explain()
            assert explanation.cause == "quorum-lost", explanation
            assert "--gone" not in explanation.command

        words = advised(raftudp(cluster, "why"), "recover")
        assert gone_in(words) == set()
        done = call(*words, "--yes", id_of(cluster))
        assert done.returncode == 0, text_of(done)
        check_recovered(cluster)
