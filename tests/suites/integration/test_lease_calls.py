"""The leases of both Python clients, on real replicas."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from raftudp import AsyncClient, Client, InvalidRequest, Lease, LeaseExists, LeaseNotFound
from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import blocking
from raftudp.client.keys.failures import ReservedKey
from raftudp.core.store.keys.commands import PutKey
from raftudp.formats.wire.keys import application_key_text
from raftudp.limits import KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM
from tests.suites.integration.replicas import (
    LONG_S,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    wait_until,
)

pytestmark = pytest.mark.timeout(300)


def test_leases_outlive_their_time_and_the_leader(tmp_path: Path) -> None:
    """A thousand of them, with one more thread. A lease that nothing renews expires meanwhile."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        threads = len(sys._current_frames())
        with ExitStack() as blocks:
            leases = [blocks.enter_context(client.lease(ttl=10)) for _ in range(1_000)]
            client.put("kept", "1", lease=leases[0])
            client.put("not renewed", "1", lease=client.grant_lease(11))
            assert len(sys._current_frames()) <= threads + 1
            cluster.kill(cluster.leader(client))
            wait_until(lambda: client.get("not renewed") is None)
            assert not any(lease.lost.is_set() for lease in leases)
            assert set(client.leases()) == {lease.id for lease in leases}
            assert [(item.key, item.lease) for item in client.list()] == [(b"kept", leases[0].id)]
        assert client.leases() == client.list() == []
        wait_until(lambda: len(sys._current_frames()) <= threads)


def test_an_exception_revokes_the_lease(client: Client) -> None:
    """A later write with it fails."""
    with pytest.raises(KeyboardInterrupt), client.lease(LONG_S) as lease:  # noqa: PT012 (block)
        client.put("k", "1", lease=lease)
        raise KeyboardInterrupt
    with pytest.raises(LeaseNotFound):
        client.put("k", "1", lease=lease)


def test_a_waiting_holder_learns_of_a_revocation(client: Client) -> None:
    """The end of the block raises nothing."""
    with client.lease(3) as lease:
        client.revoke_lease(lease.id)
        assert lease.lost.wait(TIMEOUT_S)


def test_a_lease_is_lost_by_the_clock_if_no_server_answers(tmp_path: Path) -> None:
    """Waiting threads and tasks are woken."""

    async def hold(cluster: RealCluster, other: Lease) -> None:
        client = AsyncClient(cluster.servers, key_file=cluster.key_file, timeout=TIMEOUT_S)
        async with client, client.lease(2) as lease:
            cluster.kill("ss-0")
            await asyncio.gather(lease.lost.wait(), asyncio.to_thread(other.lost.wait))
            for each in (lease, other):
                with pytest.raises(LeaseNotFound, match="no renewal was confirmed"):
                    each.check()

    with (
        RealCluster(tmp_path, 1) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
        client.lease(2) as lease,
    ):
        asyncio.run(hold(cluster, lease))


@pytest.mark.parametrize("do_blocks_end", [False, True])
def test_close_revokes_the_leases_of_other_threads(
    real: RealCluster, client: Client, do_blocks_end: bool
) -> None:
    """Also if their blocks end at the same moment, because they were told."""
    holder = real.client()
    entered = threading.Barrier(9)
    may_end = threading.Event()

    def hold() -> None:
        with holder.lease(LONG_S) as lease:
            entered.wait()
            lease.lost.wait()
            assert do_blocks_end or may_end.wait(TIMEOUT_S)

    with ThreadPoolExecutor(8) as pool:
        held = [pool.submit(hold) for _ in range(8)]
        entered.wait(TIMEOUT_S)
        holder.close()
        left = client.leases()
        may_end.set()
    assert not left and not any(each.result() for each in held)


PROGRAMS = {
    "a daemon thread": """
client, entered = Client(*arguments, key_file=key), threading.Event()
def hold():
    with client.lease(600):
        entered.set()
        time.sleep(600)
threading.Thread(target=hold, daemon=True).start()
entered.wait()
""",
    "a task": """
async def hold(entered):
    async with AsyncClient(*arguments, key_file=key) as client, client.lease(600):
        entered.set()
        await asyncio.sleep(600)
async def main():
    task = asyncio.create_task(hold(entered := asyncio.Event()))
    await entered.wait()
asyncio.run(main())
""",
    "a forked child": """
with Client(*arguments, key_file=key) as client, client.lease(600) as lease:
    if not os.fork():
        sys.exit(not lease.lost.is_set())
    assert os.wait()[1] == 0
    client.renew_lease(lease)
""",
}


@pytest.mark.usefixtures("client")
@pytest.mark.parametrize("name", PROGRAMS)
def test_the_end_of_a_program_revokes_its_leases(real: RealCluster, name: str) -> None:
    """The end of a forked child does not."""
    head = "import asyncio, os, sys, threading, time\nfrom raftudp import *\n"
    program = f"{head}key, *arguments = sys.argv[1:]{PROGRAMS[name]}"
    command = [sys.executable, "-Wignore", "-c", program, real.key_file, real.servers]
    ended = subprocess.run(command, env=clean_environment(), capture_output=True, check=False)
    assert (ended.returncode, ended.stderr) == (0, b"")


def test_the_application_key_reaches_no_key_of_raftudp_by_a_lease(
    real: RealCluster, client: Client
) -> None:
    """It has all lease calls. But no such key can get a lease, which would list or delete it."""
    key = application_key_text(real.key_file.read_text())
    with Client(real.servers, key=key) as application, application.lease(LONG_S) as lease:
        application.put("k", "1", lease=lease)
        for name in (b"raftudp/system/tokens/a", b"raftudp/lock/raftudp-restore"):
            for each in (application, client):
                with pytest.raises(InvalidRequest, match="belong to raftudp"):
                    each.put(name, "1", lease=lease)
                with pytest.raises(ReservedKey):  # the replicas refuse it too
                    blocking(keyspace_of(each).put(PutKey(name, b"1", lease.id)))
        assert application.lease_info(lease, keys=True).keys == (b"k",)
        assert application.leases() == [application.renew_lease(lease).id]


def test_the_blocking_client_can_choose_an_id(client: Client) -> None:
    """A refused block leaves the existing lease alone."""
    with client.lease(LONG_S, lease_id=7):
        with pytest.raises(LeaseExists), client.lease(lease_id=7):
            pass
        with pytest.raises(LeaseExists):
            client.grant_lease(LONG_S, lease_id=7)
        assert client.leases() == [7]


def test_the_blocking_client_can_keep_a_lease_alive(client: Client) -> None:
    """The lease stays after the block."""
    with client.keep_lease_alive(client.grant_lease(LONG_S).id) as lease:
        assert lease.ttl == LONG_S and lease.left_s
    client.revoke_lease(lease)
    for absent in (lease, 0):
        with pytest.raises(LeaseNotFound), client.keep_lease_alive(absent):
            pass


def test_the_largest_value_can_keep_its_lease(client: Client) -> None:
    """With each kind of condition, and with the longest key."""
    key = "k" * KEY_BYTES_MAXIMUM
    old = b"a" * VALUE_BYTES_MAXIMUM
    new = b"b" * VALUE_BYTES_MAXIMUM
    with client.lease(LONG_S) as lease:
        assert not client.compare_and_set(key, "", new, keep_lease=True)
        assert client.compare_and_set(key, None, new, keep_lease=True)
        assert client.compare_and_set(key, new, old, lease=lease)
        assert not client.compare_and_set(key, None, new, keep_lease=True)
        assert client.compare_and_set(key, old, new, keep_lease=True)
        revision = client.put(key, new, keep_lease=True).revision
        assert client.compare_and_set(key, revision, old, keep_lease=True)
        client.update(key, lambda _: new, keep_lease=True)
        assert [(item.value, item.lease) for item in client.list()] == [(new, lease.id)]
