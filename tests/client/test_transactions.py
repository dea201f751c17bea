"""Transactions in a session: sent only to a cluster that supports them."""

from __future__ import annotations

import pytest

from raftudp.client import calls
from raftudp.client.results import Transacted
from raftudp.errors import InvalidRequest, NotDone
from raftudp.feature_level import FLOOR
from raftudp.limits import COMMAND_BYTES_MAXIMUM, MIB, TRANSACTION_KEYS_MAXIMUM
from raftudp.store.commands import Put, Transaction
from raftudp.wire.client_messages import Admin, Hello, LeaderHint, RaiseLevel, RefusalReason, Write
from tests.client.world import RECOVERED, SECOND, World, expect, ignores, refuses

TRANSACTION = calls.transact({"a": None}, {"a": "1", "b": "2"})
MEMBER = LeaderHint("ss-2", "host-2:6000")


def test_the_level_is_requested_once() -> None:
    """After the first transaction of a session, others are sent at once."""
    world = World()
    world.state.level = 0
    handles = [world.submit(TRANSACTION), world.submit(TRANSACTION)]
    outcomes = [world.outcome(handle) for handle in handles]
    assert [bool(outcome) for outcome in outcomes] == [True, False]
    assert isinstance(world.ask(calls.transact()), Transacted)
    assert len(world["ss-0"].actions) == 1


def test_a_higher_level_includes_the_lower_ones() -> None:
    """A lock raises the level to the floor. Its release is a transaction, and asks no more."""
    world = World()
    world.state.level = 0
    assert world.ask(calls.put("k", "1", 5))
    assert isinstance(world.ask(TRANSACTION), Transacted)
    assert [each.action for each in world["ss-0"].actions] == [RaiseLevel(FLOOR)]


def test_the_error_names_the_member_with_the_old_version() -> None:
    """The leader has been updated, and another member has not."""
    world = World()
    world.state.level = 0
    world["ss-0"].script = refuses(RefusalReason.NOT_SUPPORTED, Admin, hint=MEMBER)
    outcome = expect(world.ask(TRANSACTION), NotDone)
    expect(outcome, NotDone, "ss-2 runs 0.5.0 or older", "Install 0.6.0")


def test_a_member_that_is_down_may_come_back_in_time() -> None:
    """Its version is not known, so the session asks again. If that takes too long, the error says
    what to do.
    """
    world = World()
    world.state.level = 0
    world["ss-0"].script = refuses(RefusalReason.VERSION_UNKNOWN, Admin, hint=MEMBER)
    expect(world.ask(TRANSACTION, SECOND), NotDone, "ss-2 has not answered the leader")
    handle = world.submit(TRANSACTION, 5 * SECOND)
    world.run_for(SECOND)
    world["ss-0"].script = lambda _: None
    assert isinstance(world.outcome(handle), Transacted)


def test_a_lost_quorum_ends_a_transaction_that_was_not_sent() -> None:
    """The leader may have raised the level, but the transaction was certainly not done."""
    world = World()
    world.state.level = 0
    world["ss-0"].script = ignores(Admin)
    handle = world.submit(TRANSACTION, 60 * SECOND)
    world.run_for(SECOND // 100)
    refuse = refuses(RefusalReason.QUORUM_LOST, Hello)
    world.change(script=lambda request: refuse(request) or [])
    outcome = expect(world.outcome(handle), NotDone)
    assert str(outcome).startswith("not done: Quorum lost")


def test_after_a_recovery_the_level_is_requested_again() -> None:
    """The surviving replica may have a log with a lower level."""
    world = World()
    world.state.level = 0
    assert world.ask(TRANSACTION)
    world.change(cluster=RECOVERED)
    world.state.level = 0
    world.ask(Put(b"k", b"v"))
    assert isinstance(world.ask(TRANSACTION), Transacted)
    assert len(world["ss-0"].actions) == 2


@pytest.mark.thorough
def test_a_large_transaction_travels_in_parts() -> None:
    """It is one command, however many datagrams and log entries it needs."""
    world = World()
    world.state.level = 0
    outcome = world.ask(calls.transact(put={"a": bytes(MIB), "b": bytes(MIB - 1000)}))
    assert isinstance(outcome, Transacted) and outcome.done
    items = [world.state.machine.get(key) for key in (b"a", b"b")]
    assert [item and item.revision for item in items] == [outcome.revision] * 2
    assert any(isinstance(request, Write) for request in world["ss-0"].received)


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        (calls.transact(put={"a": "1"}, delete=["a"]), "only once: b'a'"),
        (calls.transact(put={"a": "1", b"a": "2"}), "only once: b'a'"),
        (calls.transact(delete=["a", "a"]), "only once: b'a'"),
        (calls.transact({"": "1"}), "1 to 4096 bytes"),
        (calls.transact({"a": -1}), "-1 is not a valid revision"),
        (
            calls.transact(delete=map(str, range(TRANSACTION_KEYS_MAXIMUM + 1))),
            "at most 4,096 expectations and changes, not 4,097",
        ),
        (calls.transact(put=dict.fromkeys("abcd", bytes(MIB))), f"{COMMAND_BYTES_MAXIMUM:,} bytes"),
    ],
)
def test_invalid_transactions_are_not_sent(operation: Transaction, text: str) -> None:
    """The error says what is wrong, and names the limit."""
    with pytest.raises(InvalidRequest) as raised:
        World().submit(operation)
    assert text in str(raised.value)


def test_wrong_types_are_refused() -> None:
    """A string is not a list of keys, and True is not a revision."""
    with pytest.raises(InvalidRequest, match="list of keys"):
        calls.transact(delete="abc")
    for wrong in (True, 1.5, [b"a"]):
        with pytest.raises(InvalidRequest):
            calls.transact({"a": wrong})  # type: ignore[dict-item]  # on purpose
