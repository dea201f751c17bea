"""A restore turns back data, but not who holds what."""

import pytest

from raftudp.core.store import commands as c
from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.restores.commands import Keeping, LeaseRule, Source
from raftudp.errors import DecodeError
from raftudp.feature_level import RESTORES
from raftudp.formats.encoding.restores import begin_from
from raftudp.limits import (
    KEY_BYTES_MAXIMUM,
    RESTORE_KEPT_BYTES_MAXIMUM,
    RESTORE_KEPT_PREFIXES_MAXIMUM,
    TOKEN_RECORD_PREFIX,
)
from tests.core.store.applying import apply
from tests.core.store.pending_restores import LIVE, lease, pending, switched
from tests.core.store.restoring import BEGIN, numbers, run, state_with, values


@pytest.mark.parametrize("source", Source)
@pytest.mark.parametrize("rule", [LeaseRule.LIVE, LeaseRule.NONE])
def test_a_living_lease_has_exactly_its_present_keys(source: Source, rule: LeaseRule) -> None:
    """With all their numbers. Neither a lease, a time to live nor plain data takes one."""
    saved = [*lease(7, b"released", b"a"), *lease(8, b"b"), c.Put(b"c", b"then")]
    saved.append(c.PutWithTtl(b"d", b"then", 5_000, None, None))
    held = [b"a", b"b", b"c", b"d", b"new"]
    state = pending(saved, [*lease(7, *held, value=b"now"), *lease(9)], Keeping(rule), source)
    before = [numbers(state, key) for key in held]
    assert switched(state) == dict.fromkeys(held, b"now")
    assert [numbers(state, key) for key in held] == before
    assert state.store.leases.get(9) and not state.ttls and not state.store.revisions.restored
    run(state, k.RevokeLease(8))
    assert list(values(state)) == held
    run(state, k.RevokeLease(7))
    assert not values(state)


@pytest.mark.parametrize(
    ("rule", "keys"),
    [
        (LeaseRule.LIVE, [b"event", b"x1a"]),
        (LeaseRule.NONE, []),
        (LeaseRule.BACKUP, [b"event", b"lock/-1b", b"lock/1a", b"node/26", b"x1a"]),
    ],
)
def test_ended_leases_come_back_by_the_rule(rule: LeaseRule, keys: list[bytes]) -> None:
    """By default with their data, and without their places in queues."""
    saved = [*lease(26, b"event", b"lock/1a", b"node/26", b"x1a"), *lease(-27, b"lock/-1b")]
    state = pending(saved, [], Keeping(rule))
    assert list(switched(state)) == keys
    assert bool(state.store.leases.get(26)) == bool(keys)


def test_an_expiry_behind_the_switch_ends_a_kept_lease() -> None:
    """Its leader has stopped renewing it."""
    state = pending(lease(7, b"a"), lease(7, b"a"))
    expiry = k.ExpireLease(7, state.store.leases.get(7).renewed_at)
    switched(state)
    apply(state, c.Command(bytes(16), 0, 0, 0, expiry))
    assert not values(state)


def test_deleted_keys_of_a_lease_stay_deleted() -> None:
    """After the deletion of a large range, the index of leases still has them."""
    many = [b"k%d" % number for number in range(3_000)]
    present = [*lease(7, *many, b"z"), k.DeletePrefix(b"k"), c.Put(b"k1", b"")]
    state = pending([], present)
    assert len(state.store.leases.index) > 1
    assert list(switched(state)) == [b"z"]


@pytest.mark.parametrize("rule", LeaseRule)
def test_a_kept_prefix_stays_as_it_is(rule: LeaseRule) -> None:
    """With absent keys, leases and times to live. It does not cover the keys of raftudp."""
    token = TOKEN_RECORD_PREFIX + b"a"
    saved: list[Operation] = [c.Put(key, b"then") for key in (b"q", b"r-gone", b"s", token)]
    saved.append(c.PutWithTtl(b"r", b"then", 5_000, None, None))
    present = [c.Put(key, b"now") for key in (b"r", b"s", token)]
    present += [*lease(7, b"r-held", value=b"now"), c.PutWithTtl(b"rt", b"now", 5_000, None, None)]
    state = pending(saved, present, Keeping(rule, (b"r", b"r-")))
    before = numbers(state, b"r")
    kept = dict.fromkeys((b"r", b"r-held", b"rt"), b"now")
    assert switched(state) == kept | dict.fromkeys((b"q", b"s", token), b"then")
    assert numbers(state, b"r") == before and state.store.leases.get(7)
    assert state.ttls.all_records().keys == (b"rt",)


def test_keeping_needs_its_level() -> None:
    """The previous release can't decode such a command. All others have its ten fields."""
    assert run(state_with(level=RESTORES), BEGIN._replace(keeping=LIVE)) == [Outcome.INVALID]
    assert len(BEGIN.flattened()) == 10


def test_the_kept_prefixes_are_limited() -> None:
    """In number and in size."""
    head = (9, "", 0, 0, 0, False, "", 0, 0, 1)
    most = (b"a",) * RESTORE_KEPT_PREFIXES_MAXIMUM
    longest = (bytes(KEY_BYTES_MAXIMUM),) * (RESTORE_KEPT_BYTES_MAXIMUM // KEY_BYTES_MAXIMUM)
    for prefixes in (most, longest):
        assert begin_from((*head, 0, *prefixes)).keeping.prefixes == prefixes
    for wrong in ((0,), (3,), (1, b""), (1, "a"), (1, *most, b"a"), (1, *longest, b"a")):
        with pytest.raises(DecodeError):
            begin_from((*head, *wrong))


@pytest.mark.parametrize(
    "release",
    [
        c.Delete(b"lock/7"),
        c.Transaction(((b"lock/7", b"then"),), (), (b"lock/7",)),
        k.Txn((), (k.GetRange(b"lock/7"), k.Txn((), (k.DeleteRange(b"lock/7"),)))),
        k.RevokeLease(7),
    ],
)
def test_a_lock_can_be_released_during_a_restore(release: Operation) -> None:
    """It stays free. A restore of level 7 refuses that, as the previous release does."""
    held = lease(7, b"lock/7")
    assert run(state := pending(held, held), release) == [Outcome.DONE]
    assert not switched(state)
    assert run(pending(held, held, Keeping()), release) == [Outcome.RESTORING]


def test_only_keys_that_stay_can_be_deleted_during_a_restore() -> None:
    """The switch would undo any other change."""
    keys = [*lease(7, b"a"), c.Put(b"data", b""), c.Put(b"owner", b"")]
    state = pending(keys, keys, Keeping(LeaseRule.LIVE, (b"own",)))
    unlock = k.DeleteRange(b"a")
    for refused in (
        c.Delete(b"data"),
        c.Transaction((), (), (b"a", b"data")),
        c.Transaction((), ((b"b", b""),), (b"a",)),
        k.Txn((), (k.DeleteRange(b"a", b"z"),)),
        k.Txn((), (unlock,), (k.PutKey(b"a"),)),
        k.Txn((), (unlock, k.Txn((), (k.DeleteRange(b"data"),)))),
    ):
        assert run(state, refused) == [Outcome.RESTORING]
    assert run(state, c.Delete(b"owner")) == [Outcome.DONE]
    assert list(switched(state)) == [b"a", b"data"]


@pytest.mark.parametrize(("key", "is_same"), [(b"event", True), (b"lock/1a", False)])
def test_nobody_continues_from_etcds_revision_if_a_key_is_left_out(
    key: bytes, is_same: bool
) -> None:
    """A watcher would never learn that the key is gone."""
    state = pending(lease(26, key), [], source=Source.ETCD)
    assert (key in switched(state)) == bool(state.store.revisions.restored) == is_same
