"""A restore that has lost its lock continues only if no other command has run meanwhile."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any
from unittest.mock import Mock

import pytest

from raftudp import Client, LockHeld
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.errors import StoreFull
from raftudp.operations.administration import restore_lock
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.restore_lock import (
    LOCK,
    RestoreLock,
    Superseded,
    dismiss_command,
)
from tests.suites.integration.replicas import wait_until
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

SETTINGS = CommandSettings(timeout_s=60, clock=lambda: 0)


@pytest.fixture
def other(servers: ScriptedServers) -> Iterator[Client]:
    with Client(servers.addresses, key=KEY, timeout=60) as client:
        yield client


@pytest.fixture
def client(servers: ScriptedServers) -> Iterator[Client]:
    with Client(servers.addresses, key=KEY, timeout=60) as client:
        yield client


@pytest.fixture
def released(client: Client, monkeypatch: pytest.MonkeyPatch) -> Iterator[RestoreLock]:
    """The lock of a command that was blocked."""
    monkeypatch.setattr(restore_lock, "OWN_LOCK_TTL_S", 600)
    with closing(RestoreLock(client, SETTINGS)) as lock:
        lock.take()
        lock._release()
        yield lock


def test_progress_takes_the_lock_again(released: RestoreLock, other: Client) -> None:
    released.note_progress()
    with pytest.raises(LockHeld), other.lock(LOCK, wait=False):
        pass
    released.close()
    assert not other.list("raftudp/")


def test_a_restore_that_runs_just_before_the_lock_is_taken_is_noticed(
    released: RestoreLock, client: Client, other: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lock_after_the_other(name: str, **options: Any) -> object:
        with closing(RestoreLock(other, SETTINGS)) as later:
            later.take()
        return Client.lock(client, name, **options)

    monkeypatch.setattr(client, "lock", lock_after_the_other)
    with pytest.raises(Superseded):
        released.confirm()


def test_a_restore_into_a_full_store_supersedes_the_earlier_command(
    released: RestoreLock, other: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The later command can't write its ID. The earlier one must not replace the data again."""
    monkeypatch.setattr(other, "put", Mock(side_effect=StoreFull("full")))
    with closing(RestoreLock(other, SETTINGS)) as later:
        later.take()
        later.confirm()

    with pytest.raises(Superseded):
        released.confirm()


def test_a_cancelled_command_does_not_take_the_lock(released: RestoreLock, other: Client) -> None:
    dismiss_command(other, 60)
    with pytest.raises(Superseded):
        released.confirm()
    assert not other.list("raftudp/")


def test_a_command_ends_if_another_one_keeps_the_lock(
    released: RestoreLock, other: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other one has not written its ID yet."""
    monkeypatch.setattr(restore_lock, "LOCK_WAIT_S", 0)
    with other.lock(LOCK, ttl=600), pytest.raises(Superseded):
        released.confirm()


def test_the_lock_is_released_without_progress_but_not_during_a_computation(
    client: Client, other: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restore_lock, "OWN_LOCK_TTL_S", 600)
    monkeypatch.setattr(restore_lock, "STALL_S", 0.1)
    clock = Mock(return_value=0)
    with closing(RestoreLock(client, SETTINGS._replace(clock=clock))) as lock:
        lock.take()
        with lock.computing():
            clock.return_value = 1
            calls = clock.call_count
            wait_until(lambda: clock.call_count > calls + 2)
            assert other.get(RESTORE_LOCK)
        clock.return_value = 2
        wait_until(lambda: not other.get(RESTORE_LOCK))
