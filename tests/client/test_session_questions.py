"""Reads, lists, status and administration."""

import pytest

from raftudp.client.requests import Administer, Get, ListKeys, Question
from raftudp.client.results import Administered, Found, Listing
from raftudp.core.store.commands import Put
from raftudp.core.store.keys.items import Item
from raftudp.errors import ClientError, DecodeError, NoAnswer, NotDone, OutcomeUnknown
from raftudp.formats.wire.admin_messages import (
    Admin,
    ChallengeRequest,
    DigestAnswer,
    DigestRequest,
    Stop,
)
from raftudp.formats.wire.client_messages import (
    Answer,
    GetResult,
    RangePages,
    ReadAnswer,
    RefusalReason,
    Status,
    StatusAnswer,
)
from raftudp.formats.wire.codec import encode_message
from raftudp.limits import KEY_BYTES_MAXIMUM, LIST_ITEMS_MAXIMUM
from tests.client.world import (
    MS,
    SECOND,
    SessionWorld,
    expect,
    for_kind,
    ignores,
    once,
    range_page,
    refuses,
)


def filled(count: int, value: bytes = b"v", **options: float) -> SessionWorld:
    world = SessionWorld(**options)
    for number in range(count):
        world.submit(Put(b"k%04d" % number, value), 60 * SECOND)
    world.run(lambda: len(world.completed) == count)
    return world


def test_an_absent_key_is_found_to_be_absent() -> None:
    """This is a result, not an error."""
    assert SessionWorld().ask(Get(b"none")) == Found(None, 0)


def test_the_digest_of_one_server() -> None:
    """No other server is asked. A server that does not know the request never answers."""
    world = SessionWorld()
    digested = expect(world.ask(Question(DigestRequest(0, 7), "host-1:6000")), DigestAnswer)
    assert (digested.applied_index, digested.digest) == (7, bytes(32))
    world["ss-1"].is_up = False
    assert isinstance(world.ask(Question(DigestRequest(0, 7), "host-1:6000"), SECOND), NoAnswer)


def test_a_stale_read_needs_no_leader() -> None:
    """Any replica answers it with its own data."""
    world = filled(1)
    world.state.leader = None
    found = expect(world.ask(Get(b"k0000", stale=True)), Found)
    assert found.item is not None


def test_a_stale_read_moves_on_from_a_silent_server() -> None:
    """One server that is down delays it by only one repetition."""
    world = SessionWorld()
    world.change("ss-0", "ss-1", is_up=False)
    assert isinstance(world.ask(Get(b"k", stale=True), 2 * SECOND), Found)


def test_a_list_has_several_pages() -> None:
    """More keys than fit into a page are returned in order, each once."""
    count = LIST_ITEMS_MAXIMUM + 200
    world = filled(count)
    listing = expect(world.ask(ListKeys(b"k")), Listing)
    assert [item.key for item in listing.items] == [b"k%04d" % n for n in range(count)]


def test_a_long_list_can_be_read_page_by_page() -> None:
    """Each answer says whether more keys follow. Together they have each key once."""
    count = LIST_ITEMS_MAXIMUM + 200
    world = filled(count)
    after = b"k0000"
    found = []
    for more in (True, False):
        page = expect(world.ask(ListKeys(b"k", after, is_one_page=True)), Listing)
        assert page.more is more
        found += [item.key for item in page.items]
        after = found[-1]
    assert found == [b"k%04d" % n for n in range(1, count)]


def test_pages_of_two_series_can_exceed_the_limit_together() -> None:
    """The keys that are cut off count as more."""
    world = SessionWorld()
    a, b, c = [Item(key, b"", 1) for key in (b"a", b"b", b"c")]
    world["ss-0"].script = for_kind(
        RangePages,
        lambda asked: [
            range_page(asked.request, b"a\0", (b.key, c.key), more=False),
            range_page(asked.request, b"", (a.key,), more=True, is_last=False),
        ],
    )
    listing = world.ask(ListKeys(limit=2, is_one_page=True, page_bytes=100))
    expect(listing, Listing, items=(a, b), more=True)


@pytest.mark.thorough
def test_the_timeout_of_a_list_applies_to_each_page() -> None:
    """So a large store can be listed, however long it takes in total."""
    world = filled(20 * LIST_ITEMS_MAXIMUM)
    leader = world["ss-0"]
    leader.script = for_kind(RangePages, lambda one: leader._range(one._replace(size_bytes=0)))
    before_us = world.now_us
    assert isinstance(world.ask(ListKeys(b"k", limit=1)), Listing)
    page_us = world.now_us - before_us
    assert isinstance(world.ask(ListKeys(b"k"), 5 * page_us), Listing)
    assert world.now_us - before_us > 6 * page_us
    world.stop_all()
    assert isinstance(world.ask(ListKeys(b"k"), 5 * page_us), NoAnswer)


@pytest.mark.parametrize("limit", [1, 5, LIST_ITEMS_MAXIMUM, LIST_ITEMS_MAXIMUM + 1])
def test_a_list_ends_at_its_limit(limit: int) -> None:
    """Also if the limit is on a later page."""
    world = filled(LIST_ITEMS_MAXIMUM + 10)
    listing = expect(world.ask(ListKeys(b"k", after=b"k0001", limit=limit)), Listing)
    assert [item.key for item in listing.items] == [b"k%04d" % n for n in range(2, 2 + limit)]


@pytest.mark.thorough
def test_large_lists_survive_loss() -> None:
    """Pages of a megabyte come in parts. The network loses and repeats datagrams."""
    world = filled(40, bytes(60_000), loss=0.03, doubling=0.05)
    listing = expect(world.ask(ListKeys(b"k"), 120 * SECOND), Listing)
    assert len(listing.items) == 40
    assert all(item.value == bytes(60_000) for item in listing.items)


def test_requests_with_the_longest_keys_travel_in_parts() -> None:
    """The key does not fit into a datagram."""
    world = SessionWorld(loss=0.1)
    key = b"k" * KEY_BYTES_MAXIMUM
    assert world.ask(Get(key), 20 * SECOND) == Found(None, 0)
    assert isinstance(world.ask(ListKeys(key, after=key), 20 * SECOND), Listing)


def test_the_data_of_one_server_comes_from_that_server() -> None:
    """No other server can answer for it."""
    world = filled(3)
    world.run_for(SECOND)
    received = {name: len(replica.received) for name, replica in world.replicas.items()}
    dump = ListKeys(b"", stale=True, server="host-2:6000")
    assert isinstance(world.ask(dump), Listing)
    assert len(world["ss-0"].received) == received["ss-0"]
    assert len(world["ss-2"].received) == received["ss-2"] + 1
    world["ss-2"].is_up = False
    expect(world.ask(dump, SECOND), NoAnswer, "host-2:6000")


def test_a_status_is_repeated_until_it_is_answered() -> None:
    """Half of all datagrams are lost."""
    world = SessionWorld(loss=0.5)
    for number in range(3):
        reported = world.ask(Question(Status(0), f"host-{number}:6000"), 30 * SECOND)
        expect(reported, StatusAnswer, name=f"ss-{number}")


def test_a_status_of_another_server_leads_to_a_new_look_up() -> None:
    """After a name was resolved too early, one server would appear twice, and the other one
    never.
    """
    world = SessionWorld()
    world.report_members("ss-0")
    world.ask(Question(Status(0), "host-0:6000"))
    assert world.session.roster.take_addresses_to_look_up() == set()
    world.by_address["host-1:6000"] = world["ss-0"]
    world.ask(Question(Status(0), "host-1:6000"))
    assert world.session.roster.take_addresses_to_look_up() == {"host-1:6000"}


def test_an_administrative_request_names_a_challenge() -> None:
    """The server has sent that number before. A repeated request names the same one."""
    world = SessionWorld(loss=0.4, seed=5)
    assert world.ask(Administer("host-1:6000", Stop()), 30 * SECOND) == Administered("host-1:6000")
    actions = world["ss-1"].actions
    assert {(a.challenge, a.action) for a in actions} == {(world["ss-1"].process, Stop())}


def test_a_stop_whose_answer_was_lost_is_done_when_another_process_answers() -> None:
    """The process with that challenge has ended. Its successor is not stopped too."""
    world = SessionWorld()

    def stopping(request: Admin) -> list[Answer]:
        world["ss-1"].restart()
        world["ss-1"].script = refuses(RefusalReason.CHALLENGE, Admin)
        return []

    world["ss-1"].script = for_kind(Admin, stopping)
    assert isinstance(world.ask(Administer("host-1:6000", Stop())), Administered)


def test_an_expired_challenge_is_replaced() -> None:
    """The same process refused the challenge, so nothing was done. It sends another one."""
    world = SessionWorld()
    world["ss-1"].script = once(refuses(RefusalReason.CHALLENGE, Admin))
    assert isinstance(world.ask(Administer("host-1:6000", Stop())), Administered)


def test_administration_without_an_answer_is_unknown_once_it_was_sent() -> None:
    """Before that, it is not done."""
    world = SessionWorld()
    world["ss-1"].script = ignores(Admin)
    outcome = expect(world.ask(Administer("host-1:6000", Stop()), SECOND), OutcomeUnknown)
    assert outcome.request_id in str(outcome)
    world["ss-1"].script = ignores(ChallengeRequest)
    assert isinstance(world.ask(Administer("host-1:6000", Stop()), SECOND), NotDone)


def test_unexpected_answers_are_ignored() -> None:
    """Late and invented answers change nothing."""
    world = SessionWorld()
    world.ask(Get(b"k"))
    answer = encode_message(ReadAnswer(5, (GetResult(12345, b"v", 1),)))
    world.session.receive(world["ss-1"].source(), answer, world.now_us)
    assert world.session.take_completions() == []


def test_invalid_answers_have_one_kind_of_error() -> None:
    """For any bytes, the session raises DecodeError or accepts them."""
    world = SessionWorld()
    for body in (b"", b"\x80", b"\xff" * 9, encode_message(ReadAnswer(5, ()))[:-1]):
        with pytest.raises(DecodeError):
            world.session.receive(world["ss-1"].source(), body, world.now_us)


def test_an_idle_session_has_no_repeating_timers() -> None:
    """After all answers have arrived, the remaining timers end by themselves."""
    world = SessionWorld()
    world.ask(Get(b"k"))
    world.ask(Put(b"k", b"v"))
    world.run_for(5 * SECOND)
    assert world.session.next_deadline() is None
    before = world.datagrams
    world.run_for(100 * MS)
    assert world.datagrams == before


def test_a_leader_that_did_not_answer_a_status_is_replaced() -> None:
    """No request was waiting for the leader then. Later requests find the new one."""
    world = SessionWorld()
    assert not isinstance(world.ask(Put(b"a", b"1")), ClientError)
    world["ss-0"].is_up = False
    world.state.leader = "ss-1"
    assert isinstance(world.ask(Question(Status(0), "host-0:6000"), timeout_us=SECOND), ClientError)
    expect(world.ask(Get(b"a"), timeout_us=5 * SECOND), Found)
    assert not isinstance(world.ask(Put(b"a", b"2"), timeout_us=5 * SECOND), ClientError)


def test_a_leader_that_ends_before_the_cluster_is_open_is_replaced() -> None:
    """Requests that wait for the opening go to the next leader."""
    world = SessionWorld()
    world.change(is_open=False)
    written = world.submit(Put(b"a", b"1"))
    world.run_for(SECOND)
    world["ss-0"].is_up = False
    world.state.leader = "ss-1"
    world.change(is_open=True)
    assert not isinstance(world.outcome(written), ClientError)
