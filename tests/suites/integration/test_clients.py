"""`Client` and `AsyncClient` on real sockets, with scripted replicas."""

import asyncio
import math
import re
import shlex
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp import (
    DELETE,
    AsyncClient,
    Client,
    ClientError,
    ConfigurationError,
    InvalidRequest,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
    StoreFull,
)
from raftudp.client.client_base import state_of
from raftudp.client.connection.session_thread import ResultQueue
from raftudp.client.many_keys import change_all
from raftudp.client.requests import ClientOperation, ConditionalChange, Get
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.core.store.commands import Transaction
from raftudp.formats.wire.admin_messages import Stop
from raftudp.formats.wire.client_messages import (
    Answer,
    Hello,
    RefusalReason,
    Request,
    RequestRefused,
    Write,
)
from raftudp.limits import MIB
from tests.client.world import CLUSTER, NOBODY, refuses
from tests.machine import has_ipv6
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

OTHER_ID = b"\xee" * 16
PAST_RETRIES_S = 1.5
"""By this time, a pending request would have been repeated."""


@pytest.fixture
def servers() -> Iterator[ScriptedServers]:
    with ScriptedServers() as running:
        yield running


@pytest.fixture
def client(servers: ScriptedServers) -> Iterator[Client]:
    with Client(servers.addresses, key=KEY) as running:
        yield running


def test_a_key_that_is_free_again_is_restored(servers: ScriptedServers, client: Client) -> None:
    """A key that has another value is deleted before the client sees which one: it gets its value
    then, and is not taken for restored while it is absent.
    """
    client.put("a", "another")
    with Client(servers.addresses, key=KEY) as restoring:
        begin = state_of(restoring).begin

        def delete_before_a_read(operation: ClientOperation, timeout_s: float) -> ResultQueue:
            if isinstance(operation, Get):
                client.delete(operation.key)
            return begin(operation, timeout_s)

        state_of(restoring).begin = delete_before_a_read
        creation = ConditionalChange(b"a", None, b"restored")
        made = list(change_all(restoring, [creation], timeout=5))
    assert made == [(creation, None)]
    item = client.get("a")
    assert item is not None
    assert item.value == b"restored"


def test_a_restore_deletes_what_it_expects(servers: ScriptedServers) -> None:
    """With transactions, nothing can come between the check and the deletion."""
    with Client(servers.addresses, key=KEY) as client:
        client.put("a", "1")
        client.put("b", "changed")
        changes = [
            ConditionalChange(b"a", b"1", None),
            ConditionalChange(b"b", b"2", None),
            ConditionalChange(b"c", b"3", None),
        ]
        begin = state_of(client).begin = Mock(wraps=state_of(client).begin)
        made = {change.key: instead for change, instead in change_all(client, changes, timeout=9)}
        sent = [call.args[0] for call in begin.call_args_list]
        assert {type(one[0]) for one in sent if not isinstance(one, Get)} == {Transaction}
        assert made[b"a"] is None and made[b"c"] is None
        assert made[b"b"] is not None and made[b"b"].item is not None
        assert [item.key for item in client.list()] == [b"b"]


def test_a_client_writes_and_reads(client: Client) -> None:
    """Each method works with text and with bytes."""
    written = client.put("a", "1")
    item = client.get(b"a")
    assert item == (b"a", b"1", written.revision)
    assert client.get("none") is None
    assert client.get("a", stale=True) == item
    assert client.compare_and_set("a", "1", "2").swapped
    assert not client.compare_and_set("a", None, "3").swapped
    assert [found.key for found in client.list("a")] == [b"a"]
    assert client.delete("a").found
    assert not client.delete("a").found
    assert client.list() == []


def test_a_client_changes_several_keys_at_once(client: Client) -> None:
    """Expectations are values, revisions or None."""
    first = client.transact(expect={"a": None}, put={"a": "1", b"b": b"2"})
    assert first and first.done
    assert not client.transact(expect={"a": "1", "b": first.revision + 1}, delete=["a"])
    assert client.transact({"a": "1", "b": first.revision}, {"c": "3"}, ["a", "none"])
    assert [(item.key, item.value) for item in client.list()] == [(b"b", b"2"), (b"c", b"3")]
    assert client.transact(), "nothing to expect, and nothing to do"


def test_a_client_deletes_only_what_it_expects(client: Client) -> None:
    """The value or the revision must be the expected one. None never deletes anything."""
    revision = client.put("a", "1").revision
    for expected in ("2", revision - 1, None, 0):
        assert not client.delete("a", expected=expected).found
    assert client.delete("a", expected="1").found
    assert not client.delete("a", expected="1").found
    assert not client.delete("a", expected=None).found
    revision = client.put("a", "1").revision
    assert client.delete("a", expected=revision).found


def test_updates_of_many_threads_are_all_counted(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If another client was faster, the function gets the new value."""

    def add_one(value: bytes | None) -> str:
        return str(int(value or 0) + 1)

    with ThreadPoolExecutor(4) as pool:
        items = list(pool.map(lambda _: client.update("n", add_one), range(40)))
    assert sorted(int(item.value) for item in items if item) == list(range(1, 41))
    before = client.get("n")
    assert client.update("n", lambda value: value) == before == client.get("n")
    assert client.update("n", lambda _: DELETE) is None
    assert client.get("n") is None
    client.put("n", "1")

    def interfere(value: bytes | None) -> str:
        client.put("n", (value or b"") + b"+")
        if value == b"1++":  # the time ends between two requests, so the outcome is known
            monkeypatch.setattr(state_of(client).waits, "now_s", lambda: 2**63)
        return "mine"

    with pytest.raises(NotDone, match="other clients changed the key"):
        client.update("n", interfere)


@pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6")
def test_a_client_speaks_ipv6() -> None:
    """A server may have the address ::1 or 127.0.0.1."""
    with ScriptedServers(host="::1") as servers, Client(servers.addresses, key=KEY) as client:
        client.put("a", "1")
        assert client.get("a") is not None


def test_a_client_looks_names_up(servers: ScriptedServers) -> None:
    """Another thread looks up host names. The first request waits for it."""
    named = [address.replace("127.0.0.1", "localhost") for address in servers.addresses]
    with Client(named, key=KEY) as client:
        client.put("a", "1")
        assert client.get("a") is not None


def test_the_largest_value_goes_both_ways(client: Client) -> None:
    """A megabyte is sent in parts, in the large datagrams of the loopback interface."""
    value = bytes(range(256)) * (MIB // 256)
    client.put("large", value)
    item = client.get("large")
    assert item is not None
    assert item.value == value


def test_a_client_serves_many_threads(client: Client) -> None:
    """Each thread gets the result of its own request."""
    failures: list[str] = []

    def work(thread: int) -> None:
        for number in range(20):
            client.put(f"k{thread}", str(number))
            item = client.get(f"k{thread}")
            if item is None or item.value != str(number).encode():
                failures.append(f"{thread}/{number}: {item}")

    threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert failures == []


def test_an_interrupted_write_does_not_come_after_the_next_one(
    servers: ScriptedServers, client: Client
) -> None:
    """Ctrl-C ends only this call. Its write is not repeated."""
    client.put("a", "1")
    arrived = threading.Event()

    def script(request: object) -> None:
        if "interrupted" in repr(request):
            arrived.set()

    servers.replicas["ss-0"].script = lambda request: (
        script(request) or ([] if isinstance(request, Write) else None)
    )
    main = threading.main_thread().ident
    assert main is not None

    def interrupt() -> None:
        arrived.wait()
        signal.pthread_kill(main, signal.SIGINT)

    helper = threading.Thread(target=interrupt)
    helper.start()
    with pytest.raises(KeyboardInterrupt):
        client.put("a", "interrupted")
    helper.join()
    servers.replicas["ss-0"].script = lambda _: None
    client.put("a", "3")
    time.sleep(PAST_RETRIES_S)
    item = client.get("a")
    assert item is not None
    assert item.value == b"3"


def test_a_call_that_is_interrupted_while_it_is_handed_over_leaves_the_client_usable(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The interruption comes just before the client's thread is woken.

    Later calls must still work.
    """
    client.put("a", "1")
    time.sleep(PAST_RETRIES_S)  # wait until the thread has no timer of its own

    def interrupt() -> None:
        monkeypatch.undo()
        raise KeyboardInterrupt

    monkeypatch.setattr(state_of(client).thread, "wake", interrupt)
    with pytest.raises(KeyboardInterrupt):
        client.get("a")
    assert client.get("a") is not None


def test_a_wrong_key_is_told_like_silence(servers: ScriptedServers) -> None:
    """Servers do not answer datagrams that they cannot decrypt.

    The error names a wrong key as a possible cause.
    """
    with Client(servers.addresses, key=KEY[::-1], timeout=0.5) as client:
        with pytest.raises(NoAnswer, match="key") as failed:
            client.get("a")
        assert failed.value.reason == "silent"
        with pytest.raises(NotDone):
            client.put("a", "1")


def test_an_answer_to_another_client_is_ignored(servers: ScriptedServers) -> None:
    """A delayed answer can arrive at a client that got the port of an earlier one.

    Its request numbers have another meaning.
    """
    servers.receiver = ServerId("", b"another client..")
    with Client(servers.addresses, key=KEY, timeout=0.3) as client, pytest.raises(NoAnswer):
        client.get("a")


def test_an_unknown_outcome_is_its_own_exception(servers: ScriptedServers) -> None:
    """The exception for a write that was sent but not answered."""
    with Client(servers.addresses, key=KEY) as client:
        client.put("a", "1")
        leader = servers.replicas["ss-0"]
        leader.script = lambda request: [] if isinstance(request, Write) else None
        with pytest.raises(OutcomeUnknown) as failed:
            client.put("a", "2", timeout=0.5)
        assert failed.value.request_id in str(failed.value)


def test_a_command_that_helps_names_the_marker(servers: ScriptedServers) -> None:
    """If the client knows the marker file, the suggested command includes it, with a path that
    works in every directory.
    """

    def script(request: Request) -> list[Answer] | None:
        if isinstance(request, Hello):
            return [RequestRefused((request.request,), RefusalReason.QUORUM_LOST, NOBODY, None)]
        return []

    for replica in servers.replicas.values():
        replica.script = script
    marker = re.escape(shlex.quote(str(Path("a/marker").absolute())))
    told = pytest.raises(NoAnswer, match=rf"raftudp-shell .* --marker {marker} ")
    with Client(servers.addresses, key=KEY, marker="a/marker") as client, told:
        client.get("k")


def test_a_status_reports_each_server(servers: ScriptedServers, client: Client) -> None:
    """The status lists the servers that answer and those that do not."""
    servers.replicas["ss-1"].is_up = False
    reports = client.status()
    assert sorted((r.name or "", r.answer is None) for r in reports) == [
        ("", True),
        ("ss-0", False),
        ("ss-2", False),
    ]


def test_one_server_is_stopped_by_its_name(servers: ScriptedServers, client: Client) -> None:
    """The client learns the names from the servers' answers."""
    client.stop("ss-2")
    assert [admin.action for admin in servers.replicas["ss-2"].actions] == [Stop()]
    with pytest.raises(InvalidRequest, match="ss-0, ss-1, ss-2"):
        client.stop("ss-9")


def test_the_dump_of_one_server(client: Client) -> None:
    """The dump has the name of the server and its last applied index."""
    client.put("a", "1")
    dump = client.store("ss-1", "a")
    assert (dump.name, dump.applied_index) == ("ss-1", 2)
    assert [item.key for item in dump.items] == [b"a"]


def test_a_closed_client_says_so(servers: ScriptedServers) -> None:
    """The error must not blame the servers, neither for later calls nor for calls that were
    waiting.
    """
    client = Client(servers.addresses, key=KEY)
    client.put("a", "1")
    asked = threading.Event()

    def script(request: Request) -> list[Answer] | None:
        if "unanswered" in repr(request):
            asked.set()
            return []
        return None

    servers.replicas["ss-0"].script = script
    closing = threading.Thread(target=lambda: asked.wait() and client.close())
    closing.start()
    with pytest.raises(OutcomeUnknown, match="the client is closed"):
        client.put("a", "unanswered")
    closing.join()
    client.close()
    with pytest.raises(ClientError, match="closed"):
        client.get("a")


def test_a_client_that_is_forgotten_ends_and_is_told_of(servers: ScriptedServers) -> None:
    """As with a file, there is a warning. The thread and the sockets are released."""
    client = Client(servers.addresses, key=KEY)
    client.put("a", "1")
    thread = state_of(client).thread
    with pytest.warns(ResourceWarning, match="never closed"):
        del client
    thread.join()


@pytest.mark.parametrize("timeout", [0, -1, -math.inf, math.nan, None, "3"])
def test_a_timeout_that_is_none_is_refused(timeout: object) -> None:
    """The error comes when the client is created, not at its first call."""
    with pytest.raises(ConfigurationError, match="timeout is a number of seconds above 0"):
        Client(["127.0.0.1:6000"], timeout=timeout)


def test_a_recovery_is_told_to_one_who_fails(
    servers: ScriptedServers, caplog: pytest.LogCaptureFixture
) -> None:
    """The client continues to work if `on_recovery` fails."""

    def fail(epoch: int) -> None:
        raise ValueError(epoch)

    with Client(servers.addresses, key=KEY, on_recovery=fail) as client:
        client.put("a", "1")
        for replica in servers.replicas.values():
            replica.cluster = CLUSTER._replace(epoch=2, epoch_id=OTHER_ID)
        assert client.get("a") is not None
        assert client.epoch == 2
    assert "on_recovery, which was told of epoch 2, failed" in caplog.text


def replace_cluster(servers: ScriptedServers) -> None:
    """Another cluster is created on the same servers."""
    for replica in servers.replicas.values():
        replica.cluster = CLUSTER._replace(cluster_id=OTHER_ID)


def test_a_client_begins_anew_with_another_cluster(servers: ScriptedServers) -> None:
    """The client uses the new cluster only when it is told to.

    Running operations then end as if they had timed out.
    """
    with Client(servers.addresses, key=KEY) as client:
        client.put("a", "1")
        assert client.cluster_id == CLUSTER.cluster_id
        replace_cluster(servers)
        with pytest.raises(OutcomeUnknown):
            client.put("a", "2", timeout=0.5)
        client.begin_anew()
        client.put("a", "3")
        assert client.cluster_id == OTHER_ID
    with pytest.raises(ClientError, match="closed"):
        client.begin_anew()


async def test_an_async_client_begins_anew_with_another_cluster(servers: ScriptedServers) -> None:
    """The same as for the blocking client."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        await client.put("a", "1")
        replace_cluster(servers)
        call = asyncio.ensure_future(client.put("a", "2"))
        await asyncio.sleep(0)
        client.begin_anew()
        with pytest.raises(ClientError):
            await call
        await client.put("a", "3")
        assert client.cluster_id == OTHER_ID
    with pytest.raises(ClientError, match="closed"):
        client.begin_anew()


@pytest.mark.parametrize("options", [{"key": "zz"}, {"key": KEY, "key_file": "x"},
                                     {"key_file": "/nowhere/key"}])  # fmt: skip
def test_a_wrong_key_setting_is_refused(options: dict[str, str]) -> None:
    """The error comes when the client is created, and nothing stays open."""
    with pytest.raises(ConfigurationError):
        Client(["127.0.0.1:6000"], **options)


@pytest.mark.parametrize("ttl", [None, 5])
def test_a_revision_can_be_expected(client: Client, ttl: float | None) -> None:
    """As in a transaction. Revision 0 means that the key is absent, and not that it is empty."""
    revision = client.put("a", "").revision
    for other in (0, revision + 1):
        assert not client.compare_and_set("a", other, "2", ttl=ttl).swapped
    swapped = client.compare_and_set("a", revision, "", ttl=ttl)
    item = client.get("a")
    assert swapped.swapped and item is not None and item.revision == swapped.revision
    assert client.compare_and_set("a", "", "2", ttl=ttl).swapped
    client.delete("a")
    assert client.compare_and_set("a", 0, "", ttl=ttl).swapped
    for wrong in (1.5, True):
        with pytest.raises(InvalidRequest, match="expected is a value, a revision or None, not"):
            client.compare_and_set("a", wrong, "2", ttl=ttl)


async def test_an_async_client_writes_and_reads(servers: ScriptedServers) -> None:
    """The same as for the blocking client."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        await asyncio.gather(*[client.put(f"k{n}", str(n)) for n in range(200)])
        items = await client.list("k")
        assert len(items) == 200
        assert await client.get("none") is None
        assert (await client.compare_and_set("k1", "1", "x")).swapped
        revision = (await client.put("k1", "1")).revision
        assert (await client.compare_and_set("k1", revision, "x")).swapped
        assert (await client.delete("k1")).found
        assert not (await client.delete("k2", expected="x")).found
        assert await client.transact({"k2": "2"}, {"k3": "x"}, ["k2"])
        updated = await client.update("k3", lambda value: (value or b"") + b"y")
        assert updated and updated.value == b"xy"
        assert await client.update("k3", lambda _: DELETE) is None
        assert len(await client.status()) == 3
        await client.stop("ss-1")
        assert (await client.store("ss-0", "k2")).name == "ss-0"
        await client.transfer()
        value = bytes(MIB)
        await client.put("large", value)
        item = await client.get("large")
        assert item is not None
        assert item.value == value


async def test_an_async_write_that_is_cancelled_does_not_come_after_the_next(
    servers: ScriptedServers,
) -> None:
    """The write is not repeated, and the client can still be used."""
    async with AsyncClient(servers.addresses, key=KEY) as client:
        await client.put("a", "1")
        leader = servers.replicas["ss-0"]
        leader.script = lambda request: [] if isinstance(request, Write) else None
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.put("a", "2"), 0.1)
        leader.script = lambda _: None
        await client.put("a", "3")
        await asyncio.sleep(PAST_RETRIES_S)
        item = await client.get("a")
        assert item is not None
        assert item.value == b"3"


async def test_an_async_client_that_is_closed_says_so(servers: ScriptedServers) -> None:
    """Running calls end with an error as well."""
    client = AsyncClient(servers.addresses, key=KEY)
    for replica in servers.replicas.values():
        replica.is_up = False
    call = asyncio.ensure_future(client.get("a"))
    await asyncio.sleep(0)
    await client.close()
    with pytest.raises(NoAnswer):
        await call
    with pytest.raises(ClientError, match="closed"):
        await client.get("a")


def test_an_async_client_finds_servers_by_their_names(servers: ScriptedServers) -> None:
    """Another thread looks up the host, and the servers tell their own names."""
    named = [address.replace("127.0.0.1", "localhost") for address in servers.addresses]

    async def work() -> None:
        async with AsyncClient(named, key=KEY) as client:
            await client.put("a", "1")
            assert [item.key for item in (await client.store("ss-2")).items] == [b"a"]
            item = await client.get("a")
            assert await client.update("a", lambda value: value) == item == await client.get("a")

    asyncio.run(work())


async def test_an_async_client_asks_some_servers_for_their_status(servers: ScriptedServers) -> None:
    """The others are not asked."""
    wanted = servers.addresses[1:]

    async with AsyncClient(servers.addresses, key=KEY) as client:
        outcomes = await client.ask_status(wanted, timeout=30)
    assert [outcomes[address].answer.name for address in wanted] == ["ss-1", "ss-2"]
    assert list(outcomes) == wanted


def test_many_changes_end_with_the_first_error(servers: ScriptedServers, client: Client) -> None:
    """A restore or an import must not take the change for done."""
    client.put("a", "1")
    servers.replicas["ss-0"].script = refuses(RefusalReason.STORE_FULL, Write)
    with pytest.raises(StoreFull):
        next(change_all(client, [ConditionalChange(b"a", b"1", b"2")], timeout=30))
