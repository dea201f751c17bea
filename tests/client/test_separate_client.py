"""A call that only looks at the servers adds only the members of a listed, ready server to those of
the client's session.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from raftudp import AsyncClient, Client, NoAnswer, NotDone
from raftudp.client.async_state import AsyncState
from raftudp.client.blocking_state import BlockingState
from raftudp.client.client_base import ClientState, state_of
from raftudp.client.requests import TimedQuestions
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.formats.wire.client_messages import Status
from raftudp.formats.wire.keys import KeyRing
from tests.diagnosis.reported_server import Server

LISTED = "127.0.0.1:1"
MEMBER = "127.0.0.1:2"
STRANGER = "127.0.0.1:3"
KEYS = f"{'ab' * 32}\n{'cd' * 32}\n"
Done = Callable[[Any], Any]


class Network:
    """Two members, of which the client lists one. It records who asks them."""

    def __init__(self) -> None:
        self.servers = {LISTED: Server("ss-0", LISTED), MEMBER: Server("ss-1", MEMBER)}
        members = Membership(tuple(server.member for server in self.servers.values()))
        for server in self.servers.values():
            server.cluster = Cluster(b"o" * 16, 1, bytes(16))
            server.membership = members
        self.asked: list[tuple[ClientState, str]] = []

    def answer(self, asker: ClientState, questions: TimedQuestions) -> dict[str, object]:
        outcomes = {}
        for (message, address), _ in questions:
            self.asked.append((asker, address))
            if isinstance(message, Status):
                server = self.servers[address]
                outcomes[address] = server.status() if server.is_up else NoAnswer("no", "silent")
        return outcomes

    def askers_of(self, address: str) -> list[ClientState]:
        return [asker for asker, asked in self.asked if asked == address]


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Network:
    network = Network()

    async def ask_servers(asker: ClientState, questions: TimedQuestions) -> dict[str, object]:
        return network.answer(asker, questions)

    monkeypatch.setattr(BlockingState, "ask_servers", ask_servers)
    monkeypatch.setattr(AsyncState, "ask_servers", ask_servers)
    return network


@pytest.fixture(params=[Client, AsyncClient])
def client(request: pytest.FixtureRequest, done: Done, tmp_path: Path) -> Iterator[Any]:
    """A client of a user's subclass, which can no longer read its key file."""
    key_file = tmp_path / "key"
    key_file.write_text(KEYS)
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

    def note_link(asker: ClientState, questions: TimedQuestions) -> dict[str, object]:
        if asker is not state_of(client):
            links.append(asker.current_link())
        return answer(asker, questions)

    monkeypatch.setattr(network, "answer", note_link)

    done(getattr(client, call)())

    assert set(network.askers_of(LISTED)) == {state_of(client)}
    assert {type(asker) for asker in network.askers_of(MEMBER)} == {type(state_of(client))}
    key_ids = KeyRing.parse(KEYS).key_ids_hex()
    for link in links:
        assert link.servers == [LISTED] and link._keys.ring.key_ids_hex() == key_ids
        assert not link.session.address_requests.waits_for_dns
        assert link.socket.fileno() == -1


def test_the_client_itself_asks_the_members_of_a_listed_server_that_is_ready(
    network: Network, client: Any, done: Done
) -> None:
    """A server that only an unlisted one names is still left to a separate client."""
    further = network.servers[STRANGER] = Server("ss-2", STRANGER)
    member = network.servers[MEMBER]
    member.membership = Membership((member.member, further.member))
    for server in network.servers.values():
        server.state = "ready"

    done(client.status())

    assert network.askers_of(MEMBER) == [state_of(client)]
    (asker,) = network.askers_of(STRANGER)
    assert asker is not state_of(client)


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

    network.servers[LISTED].stop()
    assert done(client.status())[1] == report
    assert done(client.ask_status([MEMBER], timeout=1))[MEMBER].reason == "other-cluster"
    state_of(client).current_link().session.roster.server_at(MEMBER)  # as a failed write does
    for call in (client.stop, client.store):
        with pytest.raises(NotDone, match="another cluster answers"):
            done(call("ss-1"))


@pytest.mark.parametrize("has_used_it", [True, False])
def test_a_new_cluster_is_not_foreign_once_the_client_follows_it(
    network: Network, client: Any, done: Done, tmp_path: Path, *, has_used_it: bool
) -> None:
    """The only listed server has not answered since a total loss."""
    done(client.status())
    network.servers[LISTED].stop()
    new = network.servers[MEMBER].cluster = Cluster(b"n" * 16, 2, bytes(16))

    if has_used_it:
        state_of(client).current_link().session.roster.cluster = new
    else:
        (tmp_path / "key").write_text(KEYS)
        client.begin_anew()

    assert done(client.status())[1].answer.cluster == new


def test_a_separate_client_needs_no_lookup_while_servers_answer(client: Any) -> None:
    link = state_of(client).current_link()
    known = {"listed.invalid:1": [("127.0.0.1", 1)], "member.invalid:2": [("127.0.0.1", 2)]}
    link._addresses.assume({"listed.invalid:1": known["listed.invalid:1"]})

    def next_addresses(outcome: object) -> dict[str, object]:
        with closing(link.separate(print)) as first:
            first._addresses.assume(known)
            link.keep_addresses(first, {"member.invalid:2": outcome})
        with closing(link.separate(print)) as second:
            return second._addresses.resolved()

    assert next_addresses("an answer") == known
    assert next_addresses(NoAnswer("no", "silent")).keys() == {"listed.invalid:1"}


def test_a_member_of_a_later_recovery_epoch_is_not_foreign(
    network: Network, client: Any, done: Done
) -> None:
    recovered = network.servers[MEMBER]
    recovered.cluster = Cluster(b"o" * 16, 2, b"e" * 16)

    assert all(report.answer for report in done(client.status()))
