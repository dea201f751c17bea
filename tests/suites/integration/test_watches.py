"""Watches and mirrors on real sockets and with real replicas."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import AsyncClient, Change, Client, ClientError, NoAnswer
from raftudp.client.client_base import state_of
from tests.child_programs import run_program
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    free_ports,
    patiently,
    wait_until,
)
from tests.suites.integration.scripted_servers import KEY, ScriptedServers
from tests.suites.integration.writers import Writers
from tests.suites.manual import block

pytestmark = pytest.mark.timeout(300)
LONG_S = 600.0
"""Longer than a test may take, so that no watch ends by its timeout."""


@pytest.fixture
def client() -> Iterator[Client]:
    """A client of replicas that never answer a quiet watch."""
    with (
        ScriptedServers() as servers,
        Client(servers.addresses, key=KEY, timeout=LONG_S) as running,
    ):
        running.put("a", "1")
        yield running


def test_ctrl_c_ends_a_watch_at_once(client: Client) -> None:
    """Afterwards it can go on: nothing was lost."""
    watch = client.watch()
    assert next(watch).value == b"1"
    main = threading.get_ident()
    threading.Timer(0.2, lambda: signal.pthread_kill(main, signal.SIGINT)).start()
    with pytest.raises(KeyboardInterrupt):
        next(watch)
    client.put("a", "2")
    assert next(watch).value == b"2"


def test_closing_a_watch_ends_its_loop(client: Client) -> None:
    """Also from another thread. Other watches of the client continue."""
    watch = client.watch()
    other = client.watch()
    assert next(watch).value == b"1"
    threading.Timer(0.2, watch.close).start()
    assert list(watch) == []
    assert next(other).value == b"1"


def test_closing_the_client_ends_its_watches(client: Client) -> None:
    """With an error, as for other calls."""
    watch = client.watch("b")
    threading.Timer(0.2, client.close).start()
    with pytest.raises(ClientError, match="closed"):
        next(watch)
    with pytest.raises(ClientError, match="closed"):
        next(watch)


def test_a_forked_process_needs_a_watch_of_its_own(client: Client) -> None:
    """It is told so, and the parent's watch continues."""
    watch = client.watch("a")
    child = os.fork()
    if child == 0:
        try:
            next(watch)
        except ClientError as error:
            os._exit(0 if "forked" in str(error) else 2)
        finally:
            os._exit(3)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert next(watch).value == b"1"


def test_a_watch_without_replicas_raises_after_the_timeout() -> None:
    """It never waits for ever."""
    nowhere = f"127.0.0.1:{free_ports(1)[0]}"
    with Client(nowhere, key=KEY, timeout=0.3) as client, pytest.raises(NoAnswer):
        next(client.watch())


async def test_an_async_watch(client: Client) -> None:
    """It can be closed, cancelled, and continued by another one."""
    async with AsyncClient(state_of(client).thread.link.servers, key=KEY) as own:
        async with own.watch("a") as watch:
            assert await anext(watch) == Change(b"a", b"1", 2, more=False)
            waiting = asyncio.ensure_future(anext(watch))
            await asyncio.sleep(0.05)
            waiting.cancel()
            with pytest.raises(asyncio.CancelledError):
                await waiting
            await own.put("a", "2")
            assert (await anext(watch)).value == b"2"
            position = watch.position
            asyncio.get_running_loop().call_later(0.1, lambda: asyncio.ensure_future(watch.close()))
            assert [change async for change in watch] == []
        await own.delete("a")
        later = own.watch("a", after=position)
        assert (await anext(later)).value is None


class Follower:
    """A thread that records what a watch yields."""

    def __init__(self, client: Client, prefix: str) -> None:
        self._watch = client.watch(prefix)
        self.seen: list[Change] = []
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def _follow(self) -> None:
        for change in self._watch:
            self.seen.append(change)

    def end(self) -> None:
        self._watch.close()
        self._thread.join()


def test_replicas_are_killed_while_clients_watch(tmp_path: Path) -> None:
    """Each watch yields every write once and in order, and a mirror has the same contents."""
    names = ["ss-0", "ss-1", "ss-2"]
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *names)
        clients = [cluster.client(timeout=TIMEOUT_S) for _ in range(3)]
        client.put("w", "")
        followers = [Follower(one, "w") for one in clients]
        wait_until(lambda: all(one.seen for one in followers))  # the contents are ordered by key
        with client.mirror("w") as mirror:
            with Writers(client, 2) as writers:
                for name in names:
                    writers.wait_for_more(50, TIMEOUT_S)
                    cluster.kill(name)
                    writers.wait_for_more(50, TIMEOUT_S)
                    cluster.start(name)
                    wait_for_voters(client, *names)
            written = [(item.revision, item.key, item.value) for item in client.list("w")]
            for _ in patiently():
                if all(len(one.seen) >= len(written) for one in followers):
                    break
            for one in followers:
                one.end()
                assert [(c.revision, c.key, c.value) for c in one.seen] == sorted(written)
            for _ in patiently():
                if len(mirror) == len(written):
                    break
            assert dict(mirror) == {key: value for _, key, value in written}
            assert mirror.age < TIMEOUT_S
        for one_client in clients:
            one_client.close()


def test_the_example_of_the_manual(tmp_path: Path) -> None:
    """As it stands, with other addresses. Ctrl-C ends it."""
    example = block("guides/python/watches.md", "client.watch(").text
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        client.put("settings/a", "1")
        arguments = f"{cluster.addresses!r}, key_file={str(cluster.key_file)!r}"
        example = example.replace("Client()", f"Client({arguments})")
        program = subprocess.Popen(
            [sys.executable, "-u", "-c", example],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=clean_environment(),
        )
        assert program.stdout is not None
        assert program.stdout.readline() == "b'settings/a' b'1'\n"
        client.delete("settings/a")
        assert program.stdout.readline() == "b'settings/a' None\n"
        program.send_signal(signal.SIGINT)
        _, errors = program.communicate(timeout=TIMEOUT_S)
        assert errors.endswith("KeyboardInterrupt\n")


def test_the_shell_watches(tmp_path: Path) -> None:
    """`--json` prints each change at once. Ctrl-C is the normal end, and a closed pipe ends it."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        note = f"keys at revision {client.put('a', '1').revision}\n"
        shell = [sys.executable, "-m", "raftudp_shell", "--servers", cluster.servers]
        shell += ["--key-file", str(cluster.key_file)]
        watching = subprocess.Popen(
            [*shell, "--json", "-c", "watch a"],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=clean_environment(),
        )
        assert watching.stdout is not None
        assert json.loads(watching.stdout.readline())["value"] == "1"
        client.put("a", "2")
        assert json.loads(watching.stdout.readline())["value"] == "2"
        watching.send_signal(signal.SIGINT)
        assert watching.communicate(timeout=TIMEOUT_S) == ("", note)
        assert watching.returncode == 0
        counted = run_program(
            [*shell, "-c", "watch --count 1", "-c", "get a"], env=clean_environment(), check=True
        )
        assert counted.stdout.count("a = 2") == 2
