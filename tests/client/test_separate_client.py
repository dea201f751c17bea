"""A call that only looks at the servers never adds one to those of the client's session."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from raftudp import AsyncClient, Client
from raftudp.client.client_base import ClientBase
from raftudp.client.requests import TimedQuestions
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.formats.wire.client_messages import Status
from tests.operations.administration.fake_servers import Server

LISTED = "127.0.0.1:1"
MEMBER = "127.0.0.1:2"
STRANGER = "127.0.0.1:3"
KEY = "ab" * 32
Done = Callable[[Any], Any]


class Network:
    """Two members, of which the client lists one. It records who asks them."""

    def __init__(self) -> None:
        self.servers = {LISTED: Server("ss-0", LISTED), MEMBER: Server("ss-1", MEMBER)}
        members = Membership(tuple(server.member for server in self.servers.values()))
        for server in self.servers.values():
            server.cluster = Cluster(b"o" * 16, 1, bytes(16))
            server.membership = members
        self.asked: list[tuple[ClientBase, str]] = []

    def answer(self, client: ClientBase, questions: TimedQuestions) -> dict[str, object]:
        outcomes = {}
        for (message, address), _ in questions:
            self.asked.append((client, address))
            if isinstance(message, Status):
                outcomes[address] = self.servers[address].status()
        return outcomes

    def askers_of(self, address: str) -> list[ClientBase]:
        return [client for client, asked in self.asked if asked == address]


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Network:
    network = Network()

    async def ask_servers(client: ClientBase, questions: TimedQuestions) -> dict[str, object]:
        return network.answer(client, questions)

    monkeypatch.setattr(Client, "_ask_servers", ask_servers)
    monkeypatch.setattr(AsyncClient, "_ask_servers", ask_servers)
    return network


@pytest.fixture
def done() -> Iterator[Done]:
    """Returns the result of a call of either client."""
    with asyncio.Runner() as runner:
        yield lambda result: runner.run(result) if inspect.iscoroutine(result) else result


@pytest.fixture(params=[Client, AsyncClient])
def client(request: pytest.FixtureRequest, done: Done, tmp_path: Path) -> Iterator[Any]:
    """A client of a user's subclass, which can no longer read its key file."""
    key_file = tmp_path / "key"
    key_file.write_text(KEY)
    subclass = type("Own", (request.param,), {})
    client = subclass([LISTED], key_file=key_file)
    key_file.unlink()

    yield client
    done(client.close())


@pytest.mark.parametrize("call", ["status", "explain", "feature_level"])
def test_a_separate_client_asks_unlisted_addresses(
    network: Network, client: Any, done: Done, call: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftudp.client.inspection.explanation.ELECTION_S", 0)
    links = []
    answer = network.answer

    def note_link(asker: ClientBase, questions: TimedQuestions) -> dict[str, object]:
        if asker is not client:
            links.append(asker._raftudp_link)
        return answer(asker, questions)

    monkeypatch.setattr(network, "answer", note_link)

    done(getattr(client, call)())

    assert set(network.askers_of(LISTED)) == {client}
    assert {type(asker) for asker in network.askers_of(MEMBER)} == set(type(client).__bases__)
    for link in links:
        assert link.servers == [LISTED] and link.key_text.strip() == KEY
        assert not link.session.address_requests.waits_for_dns
        assert link.socket.fileno() == -1


def test_another_cluster_at_a_members_address_is_not_followed(
    network: Network, client: Any, done: Done
) -> None:
    taken = network.servers[MEMBER]
    taken.cluster = Cluster(b"x" * 16, 1, bytes(16))
    taken.membership = Membership((taken.member, Server("ss-2", STRANGER).member))

    done(client.ask_status([MEMBER], timeout=1))
    _, report = done(client.status())

    assert report[:3] == (MEMBER, "ss-1", None)
    assert (report.cause, report.error) == ("other-cluster", f"another cluster answers at {MEMBER}")
    assert not network.askers_of(STRANGER)


def test_a_member_of_a_later_recovery_epoch_is_not_foreign(
    network: Network, client: Any, done: Done
) -> None:
    recovered = network.servers[MEMBER]
    recovered.cluster = Cluster(b"o" * 16, 2, b"e" * 16)

    assert all(report.answer for report in done(client.status()))
