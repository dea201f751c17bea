"""Parsing of addresses, and the current address of each member."""

from collections.abc import Callable

import pytest

from raftudp.core.consensus.vocabulary import ANY_INSTANCE, ServerId
from raftudp.errors import ConfigurationError
from raftudp.limits import MEMBERS_MAXIMUM, NAME_BYTES_MAXIMUM
from raftudp.system.network.addresses import (
    IDENTITIES_REMEMBERED_MAXIMUM,
    SILENCE_US,
    AddressBook,
    HostPort,
    is_loopback,
    is_short_form,
    numeric_host_port,
    parse_host_port,
    parse_listening_place,
    parse_named_servers,
)
from raftudp.system.network.udp import SocketAddress

A = ServerId("a", b"1" * 16)
A2 = ServerId("a", b"2" * 16)
B = ServerId("b", b"3" * 16)
ANY_INSTANCE_OF_A = ServerId("a", ANY_INSTANCE)
FIRST = ("10.0.0.1", 6000)
SECOND = ("10.0.0.2", 6000)
THIRD = ("10.0.0.3", 6000)


@pytest.mark.parametrize(
    ("text", "host_port"),
    [
        ("127.0.0.1:6000", HostPort("127.0.0.1", 6000)),
        ("ss-0.ss.default.svc:1", HostPort("ss-0.ss.default.svc", 1)),
        ("[::1]:65535", HostPort("::1", 65535)),
    ],
)
def test_an_address_is_read_and_written_back(text: str, host_port: HostPort) -> None:
    """HOST:PORT and [IPV6]:PORT are read, and written the same."""
    assert parse_host_port(text) == host_port
    assert str(host_port) == text


@pytest.mark.parametrize(
    "text",
    [
        "",
        "host",
        "host:",
        ":1",
        "h:0",
        "h:65536",
        "h:x",
        "h:-1",
        "h:٣",
        "::1:6000",
        "[h]:1",
        "a b:1",
        "a,b:1",
        "[::1:1",
        "h" * 260 + ":1",
    ],
)
def test_what_is_no_address_is_refused(text: str) -> None:
    """Anything else is refused with an error for the user."""
    with pytest.raises(ConfigurationError):
        parse_host_port(text)


@pytest.mark.parametrize(
    ("text", "place"),
    [
        (":6000", HostPort("", 6000)),
        ("[::]:6000", HostPort("::", 6000)),
        ("0.0.0.0:6000", HostPort("0.0.0.0", 6000)),
    ],
)
def test_a_place_to_listen_may_be_all_addresses(text: str, place: HostPort) -> None:
    """Wildcards of either family are read, and a port alone."""
    assert parse_listening_place(text) == place
    assert str(place) == text


@pytest.mark.parametrize("text", ["", ":", ":0", ":x", "::6000", "host"])
def test_what_is_no_place_to_listen_is_refused(text: str) -> None:
    """The other forms are refused as for any address."""
    with pytest.raises(ConfigurationError):
        parse_listening_place(text)


@pytest.mark.parametrize(
    ("address", "text"),
    [
        (("10.0.0.1", 6000), "10.0.0.1:6000"),
        (("::ffff:10.0.0.1", 6000, 0, 0), "10.0.0.1:6000"),
        (("2001:db8::1", 6000, 0, 0), "[2001:db8::1]:6000"),
        (("fe80::1", 6000, 0, 2), None),
    ],
)
def test_an_address_is_written_for_another_machine(
    address: SocketAddress, text: str | None
) -> None:
    """IPv4 as itself, and nothing where only this machine knows the interface."""
    assert numeric_host_port(address) == text


def test_named_servers_keep_their_order() -> None:
    """The list gives names and addresses as they were written."""
    servers = parse_named_servers("b=h:2, a=[::1]:1,")
    assert servers == (("b", "h:2"), ("a", "[::1]:1"))


@pytest.mark.parametrize(
    "text",
    [
        "",
        "a",
        "a=",
        "=h:1",
        "a=h:1,a=h:2",
        "a=h:1,b=h:1",
        "-a=h:1",
        "a_b=h:1",
        "ä=h:1",
        "a" * (NAME_BYTES_MAXIMUM + 1) + "=h:1",
        ",".join(f"s{n}=h:{n + 1}" for n in range(MEMBERS_MAXIMUM + 1)),
    ],
)
def test_named_servers_that_contradict_are_refused(text: str) -> None:
    """Names are DNS labels, and neither a name nor an address comes twice; too many are refused."""
    with pytest.raises(ConfigurationError):
        parse_named_servers(text)


def test_the_greatest_list_of_servers_is_taken() -> None:
    """The bounds themselves are allowed."""
    name = "a" * NAME_BYTES_MAXIMUM
    text = ",".join([f"{name}=h:9999", *(f"s{n}=h:{n + 1}" for n in range(MEMBERS_MAXIMUM - 1))])
    assert len(parse_named_servers(text)) == MEMBERS_MAXIMUM


@pytest.mark.parametrize("host", ["127.0.0.1", "127.9.9.9", "::1", "localhost", "LOCALHOST"])
def test_loopback_is_known(host: str) -> None:
    """Addresses that never leave the machine."""
    assert is_loopback(host)


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "10.0.0.1", "ss-0", "localhost.example.com", ""])
def test_everything_else_is_no_loopback(host: str) -> None:
    """A wildcard or a name may be reached from elsewhere."""
    assert not is_loopback(host)


class Names:
    """A resolver that a test sets, and a thread that runs when the test says so."""

    def __init__(self) -> None:
        self.addresses: dict[str, SocketAddress] = {}
        self.several: dict[str, list[SocketAddress]] = {}
        """Of hosts that have more than one."""
        self.waiting: list[Callable[[], None]] = []
        self.asked = 0

    def look_up(self, host: str, port: int) -> list[SocketAddress]:
        self.asked += 1
        if host in self.several:
            return self.several[host]
        try:
            return [self.addresses[host]]
        except KeyError:
            raise OSError("no such name") from None

    def run(self) -> None:
        while self.waiting:
            self.waiting.pop()()


@pytest.fixture
def names() -> Names:
    return Names()


@pytest.fixture
def book(names: Names) -> AddressBook:
    return AddressBook("me", names.look_up, names.waiting.append)


def resolve_a(names: Names, book: AddressBook, address: SocketAddress) -> None:
    """The book learns a's host name at time 0, and DNS answers with this address."""
    names.addresses["a.example"] = address
    book.learn([("a", "a.example:6000")], 0)
    names.run()


def test_looking_up_never_happens_on_the_callers_thread(names: Names, book: AddressBook) -> None:
    """A name is looked up elsewhere; until it is found, there is no address, and then there is."""
    names.addresses["a.example"] = FIRST
    book.learn([("a", "a.example:6000")], 0)
    assert names.asked == 0
    assert book.address_of(A) is None
    names.run()
    book.refresh(1)
    assert book.address_of(A) == FIRST


def test_an_address_needs_no_look_up(names: Names, book: AddressBook) -> None:
    """An IP address is available at once."""
    names.addresses["10.0.0.1"] = FIRST
    book.learn([("a", "10.0.0.1:6000")], 0)
    assert book.address_of(A) == FIRST
    assert not names.waiting


def test_a_name_that_does_not_resolve_is_asked_again_later(names: Names, book: AddressBook) -> None:
    """Failure changes nothing, for this name or others, and is tried again."""
    names.addresses["b.example"] = SECOND
    book.learn([("a", "a.example:6000"), ("b", "b.example:6000")], 0)
    names.run()
    book.refresh(1)
    assert (book.address_of(A), book.address_of(B)) == (None, SECOND)
    names.addresses["a.example"] = FIRST
    book.refresh(SILENCE_US)
    names.run()
    book.refresh(SILENCE_US + 1)
    assert book.address_of(A) == FIRST


def test_a_name_that_does_not_resolve_is_told(names: Names, book: AddressBook) -> None:
    """But not while it is looked up, and not if the server was heard all the same."""
    book.learn([("a", "a.example:6000")], 0)
    assert book.unresolved() is None
    names.run()
    book.refresh(1)
    assert book.unresolved() == "a.example:6000"
    book.heard(A, FIRST, 2)
    assert book.unresolved() is None


def test_a_slow_look_up_is_not_asked_twice(names: Names, book: AddressBook) -> None:
    """While a name is being resolved, it is not resolved again."""
    book.learn([("a", "a.example:6000")], 0)
    for second in range(10):
        book.refresh(second * SILENCE_US)
    assert len(names.waiting) == 1


def test_a_late_answer_for_an_old_host_name_is_ignored(names: Names, book: AddressBook) -> None:
    """The server has moved while its old name was being resolved."""
    names.addresses |= {"old.example": FIRST, "10.0.0.2": SECOND}
    book.learn([("a", "old.example:6000")], 0)
    book.learn([("a", "10.0.0.2:6000")], 1)
    names.run()
    book.refresh(2)
    assert book.address_of(A) == SECOND


def test_authenticated_mail_from_a_new_address_is_answered_there_at_once(
    names: Names, book: AddressBook
) -> None:
    """The source address of messages has priority over DNS."""
    resolve_a(names, book, FIRST)
    book.heard(A, SECOND, 1)
    book.refresh(2)
    assert book.address_of(A) == SECOND


def test_a_server_with_a_new_host_name_stays_reachable(names: Names, book: AddressBook) -> None:
    """On Kubernetes, the membership has longer names than the settings."""
    resolve_a(names, book, FIRST)
    book.refresh(1)
    book.learn([("a", "a.example.svc:6000")], 2)
    assert book.address_of(A) == FIRST


def test_a_heard_server_is_not_looked_up(names: Names, book: AddressBook) -> None:
    """Only silence makes a look-up."""
    resolve_a(names, book, FIRST)
    for step in range(1, 20):
        now_us = step * SILENCE_US // 2
        book.heard(A, SECOND, now_us)
        book.refresh(now_us)
    assert names.asked == 1
    assert book.address_of(A) == SECOND


def test_a_silent_server_is_looked_up_and_moves(names: Names, book: AddressBook) -> None:
    """When nothing is heard any more, the name is asked again, and its answer counts."""
    resolve_a(names, book, FIRST)
    book.heard(A, SECOND, 0)
    names.addresses["a.example"] = THIRD
    book.refresh(SILENCE_US)
    names.run()
    book.refresh(SILENCE_US + 1)
    assert book.address_of(A) == THIRD


def test_each_address_of_a_name_is_tried_until_the_server_is_heard(
    names: Names, book: AddressBook
) -> None:
    """In a dual-stack cluster one family may be unreachable, whichever DNS names first."""
    names.several["a.example"] = [FIRST, SECOND]
    book.learn([("a", "a.example:6000")], 0)
    used = []
    for step in range(1, 5):
        names.run()
        book.refresh(step * SILENCE_US)
        used.append(book.address_of(A))
    assert used == [FIRST, SECOND, FIRST, SECOND]
    book.heard(A, SECOND, 4 * SILENCE_US)
    names.several["a.example"] = [SECOND, FIRST]
    for step in range(5, 8):
        book.refresh(step * SILENCE_US)
        names.run()
        book.heard(A, SECOND, step * SILENCE_US)
        assert book.address_of(A) == SECOND


def test_a_silent_server_whose_name_is_gone_keeps_its_last_address(
    names: Names, book: AddressBook
) -> None:
    """A name that no longer resolves takes no good address away."""
    book.learn([("a", "a.example:6000")], 0)
    names.run()
    book.heard(A, SECOND, 0)
    book.refresh(SILENCE_US)
    names.run()
    book.refresh(2 * SILENCE_US)
    assert book.address_of(A) == SECOND


def test_a_newcomer_takes_no_mail_of_the_one_before_it(names: Names, book: AddressBook) -> None:
    """Two instances of one name have an address each."""
    names.addresses["10.0.0.1"] = FIRST
    book.learn([("a", "10.0.0.1:6000")], 0)
    book.heard(A, FIRST, 1)
    book.heard(A2, SECOND, 2)
    assert (book.address_of(A), book.address_of(A2)) == (FIRST, SECOND)


def test_a_name_is_where_it_was_heard_last_whatever_a_look_up_found(
    names: Names, book: AddressBook
) -> None:
    """DNS returned the address of a server that is gone. Its successor is heard regularly, so the
    name is not resolved again. A discovery message must still reach the successor.
    """
    names.addresses["a.example"] = FIRST
    book.learn([("a", "a.example:6000")], 0)
    for step in range(1, 20):
        now_us = step * SILENCE_US // 2
        book.heard(A2, SECOND, now_us)
        names.run()
        book.refresh(now_us)
        assert book.address_of(ANY_INSTANCE_OF_A) == SECOND
    assert names.asked == 1
    assert book.address_of(A) == FIRST


def test_late_mail_of_a_dead_server_holds_its_name_at_no_old_address(
    names: Names, book: AddressBook
) -> None:
    """The next message of the running instance corrects it, and so does DNS after a silence."""
    resolve_a(names, book, SECOND)
    book.heard(A2, SECOND, 1)
    book.heard(A, FIRST, 2)
    assert book.address_of(ANY_INSTANCE_OF_A) == FIRST
    book.heard(A2, SECOND, 3)
    assert book.address_of(ANY_INSTANCE_OF_A) == SECOND
    book.heard(A, FIRST, 4)
    names.addresses["a.example"] = THIRD
    book.refresh(4 + SILENCE_US)
    names.run()
    book.refresh(5 + SILENCE_US)
    assert book.address_of(ANY_INSTANCE_OF_A) == THIRD


def test_strangers_are_not_remembered(book: AddressBook) -> None:
    """Messages under an unknown name are ignored."""
    book.heard(A, FIRST, 1)
    assert book.address_of(A) is None


def test_memory_of_identities_is_bounded(names: Names, book: AddressBook) -> None:
    """The instance that was not heard for the longest time is removed first."""
    names.addresses["10.0.0.9"] = ("10.0.0.9", 1)
    book.learn([("a", "10.0.0.9:1")], 0)
    for number in range(IDENTITIES_REMEMBERED_MAXIMUM + 1):
        book.heard(ServerId("a", (1 + number).to_bytes(16)), FIRST, number)
    assert book.address_of(ServerId("a", (1).to_bytes(16))) == ("10.0.0.9", 1)
    assert book.address_of(ServerId("a", (2).to_bytes(16))) == FIRST


def test_an_own_name_is_never_looked_up(names: Names, book: AddressBook) -> None:
    """A server sends no messages to itself."""
    book.learn([("me", "me.example:6000")], 0)
    assert not names.waiting


def test_a_malformed_address_from_a_membership_stops_nobody(
    names: Names, book: AddressBook
) -> None:
    """What another server got wrong is like a name that does not resolve."""
    book.learn([("a", "nonsense")], 0)
    names.run()
    book.refresh(1)
    assert book.address_of(A) is None


def test_a_short_form_is_the_same_server() -> None:
    """With less of its domain, at the same port. Numbers have no domain."""
    assert is_short_form("ss-0.ss:6000", "ss-0.ss.raft.svc:6000")
    assert is_short_form("ss-0.ss:6000", "ss-0.ss:6000")
    assert not is_short_form("ss-0.ss:6000", "ss-0.ss.raft.svc:6001")
    assert not is_short_form("ss-0.ss:6000", "ss-0.ss2.raft.svc:6000")
    assert not is_short_form("ss-0.ss.raft.svc:6000", "ss-0.ss:6000")
    assert not is_short_form("10.0.0:6000", "10.0.0.1:6000")


def test_a_client_can_ask_for_a_member_by_a_shorter_name() -> None:
    book = AddressBook("ss-0", lambda _host, _port: [], lambda work: work())
    book.learn([("ss-1", "ss-1.ss-service.raft.svc:6000")], 0)
    book.heard(ServerId("ss-1", bytes(16)), ("10.0.0.7", 6000), 0)
    assert book.numeric_address_of("ss-1.ss-service:6000") == "10.0.0.7:6000"
    assert book.numeric_address_of("ss-1.other:6000") is None


def test_a_short_name_that_fits_several_members_means_none_of_them() -> None:
    book = AddressBook("lon", lambda _host, _port: [], lambda work: work())
    book.learn([("fra", "kv.fra.example:6000"), ("test", "kv.fra:6000")], 0)
    for number, name in enumerate(("fra", "test")):
        book.heard(ServerId(name, bytes(16)), (f"10.0.0.{number}", 6000), 0)
    assert book.numeric_address_of("kv:6000") is None
    assert book.numeric_address_of("kv.fra:6000") == "10.0.0.1:6000"
