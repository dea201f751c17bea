"""Locks of both clients, with scripted servers."""

import asyncio
import sys

import pytest

from raftudp import AsyncClient, Client, InvalidRequest, LockHeld, LockLost
from raftudp.client.locks.lock_progress import key_of
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

LONG_S = 600.0
"""Longer than a test may take."""


def test_a_lock_can_be_tried_without_waiting(servers: ScriptedServers) -> None:
    """With a timeout of 0. The servers have more time than that to answer."""
    with (
        Client(servers.addresses, key=KEY, timeout=LONG_S) as client,
        Client(servers.addresses, key=KEY) as other,
    ):
        with (
            client.lock("n", timeout=0),
            pytest.raises(LockHeld, match="another client holds"),
            other.lock("n", timeout=0),
        ):
            pass
        with other.lock("n", timeout=0) as held:
            assert held.left_s > 0
        for wrong in (-1, True, False, "0"):
            with pytest.raises(InvalidRequest, match="timeout is a number"):
                client.lock("n", timeout=wrong)


async def test_asyncio_can_try_a_lock_too(servers: ScriptedServers) -> None:
    """An inner block of the same client gets an error that says so."""
    async with AsyncClient(servers.addresses, key=KEY, timeout=LONG_S) as client:
        async with client.lock("n", timeout=0):
            with pytest.raises(LockHeld, match="this client itself holds"):
                await client.lock("n", timeout=0).__aenter__()
        async with client.lock("n", timeout=0) as held:
            assert held.left_s > 0


def test_a_task_is_woken_when_its_lock_is_lost(servers: ScriptedServers) -> None:
    """The next renewal finds that the key was deleted."""

    async def run() -> None:
        client = AsyncClient(servers.addresses, key=KEY, timeout=LONG_S)
        async with client, client.lock("n", ttl=1) as held:
            await client.delete(key_of("n"))
            await held.lost.wait()

    with pytest.raises(LockLost, match="is lost"):
        asyncio.run(run())


@pytest.mark.parametrize("error", [KeyboardInterrupt, SystemExit, OSError])
def test_release_replaces_only_an_ordinary_error(
    servers: ScriptedServers, error: type[BaseException]
) -> None:
    def fail_without_lock(client: Client) -> None:
        lock = client.lock("n", ttl=1)
        lock.acquire()
        try:
            client.delete(key_of("n"))
            lock.held.lost.wait()
            raise error
        finally:
            lock.release()

    expected = LockLost if error is OSError else error
    with Client(servers.addresses, key=KEY, timeout=LONG_S) as client, pytest.raises(expected):
        fail_without_lock(client)


def test_a_second_interruption_of_a_clean_up_is_not_replaced(servers: ScriptedServers) -> None:
    def clean_up(client: Client) -> None:
        lock = client.lock("n", ttl=1)
        lock.acquire()
        try:
            client.delete(key_of("n"))
            lock.held.lost.wait()
            raise KeyboardInterrupt
        finally:
            lock.release()

    with Client(servers.addresses, key=KEY, timeout=LONG_S) as client:
        try:
            sys.exit()
        except SystemExit:
            with pytest.raises(KeyboardInterrupt):
                clean_up(client)


def test_a_clean_up_learns_that_its_own_lock_was_lost(servers: ScriptedServers) -> None:
    with Client(servers.addresses, key=KEY, timeout=LONG_S) as client:
        lock = client.lock("n", ttl=1)
        try:
            sys.exit()
        except SystemExit:
            lock.acquire()
            client.delete(key_of("n"))
            lock.held.lost.wait()

            with pytest.raises(LockLost):
                lock.release()
