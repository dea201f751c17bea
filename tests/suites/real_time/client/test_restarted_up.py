"""A client that holds a lock, or waits for one, while `raftudp up` is restarted."""

import asyncio
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from raftudp import AsyncClient, AsyncHeld, Client
from raftudp.client.client_base import state_of
from raftudp.client.connection import followed_up
from raftudp.common.connection import recorded
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

OLD_KEY = bytes(reversed(KEY))
"""The scripted servers ignore a client with this key, as a new run of `raftudp up` does."""


@contextmanager
def recorded_up(servers: ScriptedServers, key_file: Path, key: bytes, run: int) -> Iterator[None]:
    """Record the servers as a run of `raftudp up`, whose key file is deleted at its end."""
    key_file.write_text(key.hex())
    os.utime(key_file, (run, run))

    with recorded(",".join(servers.addresses), key_file, key_file.with_name("marker")):
        yield
    key_file.unlink()


async def test_an_attempt_at_a_lock_does_not_keep_the_old_cluster(
    servers: ScriptedServers, tmp_path: Path
) -> None:
    """In a service with `work` and `run_as_leader`, some attempt is always running."""

    async def lead(_held: AsyncHeld) -> str:
        return "led"

    with recorded_up(servers, tmp_path / "old", OLD_KEY, run=1):
        client = AsyncClient(timeout=20)

    async with client, asyncio.TaskGroup() as tasks:
        leader = tasks.create_task(client.run_as_leader("clean-up", lead))
        while not state_of(client).own_locks.are_in_use:
            await asyncio.sleep(0)

        with recorded_up(servers, tmp_path / "new", KEY, run=2):
            await client.put("a", "1", timeout=10)
            assert await leader == "led"


def test_a_held_lock_keeps_the_old_cluster(
    servers: ScriptedServers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The block's writes must not reach a cluster in which another client may have the lock."""
    monkeypatch.setattr(followed_up, "CHECK_S", 0)
    with recorded_up(servers, tmp_path / "old", KEY, run=1):
        client = Client(timeout=20)
    destination = state_of(client).destination

    with client, client.lock("n", ttl=600):
        with recorded_up(servers, tmp_path / "new", KEY, run=2):
            client.put("a", "1")

        assert destination.places.key_file == str(tmp_path / "old")
