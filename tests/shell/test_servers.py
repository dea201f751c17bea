"""Finding servers by their names."""

from collections.abc import Iterator

import pytest

from raftudp import Client
from raftudp.client.results import ServerReport
from raftudp.core.consensus.vocabulary import Membership
from raftudp.diagnosis.advice import HINT_NO_MEMBER
from raftudp.errors import NotDone
from raftudp_shell.running.servers import Servers, UnknownServer, named_error
from tests.in_memory_blocking_client import connect, stop
from tests.in_memory_cluster import InMemoryCluster
from tests.shell.clusters import ADDRESSES, MEMBERSHIP, three_replicas, without_leader

NAMED = {f"ss-{number}": f"10.0.0.{number}:6000" for number in (10, 2, 1, 0)}


@pytest.fixture
def unanswered() -> Iterator[Client]:
    with connect(stop(InMemoryCluster(3), *ADDRESSES)) as client:
        yield client


def test_a_whole_name_is_not_ambiguous(idle: Client) -> None:
    """ss-1 is a server although ss-10 begins with it too."""
    servers = Servers(idle, NAMED)
    assert servers.resolve("ss-1") == "ss-1"
    assert servers.resolve("ss-10") == "ss-10"
    with pytest.raises(UnknownServer, match="'ss' is ambiguous: ss-0, ss-1, ss-2, ss-10"):
        servers.resolve("ss")


def test_numbers_are_in_their_order(idle: Client) -> None:
    """ss-10 comes after ss-2."""
    assert list(Servers(idle, NAMED).known()) == ["ss-0", "ss-1", "ss-2", "ss-10"]


def test_names_are_learned_from_answers() -> None:
    """If none are given. A silent server is known from the membership that the others report."""
    with connect(three_replicas(stopped={"ss-2"})) as client:
        servers = Servers(client, {})
        assert servers.known() == ADDRESSES
    assert servers.address("ss-2") == ADDRESSES["ss-2"]


def test_an_answer_counts_more_than_what_was_given(idle: Client) -> None:
    """If the user gave the wrong name for an address, the server's own name is used."""
    servers = Servers(idle, {"ss-1": ADDRESSES["ss-0"]})
    servers.ask()
    assert servers.address("ss-1") == ADDRESSES["ss-1"]


def test_without_an_answer_no_name_is_known(unanswered: Client) -> None:
    """The error says so, and does not call the name wrong."""
    with pytest.raises(UnknownServer, match="no server answered"):
        Servers(unanswered, {}).resolve("ss-0")


def test_servers_that_joined_later_are_found(idle: Client) -> None:
    """The command line has only the first members.

    `status` lists all, so every command must know all.
    """
    servers = Servers(idle, {"ss-0": ADDRESSES["ss-0"]})
    assert servers.resolve("ss-2") == "ss-2"
    assert servers.address("ss-2") == ADDRESSES["ss-2"]


def test_a_silent_server_is_found_by_the_address_that_status_shows(unanswered: Client) -> None:
    """Its name is not known."""
    servers = Servers(unanswered, {})
    shown = [report.name for report in servers.ask()]
    assert shown == list(ADDRESSES.values())
    for address in ADDRESSES.values():
        assert servers.resolve(address) == servers.address(address) == address


def test_a_server_that_left_need_not_answer() -> None:
    """After a scale-down there is nothing to correct."""
    scaled = three_replicas(stopped={"ss-2"}, membership=Membership(MEMBERSHIP.members[:2]))
    with connect(scaled) as client:
        errors = {report.name: report.error for report in Servers(client, ADDRESSES).ask()}
    assert errors["ss-2"] == f"ss-2 {HINT_NO_MEMBER}"
    assert errors["ss-0"] is None


@pytest.mark.parametrize(("name", "text"), [("no", "no: no key"), ("host:1", "no key")])
def test_the_text_of_an_error_does_not_decide_about_its_name(name: str, text: str) -> None:
    """A name is added if the server has one, also if the error begins with the same word."""
    assert named_error(ServerReport("host:1", name, None, "no key")) == text


def test_leader_is_the_current_leader_unless_a_name_begins_with_it(idle: Client) -> None:
    with connect(three_replicas("ss-2")) as client:
        assert Servers(client, {}).resolve("leader") == "ss-2"
    for name in ("leader", "leader-1"):
        assert Servers(idle, {name: "10.0.0.9:6000"}).resolve("leader") == name
    with (
        connect(without_leader(three_replicas())) as client,
        pytest.raises(NotDone, match="there is no leader now"),
    ):
        Servers(client, {}).resolve("leader")


@pytest.mark.parametrize("has_asked", [False, True])
@pytest.mark.parametrize(("given_name", "replica"), [("a", "ss-0"), ("ss-1", "ss-1")])
def test_a_given_name_is_a_label_unless_a_member_has_it(
    idle: Client, given_name: str, replica: str, has_asked: bool
) -> None:
    """The name is given for the address at which ss-0 answers."""
    servers = Servers(idle, {given_name: ADDRESSES["ss-0"]})
    if has_asked:
        servers.ask()

    servers.require_answer(given_name)

    assert servers.address(given_name).name == replica


def test_the_name_of_a_removed_member_is_no_label() -> None:
    cluster = three_replicas(membership=Membership(MEMBERSHIP.members, ("ss-3",)))
    with connect(cluster) as client:
        servers = Servers(client, {"ss-3": ADDRESSES["ss-0"]})
        with pytest.raises(NotDone, match="6000 leads to ss-0"):
            servers.require_answer("ss-3")

    assert servers.address("ss-3").name == "ss-3"


def test_a_learned_address_replaces_an_outdated_given_one(idle: Client) -> None:
    servers = Servers(idle, {"ss-0": "127.0.0.1:1"})
    servers.ask()

    assert servers.require_answer("ss-0").name == "ss-0"
