"""The history tells whether a key had its own time to live at an earlier revision."""

from random import Random

import pytest

from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    Delete,
    ExpireKey,
    Operation,
    Put,
    PutWithTtl,
    RenewTtl,
)
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import finish
from raftudp.feature_level import LEVEL_SUPPORTED
from tests.core.store.applying import SHORT_HISTORY, apply, execute, machine_with_session

TTL_MS = 60_000
LEASE = 7
KEYS = [b"a/1", b"a/2", b"a/3", b"a/4", b"b"]
LONG = HistoryLimits(block_changes=5, single_deletions=2)
"""It keeps all changes, in many blocks. Three deleted keys are a large range."""


def new_machine(limits: HistoryLimits = LONG) -> ReplicatedState:
    machine = machine_with_session(limits)
    machine.apply_level(2, LEVEL_SUPPORTED)
    execute(machine, k.GrantLease(LEASE, TTL_MS))
    return machine


def timed(key: bytes) -> PutWithTtl:
    return PutWithTtl(key, b"1", TTL_MS, None, None)


def had_ttl(store: KeyValueStore, key: bytes, revision: int) -> bool | None:
    return finish(store.had_ttl(key, revision))


def clean_up(store: KeyValueStore) -> None:
    while store.needs_clean_up:
        store.clean_up()


def perform(machine: ReplicatedState, operation: Operation) -> None:
    """Apply a client's command, or one that only a leader proposes, without a session."""
    if isinstance(operation, ExpireKey | k.AdvanceEpoch):
        apply(machine, Command(bytes(16), 0, 0, 0, operation))
    else:
        execute(machine, operation)


def changes_for(store: KeyValueStore, key: bytes) -> list[Operation]:
    """Each way in which a key gets, keeps or loses a time to live or a lease."""
    ttl = store.ttls.get(key)
    item = store.get(key)
    value = None if item is None else item.value
    put = k.PutKey(key, b"1")
    return [
        Put(key, b"1"),
        timed(key),
        CompareAndSet(key, value, b"1"),
        RenewTtl(key, value or b"", TTL_MS),
        k.Increment(key, 1),
        k.Increment(key, 1, LEASE + 1, TTL_MS),
        k.Txn(success=(put,)),
        k.Txn(success=(put,), ttl_ms=TTL_MS),
        k.Txn(success=(put._replace(lease=LEASE),)),
        k.Txn(success=(put._replace(keeps_lease=True),)),
        k.Txn(success=(k.DeleteRange(key), put), ttl_ms=TTL_MS),
        k.RestoreKey(key, value, b"1", 1, 1, 0),
        k.RestoreKey(key, value, b"1", 1, 1, 0, TTL_MS),
        Delete(key),
        ExpireKey(key, 0 if ttl is None else ttl.renewed_at),
        k.Txn(success=(k.DeleteRange(key, b"c"),)),
        k.DeletePrefix(b"a/"),
    ]


@pytest.mark.parametrize("limits", [LONG, SHORT_HISTORY], ids=["long", "short"])
def test_no_answer_is_wrong_after_random_changes(limits: HistoryLimits) -> None:
    """Only a history that has dropped changes may lack an answer."""
    random = Random(1)
    machine = new_machine(limits)
    store = machine.store
    expected = {}
    for _ in range(600):
        perform(machine, random.choice(changes_for(store, random.choice(KEYS))))
        clean_up(store)
        for key in KEYS:
            expected[key, store.revision] = store.ttls.get(key) is not None

    answers = {asked: had_ttl(store, *asked) for asked in expected}

    known = {asked: answer for asked, answer in answers.items() if answer is not None}
    assert known.items() <= expected.items()
    assert (len(known) == len(expected)) == (limits is LONG)
    assert set(known.values()) == {True, False}

    ends = {asked: finish(store.no_ttl_before(asked[0], b"z", asked[1])) for asked in expected}
    for (start, revision), end in ends.items():
        assert not any(expected[key, revision] for key in KEYS if start <= key < end)
    assert any(start < end for (start, _), end in ends.items())


def test_an_unchanged_key_needs_no_history() -> None:
    machine = new_machine(SHORT_HISTORY)
    execute(machine, timed(b"timed"), Put(b"plain", b""), timed(b"changed"))
    revision = machine.store.revision

    execute(machine, *[Put(b"changed", b"")] * 50)

    keys = (b"timed", b"plain", b"changed")
    assert [had_ttl(machine.store, key, revision) for key in keys] == [True, False, None]


def test_a_deleted_range_that_was_compacted_gives_no_answer() -> None:
    machine = new_machine()
    store = machine.store
    execute(machine, *map(timed, KEYS))
    revision = store.revision
    execute(machine, k.DeletePrefix(b"a/"), Put(b"b", b""))
    clean_up(store)
    assert had_ttl(store, b"a/1", revision) is True

    while store.drop_old_values(store.changed_at):
        clean_up(store)

    assert had_ttl(store, b"a/1", revision) is None
    assert had_ttl(store, b"b", revision) is True


def test_revisions_before_a_recovery_and_in_the_future_get_no_answer() -> None:
    """An earlier revision may be that of a write that the recovery has lost."""
    machine = new_machine()
    store = machine.store
    execute(machine, timed(b"a"))
    before = store.revision
    perform(machine, k.AdvanceEpoch(2**40, epoch=2, confirmed=0))
    after = store.revision
    execute(machine, Delete(b"a"))

    revisions = (before, after, store.revision + 1)
    assert [had_ttl(store, b"a", one) for one in revisions] == [None, True, None]


def test_a_change_during_the_search_is_found() -> None:
    machine = new_machine()
    store = machine.store
    execute(machine, timed(b"a"))
    revision = store.revision
    execute(machine, Put(b"b", b""))
    search = store.history.had_ttl(b"a", revision - store.revisions.offset)
    next(search)

    execute(machine, Put(b"a", b""))

    assert finish(search) is True


@pytest.mark.parametrize("later", [Put(b"a/2", b""), k.DeletePrefix(b"a/"), Put(b"b", b"")])
def test_the_range_without_times_ends_at_the_first_key_that_had_one(later: Operation) -> None:
    machine = new_machine()
    store = machine.store
    execute(machine, Put(b"a/1", b""), timed(b"a/2"), timed(b"a/3"))
    revision = store.revision
    assert finish(store.no_ttl_before(b"a/1", b"z", revision - 2)) == b"a/2"

    execute(machine, later)

    assert finish(store.no_ttl_before(b"a/1", b"z", revision)) == b"a/2"
    assert finish(store.no_ttl_before(b"a/4", b"z", revision)) == b"z"


@pytest.mark.parametrize("later", [Put(b"a/2", b""), k.DeletePrefix(b"a/")])
def test_a_time_that_ends_during_the_search_ends_the_range(later: Operation) -> None:
    machine = new_machine()
    store = machine.store
    execute(machine, Put(b"a/1", b""), timed(b"a/2"), Put(b"a/3", b""), timed(b"b"), timed(b"c"))
    revision = store.revision
    execute(machine, Delete(b"b"))
    search = store.no_ttl_before(b"a/1", b"z", revision)
    next(search)

    execute(machine, later)

    assert finish(search) == b"a/2"
