"""A short host name can match several members, or lead to the wrong one while DNS is outdated."""

import pytest

from raftudp.client.inspection.directory import Directory
from raftudp.client.requests import Get, Question
from raftudp.client.results import Written
from raftudp.core.consensus.vocabulary import Membership
from raftudp.core.store.commands import Put
from raftudp.errors import NoAnswer
from raftudp.formats.wire.client_messages import Status
from tests.client.world import SECOND, SessionWorld, expect, ignores

LOCAL = "kv:6000"
FRA = "kv.fra.example:6000"
AMS = "kv.ams.example:6000"
LON = "kv.lon.example:6000"
SITES = (FRA, AMS, LON)
SHORT = tuple(f"ss-{number}.ss:6000" for number in range(3))
FULL = tuple(f"ss-{number}.ss.raft.svc:6000" for number in range(3))


def world_with(members: tuple[str, ...], given: dict[str, str]) -> SessionWorld:
    """ss-1 leads. `given` has the replica to which each configured address leads."""
    world = SessionWorld(configured=tuple(given))
    world.state.leader = "ss-1"
    for replica, address in zip(world.replicas.values(), members, strict=True):
        replica.address = address
        world.by_address[address] = replica
    world.by_address.update({address: world[name] for address, name in given.items()})
    for name in world.replicas:
        world.report_members(name)
    return world


def with_outdated_dns() -> SessionWorld:
    """Both forms of the leader's address lead to ss-2."""
    world = world_with(FULL, dict(zip(SHORT, ("ss-0", "ss-2", "ss-2"), strict=True)))
    world.by_address[FULL[1]] = world["ss-2"]
    return world


def test_a_write_reaches_the_leader_at_another_site() -> None:
    """The local replica is not suspected of having the leader's old address."""
    world = world_with(SITES, {LOCAL: "ss-0"})
    expect(world.ask(Put(b"a", b"1")), Written)
    world.ask(Question(Status(0), LOCAL))
    assert LOCAL not in world.session.roster.take_addresses_to_look_up()


def test_the_other_sites_are_asked_after_the_local_leader_fails() -> None:
    """The client knows them only from the member list."""
    world = world_with(SITES, {LOCAL: "ss-1"})
    expect(world.ask(Put(b"a", b"1")), Written)
    world.run_for(SECOND)
    world["ss-1"].is_up = False
    world.state.leader = "ss-2"
    expect(world.ask(Put(b"a", b"2")), Written)


def test_a_short_name_that_never_answered_does_not_hide_the_leader() -> None:
    """Only the member list shows that the name matches several members."""
    world = world_with(SITES, {LOCAL: "ss-0", LON: "ss-2"})
    world["ss-0"].is_up = False
    expect(world.ask(Put(b"a", b"1"), SECOND), Written)
    assert world.session.roster.servers[LOCAL].member_address == LOCAL


@pytest.mark.parametrize("operation", [Put(b"a", b"1"), Question(Status(0), SHORT[1])])
def test_a_follower_at_the_short_name_of_the_leader_is_noticed(operation: Put | Question) -> None:
    """The client then looks for the leader's new IP address."""
    world = with_outdated_dns()
    world.ask(operation, SECOND)
    assert world.session.roster.take_addresses_to_look_up() & set(SHORT) == {SHORT[1]}


def test_a_silent_server_with_a_short_name_is_named() -> None:
    """The error says which replicas to start."""
    world = world_with(FULL, dict(zip(SHORT, ("ss-0", "ss-1", "ss-2"), strict=True)))
    world.state.leader = None
    world.change("ss-0", "ss-1", is_up=False)
    assert "start ss-0 and ss-1" in str(world.ask(Put(b"a", b"1"), SECOND))


def test_the_status_includes_the_other_sites() -> None:
    """The local replica keeps the address that was given."""
    directory = Directory([LOCAL])
    directory.learn({LOCAL: world_with(SITES, {})["ss-0"].status(0)})
    assert [directory.address_of(f"ss-{number}") for number in range(3)] == [LOCAL, AMS, LON]


def test_the_member_list_corrects_a_match_from_a_hint() -> None:
    """An empty replica names the leader, but no members."""
    directory = Directory([LOCAL, LON])
    answer = world_with(SITES, {})["ss-2"].status(0)
    directory.learn({LON: answer._replace(membership=Membership(()))})
    directory.learn({LON: answer})
    assert [directory.address_of(f"ss-{number}") for number in range(3)] == [FRA, AMS, LON]


def test_a_stale_read_does_not_add_the_long_form_of_a_given_name() -> None:
    """All replicas are behind, so the read tries each member."""
    world = world_with(FULL, dict(zip(SHORT, ("ss-0", "ss-1", "ss-2"), strict=True)))
    expect(world.ask(Put(b"a", b"1")), Written)
    world.ask(Question(Status(0), SHORT[0]))
    world.state.machine.last_applied = 0
    expect(world.ask(Get(b"a", stale=True), SECOND), NoAnswer)
    assert tuple(world.session.roster.servers) == SHORT


def test_a_write_to_another_site_does_not_wait_for_the_member_list() -> None:
    """The local replica's name shows that it is not the leader."""
    world = world_with(SITES, {LOCAL: "ss-0"})
    world.change(script=ignores(Status))
    expect(world.ask(Put(b"a", b"1"), SECOND), Written)


def test_the_member_list_is_requested_only_once_while_dns_is_outdated() -> None:
    """Each answer of a follower could cause another request."""
    world = with_outdated_dns()
    world.ask(Put(b"a", b"1"), 5 * SECOND)
    assert len(world.received(Status)) == 1


def test_the_status_lists_a_replica_once_while_dns_is_outdated() -> None:
    """The short name of ss-1 first leads to ss-0, and is then silent."""
    directory = Directory(SHORT)
    world = world_with(FULL, {})
    zero, one, two = (replica.status(0) for replica in world.replicas.values())
    for outcome in (zero, NoAnswer("no", "silent")):
        outcomes = {SHORT[0]: zero, SHORT[1]: outcome, SHORT[2]: two, FULL[1]: one}
        directory.learn(outcomes)
        assert [report[:2] for report in directory.report(outcomes)] == [
            (SHORT[0], "ss-0"),
            (FULL[1], "ss-1"),
            (SHORT[2], "ss-2"),
        ]


def test_an_error_counts_the_members_that_the_client_was_not_given() -> None:
    """The cluster grows between two outages."""
    world = world_with(FULL, dict(zip(SHORT, ("ss-0", "ss-1", "ss-2"), strict=True)))
    members = world["ss-2"].membership.members
    added = tuple(members[0]._replace(name=name, address=f"{name}:1") for name in ("ss-3", "ss-4"))
    for membership in (members, members + added):
        world.state.leader = "ss-1"
        world.change(is_up=True, membership=Membership(membership))
        expect(world.ask(Put(b"a", b"1")), Written)
        world.run_for(60 * SECOND)
        world.state.leader = None
        world.change("ss-0", "ss-1", is_up=False)
        error = str(world.ask(Get(b"a", stale=False), 3 * SECOND))
        assert f"only 1 of {len(membership)} servers answered (ss-2)" in error
    assert error.endswith("start ss-0, ss-1, ss-3 and ss-4")
    assert len(world.received(Status)) == 2


def test_a_member_is_listed_although_another_replica_answers_at_its_address() -> None:
    directory = Directory(FULL)
    world = with_outdated_dns()
    outcomes = {address: world.ask(Question(Status(0), address), SECOND) for address in FULL}
    directory.learn(outcomes)
    zero, one, two = directory.report(outcomes)
    assert (zero.name, one.name, two.name) == ("ss-0", "ss-1", "ss-2")
    assert f"{FULL[1]} leads to ss-2" in one.error and two.server == FULL[2]
