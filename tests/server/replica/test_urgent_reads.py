"""Renewals, and the reads that they need, while the leader applies a long command."""

import pytest

from raftudp.core.store.commands import (
    CompareAndSet,
    Delete,
    Operation,
    Put,
    PutWithTtl,
    Transaction,
)
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.restores.commands import SwitchRestore
from raftudp.formats.wire import client_messages as w
from raftudp.limits import TOKEN_MARK_PREFIX
from tests.in_memory_cluster import only
from tests.server.replica.busy_leader import GET_TOKEN, TOKEN, BusyLeader
from tests.server.replica.long_commands import KEYS, begin


@pytest.fixture
def busy() -> BusyLeader:
    return BusyLeader()


def test_a_renewal_does_not_wait(busy: BusyLeader) -> None:
    """Neither the first one of a leader, nor one of a lease that does not exist. Other reads do."""
    busy.begin()
    assert busy.renew(7, 8) == (10_000, 0)
    assert not busy.ask(w.Read(False, (w.GetRequest(1, KEYS[0]),)))


def test_a_lease_is_undecided_while_its_end_or_grant_waits(busy: BusyLeader) -> None:
    """A follower may have applied these commands, and told its watchers."""
    busy.reader.ask(busy.leader, w.renewal_of(lease_name(7)), w.RenewalAnswer)
    busy.begin(k.RevokeLease(7), k.GrantLease(8, 5_000), k.RevokeLease(9))
    assert busy.renew(7, 8, 9) == (None, None, 0)
    busy.finish()
    busy.begin()
    assert busy.renew(7, 8, 9) == (0, 5_000, 0)


def test_a_lease_has_ended_while_its_keys_are_deleted(busy: BusyLeader) -> None:
    """Its holder learns that at once."""
    busy.writer.execute(k.Txn((), tuple(k.PutKey(b"%d" % n, b"", 7) for n in range(2_000))))
    busy.finish()
    busy.reader.ask(busy.leader, w.renewal_of(lease_name(7)), w.RenewalAnswer)
    begin(busy.writer, k.RevokeLease(7))
    assert busy.renew(7) == (0,)


def test_the_read_of_a_token_does_not_wait_for_other_keys(busy: BusyLeader) -> None:
    """Not for another token either, nor for a value that names it."""
    busy.begin(Put(TOKEN + b"2", b""), Put(b"note", TOKEN))
    assert only(busy.ask(GET_TOKEN), w.ReadAnswer).results[0].value == b"old"


@pytest.mark.parametrize(
    ("change", "value"),
    [
        (Put(TOKEN, b"new"), b"new"),
        (CompareAndSet(TOKEN, b"old", b"new"), b"new"),
        (PutWithTtl(TOKEN, b"new", 60_000, None, None), b"new"),
        (k.RestoreKey(TOKEN, b"old", b"new", 1, 1, 0), b"new"),
        (Transaction((), ((TOKEN, b"new"),), ()), b"new"),
        (Transaction((), (), (TOKEN,)), None),
        (Delete(TOKEN), None),
        (SwitchRestore(1, 0, 0), b"old"),  # it counts although it will fail
    ],
)
def test_the_read_of_a_token_waits_for_its_change(
    busy: BusyLeader, change: Operation, value: bytes | None
) -> None:
    """A token that was removed must not be accepted."""
    busy.begin(change)
    assert not busy.ask(GET_TOKEN)
    assert only(busy.finish(), w.ReadAnswer).results[0].value == value


def test_the_read_of_a_token_waits_for_the_end_of_its_lease(busy: BusyLeader) -> None:
    """Only a restore can give it one."""
    busy.writer.execute(k.RestoreKey(TOKEN, b"old", b"new", 1, 1, 7))
    busy.begin(k.RevokeLease(7))
    assert not busy.ask(GET_TOKEN)
    assert only(busy.finish(), w.ReadAnswer).results[0].value is None


def test_a_check_of_rights_does_not_wait(busy: BusyLeader) -> None:
    """A listing of the lease's keys does."""
    busy.begin()
    assert only(busy.ask(w.LeaseCheck(1, 7, b"\0")), w.LeaseAnswer).keys == (b"leased",)
    assert not busy.ask(w.LeaseRequest(2, 7, b""))
    assert only(busy.finish(), w.LeaseAnswer).keys == (b"leased",)


def test_the_mark_of_a_removed_token_is_read_like_a_token(busy: BusyLeader) -> None:
    """A server reads it before each renewal of a certificate with the default rights."""
    absent = TOKEN_MARK_PREFIX + b"a"
    new = TOKEN_MARK_PREFIX + b"b"
    busy.begin(Put(new, b""))
    read = w.Read(False, (w.GetRequest(1, absent), w.GetRequest(2, new)))
    assert only(busy.ask(read), w.ReadAnswer).results == ((1, None, 0),)
    assert only(busy.finish(), w.ReadAnswer).results[0][:2] == (2, b"")
