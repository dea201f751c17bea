"""A client that was given few servers finds the others before it needs them."""

import pytest

from raftudp.client.requests import Get, Question
from raftudp.client.results import Found, Written
from raftudp.client.session.member_discovery import ENOUGH_SERVERS
from raftudp.client.session.roster import UNANSWERED_MAXIMUM, AnswerSource, Roster
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, ServerId
from raftudp.core.store.commands import Put
from raftudp.errors import NoAnswer
from raftudp.formats.wire.client_messages import (
    AddressRequest,
    Hello,
    Read,
    RefusalReason,
    Status,
    StatusAnswer,
    Write,
)
from raftudp.limits import MEMBERS_MAXIMUM
from tests.client.world import (
    FOREIGN,
    NOBODY,
    SECOND,
    SessionWorld,
    expect,
    for_kind,
    ignores,
    refuses,
)


def without_the_given_server() -> SessionWorld:
    world = SessionWorld(configured=("host-0:6000",))
    world.report_members("ss-0")
    assert isinstance(world.ask(Put(b"a", b"1")), Written)
    world.run_for(SECOND)
    world["ss-0"].is_up = False
    return world


def test_the_only_server_that_was_given_may_fail() -> None:
    """It was the leader, so it never named another server. Reads and writes still work."""
    world = without_the_given_server()
    world.state.leader = "ss-2"
    assert isinstance(world.ask(Put(b"a", b"2")), Written)
    found = expect(world.ask(Get(b"a")), Found)
    assert found.item.value == b"2"
    world["ss-0"].is_up = True
    world["ss-2"].is_up = False
    world.state.leader = "ss-1"
    assert isinstance(world.ask(Put(b"a", b"3")), Written)


def test_a_stale_read_finds_another_server() -> None:
    """Any server can answer it. The given one does not run any more."""
    assert isinstance(without_the_given_server().ask(Get(b"a", stale=True)), Found)


def test_a_silent_server_is_named() -> None:
    """The client has heard from one server only, and that one knows no leader."""
    world = SessionWorld(3)
    world.report_members("ss-2")
    world.state.leader = None
    world["ss-0"].is_up = world["ss-1"].is_up = False
    outcome = world.ask(Get(b"a"), SECOND)
    assert "What to do: start ss-0 and ss-1" in str(outcome)
    assert len(world.received(Status)) == 1


def test_a_client_that_knows_enough_servers_does_not_ask() -> None:
    """The request would be useless."""
    world = SessionWorld(ENOUGH_SERVERS)
    world.ask(Put(b"a", b"1"))
    world.run_for(SECOND)
    assert not world.received(Status)


def test_a_stale_read_avoids_a_server_without_data() -> None:
    """It answers, but only with refusals."""
    for empty in ("ss-0", "ss-1"), ("ss-0", "ss-2"), ("ss-1", "ss-2"):
        world = SessionWorld()
        world.change(*empty, script=refuses(RefusalReason.EMPTY, Read))
        expect(world.ask(Get(b"a", stale=True)), Found)


def test_a_stale_read_ends_at_once_if_the_data_is_lost() -> None:
    """Only an administrator can help then."""
    world = SessionWorld()
    world.change(script=refuses(RefusalReason.TOTAL_LOSS, Read))
    expect(world.ask(Get(b"a", stale=True)), NoAnswer, reason="total-loss")
    assert len(world.received(Read)) == 1


def after_an_outage() -> SessionWorld:
    """No server has answered for long. The client knows the leader, ss-1, only from a hint."""
    world = SessionWorld(configured=("host-0:6000",))
    world.state.leader = "ss-1"
    expect(world.ask(Put(b"a", b"1")), Written)
    world.stop_all()
    expect(world.ask(Get(b"a"), 5 * SECOND), NoAnswer)
    return world


def test_a_leader_that_was_silent_for_long_is_still_known() -> None:
    """So the client understands its refusal after a restart, and does not flood it."""
    world = after_an_outage()
    world["ss-1"].is_up = True
    expect(world.ask(Put(b"a", b"2")), Written)
    world.run_for(SECOND)
    world["ss-1"].restart()
    before = len(world.received(Write))
    expect(world.ask(Put(b"a", b"3")), Written)
    assert len(world.received(Write)) - before == 2


def test_a_former_leader_that_stays_silent_is_forgotten() -> None:
    """It may have left the cluster. Servers that the user has named are always asked."""
    world = after_an_outage()
    world["ss-0"].is_up = True
    world.state.leader = "ss-0"
    expect(world.ask(Get(b"a")), Found)
    world.run_for(SECOND * 3 // 4)  # no answer is on its way then
    world.stop_all()
    outcome = expect(world.ask(Get(b"a")), NoAnswer, "host-0:6000")
    assert "host-1" not in str(outcome)


def test_a_server_that_answers_its_last_question_is_known_again() -> None:
    """It was forgotten while the question was on its way. If it leads and restarts later, the
    client must understand its refusal.
    """
    world = SessionWorld(configured=("host-0:6000",))
    for leader in "ss-1", "ss-0":
        world.state.leader = leader
        expect(world.ask(Put(b"a", b"1")), Written)
    world.stop_all()
    handle = world.submit(Put(b"a", b"2"))
    world.run(lambda: "host-1:6000" not in world.session.roster.servers)
    world["ss-1"].is_up = True
    world.state.leader = "ss-1"
    expect(world.outcome(handle), Written)
    world.run_for(SECOND)
    world["ss-1"].restart()
    before = len(world.received(Write))
    expect(world.ask(Put(b"a", b"3")), Written)
    assert len(world.received(Write)) - before == 2


def test_a_late_timeout_does_not_drop_a_server_that_is_known_again() -> None:
    """The request was sent before the server was forgotten."""
    roster = Roster(("host-0:6000",))
    forgotten = roster.server_at("host-1:6000")
    for _ in range(UNANSWERED_MAXIMUM):
        roster.went_unanswered(forgotten)
    known_again = roster.server_at("host-1:6000")
    roster.went_unanswered(forgotten)
    assert roster.servers.get("host-1:6000") is known_again


def test_hints_are_limited_while_the_leader_is_the_oldest_of_them() -> None:
    """The next oldest server is dropped in its place."""
    roster = after_an_outage().session.roster
    for number in range(2 * MEMBERS_MAXIMUM):
        roster.server_at(f"other-{number}:6000")
    assert "host-1:6000" in roster.servers
    assert len(roster.servers) == 1 + MEMBERS_MAXIMUM


def test_an_unanswered_request_for_the_members_is_sent_three_times() -> None:
    """The tries are 500 ms apart."""
    world = SessionWorld(configured=("host-0:6000",))
    expect(world.ask(Put(b"a", b"1")), Written)
    world.change(script=ignores(Status))
    world.state.leader = "ss-1"  # a new leader is asked for the members
    before = len(world.received(Status))
    expect(world.ask(Get(b"a")), Found)
    for passed_us, tries in (450_000, 1), (100_000, 2), (500_000, 3), (3 * SECOND, 3):
        world.run_for(passed_us)
        assert len(world.received(Status)) - before == tries


def test_three_replicas_are_asked_again_for_an_address_after_250_ms() -> None:
    """Four replicas could tell the address of the silent one."""
    world = SessionWorld(5)
    roster = world.session.roster
    roster.went_unanswered(roster.server_at("host-4:6000"))
    for requests in 3, 3, 6, 6, 9:
        world.session.address_requests.ask("host-4:6000", world.now_us)
        world.run_for(125_000)
        assert len(world.received(AddressRequest)) == requests


def test_a_client_goes_on_after_all_given_servers_were_replaced() -> None:
    """It asks the first leader that it was not given for the members, and does so only once."""
    world = SessionWorld(6, configured=("host-0:6000", "host-1:6000", "host-2:6000"))
    expect(world.ask(Put(b"a", b"1")), Written)
    world.report_members("ss-3")
    world.state.leader = "ss-3"
    expect(world.ask(Put(b"a", b"2")), Written)
    world.run_for(SECOND)
    asked = len(world.received(Status))
    world.run_for(60 * SECOND)
    assert len(world.received(Status)) == asked
    world.change("ss-0", "ss-1", "ss-2", "ss-3", is_up=False)
    world.state.leader = "ss-4"
    expect(world.ask(Put(b"a", b"3")), Written)


def with_a_cut_off_server() -> SessionWorld:
    """The only given server, ss-0, was the leader, and knows no leader now."""
    world = without_the_given_server()
    world.state.leader = "ss-2"

    server = world["ss-0"]
    hello = for_kind(Hello, lambda one: [server._answer(one)[0]._replace(leader=NOBODY)])
    refusal = refuses(RefusalReason.NOT_LEADER, Read, Write)
    server.script = lambda one: hello(one) or refusal(one)
    server.is_up = True
    return world


@pytest.mark.parametrize("is_empty", [False, True])
def test_a_client_leaves_a_server_that_is_cut_off(is_empty: bool) -> None:
    world = with_a_cut_off_server()
    if is_empty:
        world["ss-0"].cluster = None
    expect(world.ask(Put(b"a", b"2"), SECOND), Written)


def test_members_that_are_down_are_asked_rarely() -> None:
    """The client still finds them when they return."""
    world = with_a_cut_off_server()
    world.change("ss-1", "ss-2", is_up=False)
    before = world.datagrams - len(world["ss-0"].received)

    expect(world.ask(Get(b"a"), 60 * SECOND), NoAnswer, "start ss-1 and ss-2")

    unanswered = world.datagrams - len(world["ss-0"].received) - before
    assert unanswered <= 2 * 16  # after 0.5, 1, 2 and 4 seconds, and then every 5 seconds

    world.change("ss-1", "ss-2", is_up=True)
    expect(world.ask(Get(b"a"), 6 * SECOND), Found)


def test_a_new_client_does_not_adopt_another_cluster_at_a_members_address() -> None:
    """The listed server has no leader, and may lose its data."""
    ours = Cluster(b"o" * 16, 1, bytes(16))
    roster = Roster(("listed:1",))

    def admits(address: str, cluster: Cluster | None) -> bool:
        source = AnswerSource(address, ServerId(address, b""), b"", cluster)
        return roster.admit(source, roster.server_at(address), 0)

    assert admits("listed:1", ours) and admits("listed:1", None)

    assert not admits("member:1", ours._replace(cluster_id=b"x" * 16))
    assert admits("member:1", ours._replace(epoch=2))


def test_a_single_round_waits_for_dns_if_a_listed_name_is_a_short_form() -> None:
    """In a copy of the cluster, `host-0` would give its own address for the original's name."""
    world = SessionWorld(1, waits_for_dns=False)
    requests = world.session.address_requests
    roster = world.session.roster

    def ask(server: str) -> list[str]:
        requests.ask(server, world.now_us)
        world.run_for(SECOND)
        return [request.server for request in world.received(AddressRequest)]

    assert ask("host-1.original:6000") == ["host-1.original:6000"]
    assert "host-0.original:6000" not in ask("host-0.original:6000")

    roster.went_unanswered(roster.server_at("host-0.original:6000"))
    assert "host-0.original:6000" in ask("host-0.original:6000")


@pytest.mark.parametrize("has_written", [False, True])
def test_another_cluster_at_a_members_address_does_not_replace_the_members(
    has_written: bool,
) -> None:
    world = SessionWorld(configured=("host-0:6000",))
    world.report_members("ss-0")
    stranger = Member("ss-0", "elsewhere:6000", b"i" * 16)
    world.change("ss-1", cluster=FOREIGN, membership=Membership((stranger,)))
    if has_written:
        expect(world.ask(Put(b"a", b"1")), Written)

    for server in ("host-0:6000", "host-1:6000"):
        expect(world.ask(Question(Status(0), server)), StatusAnswer)

    assert world.session.roster.members == tuple(world.by_address)


def test_another_cluster_at_a_listed_address_still_gives_its_members() -> None:
    """The user has chosen that address, and errors name the members that are found there."""
    world = SessionWorld()
    expect(world.ask(Put(b"a", b"1")), Written)
    world.change(cluster=FOREIGN)
    world.report_members("ss-0")

    expect(world.ask(Question(Status(0), "host-0:6000")), StatusAnswer)

    assert world.session.roster.members == tuple(world.by_address)
