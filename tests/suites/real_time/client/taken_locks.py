"""Finds the locks that are taken, and waits for their release."""

from raftudp import Client
from raftudp.client.locks.lock_progress import key_of
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

TTL_S = 600.0
"""Longer than a test may take."""


def taken(servers: ScriptedServers) -> list[bytes]:
    """The locks that are taken."""
    items = [one for one in servers.state.machine.store.items() if one.key.startswith(key_of("n"))]
    return [item.key for item in items]


def wait_until_free(servers: ScriptedServers) -> None:
    """A lock that stays taken fails the test by its time limit."""
    with Client(servers.addresses, key=KEY) as client, client.lock("n", timeout=TTL_S):
        pass
