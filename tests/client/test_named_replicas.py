"""A request for a named replica accepts an answer only from that replica."""

import pytest

from raftudp import NoAnswer, NotDone, OutcomeUnknown
from raftudp.client.requests import Administer, ListKeys, Question
from raftudp.client.results import Administered, Listing
from raftudp.client.same_replica import ReplicaAddress
from raftudp.formats.wire.admin_messages import Admin, HistoryRequest, RecoverEpoch, Stop
from raftudp.formats.wire.client_messages import (
    MemberBackup,
    RangePages,
    RefusalReason,
    Status,
    StatusAnswer,
)
from tests.client.world import RECOVERED, SECOND, SessionWorld, expect, ignores, refuses

SHARED = "all:6000"
SS_0 = ReplicaAddress(SHARED, "ss-0")


@pytest.fixture
def world() -> SessionWorld:
    """The client knows the members from ss-0. Its only host name has since moved to ss-1."""
    world = SessionWorld(configured=(SHARED,))
    world.report_members("ss-0")
    world.by_address[SHARED] = world["ss-0"]
    expect(world.ask(Question(Status(0), SHARED)), StatusAnswer, name="ss-0")

    world.by_address[SHARED] = world["ss-1"]
    return world


@pytest.mark.parametrize("action", [Stop(), RecoverEpoch(RECOVERED)])
def test_an_action_is_not_sent_to_another_replica(world: SessionWorld, action: Stop) -> None:
    world["ss-0"].is_up = False
    expect(world.ask(Administer(SS_0, action)), NotDone, "host-0:6000, and all:6000 leads to ss-1")
    assert not world.received(Admin)


def test_an_action_finds_its_replica_at_the_address_of_the_member(world: SessionWorld) -> None:
    expect(world.ask(Administer(SS_0, Stop())), Administered)
    assert len(world["ss-0"].actions) == len(world.received(Admin)) == 1


def test_an_action_is_not_repeated_at_a_name_that_has_moved(world: SessionWorld) -> None:
    world.by_address[SHARED] = world["ss-0"]
    world["ss-0"].script = ignores(Admin)
    handle = world.submit(Administer(SS_0, Stop()))
    world.run(lambda: bool(world.received(Admin)))

    world["ss-0"].is_up = False
    world.by_address[SHARED] = world["ss-1"]
    world.session.note_moved(SHARED, world.now_us)

    expect(world.outcome(handle), OutcomeUnknown)
    assert not world["ss-1"].received


@pytest.mark.parametrize(
    "question",
    [
        Question(Status(0), SS_0),
        Question(HistoryRequest(0, 1, 1, False), SS_0),
        Question(MemberBackup(0, bytes(16), 0), SS_0),
        ListKeys(stale=True, server=SS_0),
    ],
)
def test_another_replica_does_not_answer_a_question(
    world: SessionWorld, question: Question
) -> None:
    world["ss-0"].is_up = False
    world["ss-1"].script = refuses(RefusalReason.NO_BACKUP, MemberBackup)
    expect(world.ask(question), NoAnswer, "host-0:6000")


def test_the_refusal_of_another_replica_does_not_end_a_request(world: SessionWorld) -> None:
    world["ss-1"].script = refuses(RefusalReason.TOTAL_LOSS, RangePages)
    expect(world.ask(ListKeys(stale=True, server=SS_0)), Listing)


def test_a_wrong_replica_at_the_address_of_the_member_counts_as_silence(
    world: SessionWorld,
) -> None:
    address = ReplicaAddress("host-0:6000", "ss-0")
    world.by_address["host-0:6000"] = world["ss-1"]

    outcome = world.ask(Administer(address, Stop()), SECOND)

    expect(outcome, NotDone, "ss-0 does not answer: its address host-0:6000 leads to ss-1")
    assert "host-0:6000" in world.session.roster.take_addresses_to_look_up()
    assert not world.received(Admin)


def test_a_request_to_an_address_accepts_any_replica(world: SessionWorld) -> None:
    expect(world.ask(Administer(SHARED, Stop())), Administered)
    assert world["ss-1"].actions


def test_a_named_request_leaves_no_name_on_its_address(world: SessionWorld) -> None:
    """The address is new to the client, and a later request means any replica there."""
    world.by_address["other:6000"] = world["ss-0"]
    world.ask(Question(Status(0), ReplicaAddress("other:6000", "ss-0")))

    assert not any(isinstance(address, ReplicaAddress) for address in world.session.roster.servers)
