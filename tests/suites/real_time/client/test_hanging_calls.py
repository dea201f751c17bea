"""A call always ends: with a stopped clock, with a thread that stands still or fails, and in a
client that is closed while a release gets no answer.
"""

import asyncio
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from freezegun import freeze_time

import raftudp.errors
from raftudp import AsyncClient, Client, ClientError, NoAnswer, NotDone, OutcomeUnknown
from raftudp.client.connection.link import Link
from raftudp.client.locks import held_lock
from raftudp.errors import RaftudpError
from tests.suites.integration.scripted_servers import KEY, ScriptedServers
from tests.suites.real_time.client.interruptions import thread_paused

LONG_S = 600.0
"""Longer than a test may take."""


@pytest.fixture
def short_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    """A block does not wait long for its release, nor a closed client."""
    monkeypatch.setattr(held_lock, "RELEASE_TIMEOUT_S", 0.05)
    monkeypatch.setattr("raftudp.client.connection.session_thread.LOCKS_END_US", 50_000)
    monkeypatch.setattr("raftudp.client.async_state.CLOSE_S", 0.05)


def pause(servers: ScriptedServers) -> None:
    for replica in servers.replicas.values():
        replica.is_up = False


@pytest.mark.usefixtures("short_releases")
@pytest.mark.parametrize("begins_anew", [False, True])
def test_a_client_ends_while_a_release_gets_no_answer(
    servers: ScriptedServers, *, begins_anew: bool
) -> None:
    """The release goes on without a caller. An exception in the thread would fail this test."""
    before = set(threading.enumerate())
    with Client(servers.addresses, key=KEY) as client:
        with client.lock("n", ttl=LONG_S):
            pause(servers)
        with pytest.raises(NoAnswer):
            client.get("a", timeout=0.2)
        if begins_anew:
            client.begin_anew()
        with pytest.raises(NoAnswer):
            client.get("a", timeout=0.05)
    for thread in set(threading.enumerate()) - before:
        if thread.name == "raftudp client":
            thread.join()


@pytest.mark.usefixtures("short_releases")
@pytest.mark.parametrize("begins_anew", [False, True])
async def test_so_does_a_client_for_asyncio(servers: ScriptedServers, *, begins_anew: bool) -> None:
    """Neither `close` nor `begin_anew` raises."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        async with client.lock("n", ttl=LONG_S):
            pause(servers)
        if begins_anew:
            client.begin_anew()
        with pytest.raises(NoAnswer):
            await client.get("a", timeout=0.05)


def break_method(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    def fail(*_: object) -> None:
        raise ZeroDivisionError("planted")

    monkeypatch.setattr(Link, name, fail)


@pytest.mark.parametrize("method", ["submit", "turn"])
def test_all_calls_fail_with_the_reason_if_the_thread_dies(
    silent_server: str, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    """Those that wait and later ones, long before their timeouts."""
    died = threading.Event()
    monkeypatch.setattr(threading, "excepthook", lambda _: died.set())
    with Client(silent_server, timeout=LONG_S) as client, ThreadPoolExecutor() as pool:
        waiting = pool.submit(client.get, "a")
        break_method(monkeypatch, method)
        for call in (lambda: client.put("a", "1"), waiting.result, client.begin_anew):
            with pytest.raises(ClientError, match=r"ZeroDivisionError.*Create a new client"):
                call()
        assert died.wait()


def test_all_calls_fail_with_the_reason_if_the_session_fails_in_asyncio(
    silent_server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The event loop gets the exception for its log."""
    logged: list[dict[str, Any]] = []

    async def run() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, what: logged.append(what))
        async with AsyncClient(silent_server, timeout=LONG_S) as client:
            break_method(monkeypatch, "turn")
            for _ in range(2):
                with pytest.raises(ClientError, match="ZeroDivisionError"):
                    await client.get("a")

    asyncio.run(run())
    assert [type(what["exception"]) for what in logged] == [ZeroDivisionError]


def test_calls_end_while_a_test_has_stopped_the_time(silent_server: str) -> None:
    """Also those with deadlines of their own."""
    with freeze_time("2020-01-01"), Client(silent_server) as client:
        with pytest.raises(NotDone):
            client.put("a", "1", timeout=0.05)
        with pytest.raises(NoAnswer):
            client.update("a", lambda _: "1", timeout=0.05)
        assert client.explain(timeout=0.05).cause


def test_calls_end_while_the_thread_stands_still(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The caller can't know what became of a write. The client works again with its thread."""
    with Client(servers.addresses, key=KEY) as client:
        with thread_paused(monkeypatch):
            with pytest.raises(NoAnswer, match="A debugger may have paused it"):
                client.get("a", timeout=0.01)
            with pytest.raises(OutcomeUnknown, match="thread does not run"):
                client.put("b", "1", timeout=0.01)
            with pytest.raises(NoAnswer, match="thread does not run"):
                next(client.watch(timeout=0.01))
            assert [report.answer for report in client.status(timeout=0.01)] == [None] * 3
        client.put("a", "1")
        assert client.get("a")


def test_a_list_of_lifetimes_ends_while_the_thread_stands_still(
    silent_server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its questions are sent together, and not through the usual call."""
    with (
        Client(silent_server, timeout=0.01) as client,
        thread_paused(monkeypatch),
        pytest.raises(NoAnswer, match="thread does not run"),
    ):
        next(client.lifetimes([b"a", b"b"]))


def all_errors() -> list[type[RaftudpError]]:
    kinds = vars(raftudp.errors).values()
    return [kind for kind in kinds if isinstance(kind, type) and issubclass(kind, RaftudpError)]


@pytest.mark.parametrize("kind", all_errors())
def test_errors_can_be_pickled(kind: type[RaftudpError]) -> None:
    """Otherwise a `multiprocessing.Pool` waits for ever for a call that has failed."""
    code = getattr(kind.__init__, "__code__", None)
    error = kind(*["text"] * (1 if code is None else code.co_argcount - 1))
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (kind, str(error), vars(error))


def test_the_error_of_a_real_timeout_can_be_pickled(silent_server: str) -> None:
    """With its diagnosis."""
    with Client(silent_server) as client, pytest.raises(NoAnswer) as raised:
        client.get("a", timeout=0.05)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (str(copy), copy.reason, copy.finding) == (
        str(raised.value),
        "silent",
        raised.value.finding,
    )


def test_a_client_begins_anew_when_its_thread_runs_again(
    servers: ScriptedServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`begin_anew` says so, and does not wait for ever."""
    with Client(servers.addresses, key=KEY) as client:
        session = client.put("a", "1").request_id.partition("-")[0]
        with thread_paused(monkeypatch) as is_held:
            with pytest.raises(NoAnswer):
                client.get("a", timeout=0.01)
            assert is_held.wait()
            with pytest.raises(ClientError, match="will begin anew later"):
                client.begin_anew()
        assert not client.put("a", "2").request_id.startswith(session)
