"""The rows of `test_disturbed_calls` that apply to the blocking client: two callers, and `close`.

Threads have no turns. Instead, the servers hold back their answers until all callers have asked.
"""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from itertools import product

import pytest

from raftudp import Client
from raftudp.errors import ClientError
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

pytestmark = pytest.mark.every_python

PATIENCE_S = 10
HEAD_START_S = 0.03
"""The time that a thread gets to send its request. If it is late, the test only finds less."""
PREFIX = "things/"
NAME = "things/one"

WATCHES = {
    "plain": lambda client: client.watch(PREFIX),
    "typed": lambda client: client.view(PREFIX, int).watch(),
}
WATCH_TABLE = [
    # The watches, the callers in the order of their start, and what is closed at the end.
    (["plain", "typed"], ["read+enter", "enter+read", "read+read"], ["watch"]),
    (["plain"], ["enter+enter+read", "read+enter+read"], ["watch", "client"]),
]


def in_thread(function: Callable[[], object]) -> Future[object]:
    """Run a function in a daemon thread, so that a hang does not block the exit."""
    outcome: Future[object] = Future()

    def run() -> None:
        try:
            outcome.set_result(function())
        except Exception as error:
            outcome.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return outcome


def until(condition: Callable[[], object], failure: str) -> None:
    end_s = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < end_s, failure
        time.sleep(0.002)


@contextmanager
def silence(servers: ScriptedServers) -> Iterator[None]:
    for replica in servers.replicas.values():
        replica.is_up = False

    yield

    for replica in servers.replicas.values():
        replica.is_up = True


@pytest.fixture
def client(servers: ScriptedServers) -> Iterator[Client]:
    with Client(servers.addresses, key=KEY, timeout=600) as running:
        yield running


@pytest.fixture
def other(servers: ScriptedServers) -> Iterator[Client]:
    with Client(servers.addresses, key=KEY, timeout=600) as running:
        yield running


@pytest.mark.parametrize(
    ("form", "callers", "closed"), [case for row in WATCH_TABLE for case in product(*row)]
)
def test_callers_of_a_watch_share_its_changes(servers, client, other, form, callers, closed):
    other.put(NAME, "1")
    client.get(NAME)
    watch = WATCHES[form](client)
    seen = []

    def read() -> None:
        for change in watch:
            version = int(change.value)
            seen.append(version)

    actions = {"read": read, "enter": watch.__enter__}
    outcomes = []
    with silence(servers):
        for name in callers.split("+"):
            outcomes.append(in_thread(actions[name]))
            time.sleep(HEAD_START_S)

    until(lambda: seen, "the contents are missing")
    other.put(NAME, "2")
    until(lambda: 2 in seen, "a change is missing")
    other.put(NAME, "3")
    until(lambda: 3 in seen, "a change is missing")

    {"watch": watch, "client": client}[closed].close()
    until(lambda: all(one.done() for one in outcomes), "a reader goes on after `close`")

    expected_errors = [ClientError] if closed == "client" else []
    for outcome in outcomes:
        with suppress(*expected_errors):
            outcome.result()
    assert sorted(seen) == [1, 2, 3]


def hold_lock(client: Client, function: Callable[[object], None]) -> None:
    with client.lock(NAME, ttl=600) as held:
        function(held)


def lead(client: Client, function: Callable[[object], None]) -> None:
    client.run_as_leader(NAME, function, ttl=600)


@pytest.mark.parametrize("use", [hold_lock, lead])
def test_close_releases_a_lock_only_after_its_function(client, other, use):
    has_begun = threading.Event()
    holders = []

    def clean_up_slowly(held) -> None:
        has_begun.set()
        assert held.lost.wait(PATIENCE_S)

        time.sleep(HEAD_START_S)
        holders.append(other.holder(NAME))

    outcome = in_thread(lambda: use(client, clean_up_slowly))
    assert has_begun.wait(PATIENCE_S)

    client.close()
    with suppress(ClientError):
        outcome.result(PATIENCE_S)

    (holder,) = holders
    assert holder is not None
    until(lambda: other.holder(NAME) is None, "the release is missing")
