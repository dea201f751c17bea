"""A restore waits beside the keys, and one command switches to it."""

import pytest

from raftudp.core.store import commands as c
from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.core.store.keys.revisions import ETCD_LEAD, STEP
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.core.store.login_record import LoginRecord, encode_logins
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores.commands import CancelRestore, DataSlice, RestoreBlock, Source
from raftudp.core.store.restores.kept_keys import merged_access
from raftudp.core.store.skip_check import SkipCheck
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineOutOfMemory
from raftudp.errors import DecodeError
from raftudp.feature_level import RESTORES, SERVING_LEVEL
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import (
    CODE_PREFIX,
    KEY_BYTES_MAXIMUM,
    LOGIN_RECORD_PREFIX,
    RESTORE_BLOCK_RECORDS_MAXIMUM,
    RESTORE_BLOCK_SLICES_MAXIMUM,
    RESTORE_NAME_BYTES_MAXIMUM,
    RESTORE_REVOKED_BYTES_MAXIMUM,
    TOKEN_MARK_PREFIX,
    TOKEN_RECORD_PREFIX,
    VALUE_BYTES_MAXIMUM,
)
from tests.core.store.applying import apply, read_all, write
from tests.core.store.keyspace_programs import through_stream
from tests.core.store.restoring import (
    BEGIN,
    LOCK,
    RECORD,
    SWITCH,
    backup_of,
    block,
    numbers,
    run,
    state_with,
    values,
)
from tests.core.store.words_machine import Words

WITH_MACHINE = BEGIN._replace(machine="Words", machine_version=1)


def test_readers_see_only_the_last_step_of_the_switch() -> None:
    """Blocks may arrive in any order."""
    state = state_with(c.Put(b"old", b""), BEGIN, block(1, b"b"), block(0, b"a"))
    switch = encode_command(write(99, SWITCH._replace(blocks=2)))
    for _ in state.command_steps(state.last_applied + 1, 1, switch):
        assert values(state) == {b"old": b""}
    assert values(state) == {b"a": b"saved", b"b": b"saved"} and state.size_bytes == 12
    assert state.history.begins_after == state.switched_at == state.last_applied
    assert state.store.revisions.compacted == state.revision and state.restore is None


@pytest.mark.parametrize("second", [(), (block(2, b"c"),), (block(1, b"b"),), (block(1, b"a"),)])
def test_a_gap_or_a_wrong_order_prevents_the_switch(second: tuple[RestoreBlock, ...]) -> None:
    """The restore stays pending, and a cancel leaves the earlier data."""
    state = state_with(c.Put(b"old", b""), BEGIN, block(0, b"b"), *second)
    assert run(state, SWITCH._replace(blocks=2), block(0)) == [Outcome.DIFFERENT] * 2
    assert run(state, CancelRestore(), CancelRestore()) == [Outcome.DONE, Outcome.ABSENT]
    assert values(state) == {b"old": b""}


def test_a_new_restore_replaces_the_pending_one() -> None:
    """The store stays closed, and the earlier command can do nothing more."""
    first = BEGIN._replace(expects_empty=True)
    state = state_with(c.Put(LOCK, b""), first, block(0, b"a"), BEGIN._replace(restore_id=10))
    assert run(state, block(1), SWITCH, CancelRestore(9)) == [Outcome.ABSENT] * 3
    assert state.restore and state.restore.is_closed and not state.restore.keys
    assert run(state_with(c.Put(b"", b"")), first) == [Outcome.DIFFERENT]
    assert run(state_with(level=SERVING_LEVEL), first) == [Outcome.INVALID]


@pytest.mark.parametrize(
    "operation",
    [
        *(c.Put(b"a", b"1"), c.Put(b"a", b""), k.PlainPut(b"a", b""), c.Delete(b"old")),
        *(c.CompareAndSet(b"a", None, b""), c.PutWithTtl(b"a", b"", 5_000, None, None)),
        *(c.Transaction((), ((LOCK, b""),), (b"old",)), k.Txn((), (k.PutKey(b"a"),))),
        *(k.DeletePrefix(b""), k.GrantLease(1, 5_000), k.RevokeLease(1), k.AdvanceRevision(5)),
        *(k.RestoreKey(b"a", None, b"", 1, 1, 0), k.FinishRestore(1, 0), c.Call(b"a")),
        c.Put(TOKEN_RECORD_PREFIX + b"new", b"1"),
    ],
)
def test_a_write_of_data_is_refused_for_good(operation: Operation) -> None:
    """Also in a batch of puts, and also a copy that arrives after the restore."""
    state = state_with(c.Put(b"old", b""), BEGIN, machine=Words)
    command = write(50, operation)
    assert not state.apply_puts([(1, 0, encode_command(command))], 0, 0, 1, None)[0]
    refused = apply(state, command)
    apply(state, command._replace(sequence=51, operation=CancelRestore()))
    assert refused.outcome is Outcome.RESTORING and apply(state, command) == refused
    assert values(state) == {b"old": b""}


def test_locks_and_ended_access_go_on_and_outlast_the_switch() -> None:
    """The locks of the backup are dropped, and its endings are added."""
    logins = LOGIN_RECORD_PREFIX + b"a"
    mark = TOKEN_MARK_PREFIX
    token = TOKEN_RECORD_PREFIX
    ended = [encode_logins(LoginRecord({}, sessions)) for sessions in ((1,), (2,), (1, 2))]
    locks = [c.PutWithTtl(key, b"then", 9_000, 0, 0) for key in (LOCK, LOCK + b"2")]
    saved = backup_of(state_with(*locks, c.Put(logins, ended[0]), c.Put(mark, b"1")))
    state = state_with(
        *(c.Put(token, b"1"), BEGIN, saved, c.PutWithTtl(LOCK, b"now", 5_000, 0, 0)),
        *(c.Put(logins, ended[1]), c.Put(mark, b"2"), c.Delete(token), c.Put(CODE_PREFIX, b"")),
    )
    held = state.get(LOCK), state.ttls.get(LOCK)
    run(state, SWITCH._replace(latest_token=70))
    assert values(state) == {LOCK: b"1 now", logins: ended[2], mark: b"2", CODE_PREFIX: b""}
    assert state.size_bytes == sum(len(key + value) for key, value in values(state).items())
    assert (state.get(LOCK), state.ttls.get(LOCK)) == held
    assert (len(state.ttls), state.ttls.latest_token) == (1, 70)


@pytest.mark.parametrize("source", [Source.SAME_CLUSTER, Source.OTHER_CLUSTER])
def test_a_token_that_is_revoked_during_a_restore_stays_revoked(source: Source) -> None:
    """Also after a snapshot, and if the restore begins again. An earlier revocation is undone."""
    earlier, deleted, emptied = keys = [TOKEN_RECORD_PREFIX + name for name in (b"a", b"b", b"c")]
    state = state_with(*[c.Put(key, b"1") for key in keys])
    begin = BEGIN._replace(source=source)
    saved = backup_of(state)
    run(state, c.Delete(earlier), begin, c.Delete(deleted), c.Put(emptied, b""))
    state = through_stream(read_all(state.freeze()), state.last_applied, RESTORES)
    run(state, begin, saved, SWITCH)
    assert values(state) == {earlier: b"1", emptied: b""}


def test_the_revoked_tokens_are_in_the_digest_and_fit_into_a_snapshot() -> None:
    """A revocation beyond the limit is refused."""
    count = RESTORE_REVOKED_BYTES_MAXIMUM // KEY_BYTES_MAXIMUM
    keys = [(TOKEN_RECORD_PREFIX + b"%d" % n).ljust(KEY_BYTES_MAXIMUM) for n in range(count + 1)]
    state = state_with(BEGIN)
    other = state_with(BEGIN)
    assert run(state, *map(c.Delete, keys)) == [Outcome.ABSENT] * count + [Outcome.RESTORING]
    run(other, *map(c.Delete, reversed(keys)))
    digest = state.digest()
    loaded = through_stream(read_all(state.freeze()), state.last_applied, RESTORES)
    assert loaded.digest() == digest != other.digest() and loaded.refuses(c.Delete(keys[-1]))


@pytest.mark.parametrize(
    "operation", [k.KeepLease(7), c.RenewTtl(b"a", b"", 5_000), k.Compact(900)]
)
def test_no_command_shows_that_a_closed_store_is_empty(operation: Operation) -> None:
    """A program would give up a lease that the backup has. Locks can be renewed."""
    lock = c.PutWithTtl(LOCK, b"", 5_000, None, None), c.RenewTtl(LOCK, b"", 5_000)
    closed = state_with(BEGIN._replace(expects_empty=True), *lock)
    assert run(closed, operation) == [Outcome.RESTORING] != run(state_with(BEGIN), operation)


def test_in_the_same_cluster_only_changed_keys_get_a_new_revision() -> None:
    """A key that has got a time to live has changed. Revisions don't jump."""
    state = state_with(*[c.Put(key, b"") for key in (b"a", b"b", b"c", b"d")])
    saved = backup_of(state)
    run(state, c.Put(b"b", b""), c.Put(b"c", b"2"), c.PutWithTtl(b"d", b"", 5_000, None, None))
    run(state, BEGIN._replace(source=Source.SAME_CLUSTER), saved, SWITCH)
    assert [item.revision for item in state.store.items()] == [3, 7, 12, 12]
    assert state.revision == 12 and not state.ttls


@pytest.mark.parametrize("source", Source)
def test_revisions_continue_above_those_of_the_backup(source: Source) -> None:
    """Only etcd's keys keep theirs, and only its snapshot leaves the tokens."""
    records = RecordsSlice([b"a"], [record_of(1, KeyValue(b"a", b"", 20, 50, 3, 0))])
    state = state_with(c.Put(TOKEN_RECORD_PREFIX, b"1"), BEGIN._replace(source=source, revision=60))
    run(state, RestoreBlock(9, 0, (records,)), SWITCH)
    is_etcd = source is Source.ETCD
    assert numbers(state, b"a") == (20, 50 if is_etcd else state.revision, 3, 0)
    assert state.revision > (60 + ETCD_LEAD if is_etcd else 60)
    assert state.keys_count == (2 if is_etcd else 1)
    assert state.store.revisions.continued(60) == (state.revision if is_etcd else 60)


def test_times_to_live_begin_at_the_switch() -> None:
    """So an expiry that was proposed before it ends nothing."""
    leased = k.Txn((), (k.PutKey(b"a", b"", 7),))
    state = state_with(k.GrantLease(7, 5_000), leased, c.PutWithTtl(b"b", b"", 6_000, None, None))
    run(state, BEGIN, backup_of(state), SWITCH)
    assert state.store.leases.get(7) == TimeToLive(state.last_applied, 5_000)
    assert state.ttls.get(b"b") == TimeToLive(state.last_applied, 6_000)
    run(state, k.RevokeLease(7))
    assert values(state) == {b"b": b""}


@pytest.mark.parametrize("end", [SWITCH, CancelRestore(), BEGIN])
def test_a_snapshot_has_the_restore_that_was_pending_at_the_freeze(end: Operation) -> None:
    """Dropped data is freed only when the snapshot no longer reads it."""
    state = state_with(c.Put(b"old", b""), BEGIN, block(0, b"a"))
    assert run(state, c.Put(b"refused", b"")) == [Outcome.RESTORING]
    digest = state.digest()
    frozen = state.freeze()
    run(state, end)
    put = encode_command(write(50, c.Put(b"a", b"")))
    applied, _ = state.apply_puts([(1, 0, put)], 0, 0, 1, None)
    assert applied == (end != BEGIN)
    sum(iter(state.dropped.free_some, 0))
    loaded = through_stream(read_all(frozen), frozen.index, RESTORES)
    assert loaded.digest() == digest
    run(loaded, end)
    loaded.apply_puts([(1, 0, put)], 0, 0, 1, None)
    frozen.release()
    sum(iter(state.dropped.free_some, 0))
    assert loaded.digest() == state.digest() and not state.dropped.parts


def test_a_snapshot_of_the_floor_has_no_restore_but_can_take_one() -> None:
    """A block must follow the record of its restore, once."""
    old = state_with(c.Put(b"old", b""), level=SERVING_LEVEL)
    state = through_stream(read_all(old.freeze()), old.last_applied, SERVING_LEVEL)
    state.apply_level(state.last_applied + 1, RESTORES)
    run(state, BEGIN, block(0, b"a"))
    *first, head, saved, revisions, parts = read_all(state.freeze())
    for level, pending in [
        (SERVING_LEVEL, [head]),
        (RESTORES, [saved]),
        (RESTORES, [head, saved, saved]),
    ]:
        with pytest.raises(DecodeError):
            through_stream([*first, *pending, revisions, parts], state.last_applied, level)
    assert run(state, SWITCH) == [Outcome.DONE] and values(state) == {b"a": b"saved"}


def test_the_digest_covers_the_blocks() -> None:
    """Otherwise replicas could differ unnoticed until the switch."""
    assert state_with(BEGIN, block(0, b"a")).digest() != state_with(BEGIN, block(0, b"b")).digest()


class Picky(Words):
    """Can't load all states."""

    def load(self, data: bytes) -> None:
        """Fail like the command of that name."""
        self.apply(data)


def test_keys_and_machine_are_replaced_together_or_not_at_all() -> None:
    """Also if the class fails, or has not enough memory."""

    def pending(data: bytes) -> ReplicatedState:
        saved = RestoreBlock(9, 0, (MachineSlice("Words", 1, data), *block(0, b"a").slices))
        return state_with(c.Call(b"old"), WITH_MACHINE, saved, machine=Picky)

    good, bad, large = states = list(map(pending, (b"new", b"fail", b"memory")))
    assert run(good, SWITCH) + run(bad, SWITCH) == [Outcome.DONE, Outcome.WRONG_MACHINE]
    assert run(bad, WITH_MACHINE._replace(machine_version=2)) == [Outcome.WRONG_MACHINE]
    assert run(bad, WITH_MACHINE._replace(expects_empty=True)) == [Outcome.DIFFERENT]
    with pytest.raises(MachineOutOfMemory):
        run(large, SWITCH)
    check = SkipCheck(large)
    run(check, SWITCH)
    with large.skipping_next():
        assert run(large, SWITCH) == [Outcome.WRONG_MACHINE] and not check.is_safe
    found = [(one.keys_count, one.own_machine.slices()[0].data) for one in states]
    assert found == [(1, b"new "), (0, b"old "), (0, b"old ")]


@pytest.mark.parametrize("excess", [0, 1])
def test_the_limits_of_the_commands(excess: int) -> None:
    """At each limit a command is valid, and one past it is not."""
    for operation in (
        BEGIN._replace(name="n" * (RESTORE_NAME_BYTES_MAXIMUM + excess)),
        block(0, *[b"%05d" % one for one in range(RESTORE_BLOCK_RECORDS_MAXIMUM + excess)]),
        RestoreBlock(9, 0, block(0).slices * (RESTORE_BLOCK_SLICES_MAXIMUM + excess)),
        block(0, bytes(KEY_BYTES_MAXIMUM + excess)),
        RestoreBlock(9, 0, (RecordsSlice([b""], [bytes(8 + VALUE_BYTES_MAXIMUM + excess)]),)),
    ):
        assert run(state_with(BEGIN), operation) == [Outcome.INVALID if excess else Outcome.DONE]


@pytest.mark.parametrize(
    "content",
    [
        RecordsSlice([b"a", b"a"], [RECORD] * 2),
        RecordsSlice([b"a"], []),
        *[RecordsSlice([b"a"], [one]) for one in (b"", b"\x40" + bytes(38), b"\x80" + bytes(39))],
        RecordsSlice([b"a"], [record_of(1, KeyValue(b"a", b"", 1, 1, 2**64 - 1, 0))]),
        TtlsSlice(0, [b"a"], [bytes(16)]),
        *[LeasesSlice([name], [(5_000).to_bytes(16)]) for name in (b"a", bytes(8))],
        MachineSlice("Words", 0, b""),
    ],
)
def test_a_block_has_only_what_a_store_can_have(content: DataSlice) -> None:
    """The switch relies on it."""
    with pytest.raises(DecodeError):
        decode_command(encode_command(write(1, RestoreBlock(9, 0, (content,)))))


@pytest.mark.parametrize("source", Source)
@pytest.mark.parametrize(
    ("present", "saved", "epoch"),
    [(0, 3, 1), (0, 3, 5), (0, 10**13, 1), (10**13, 3, 1)],
    ids=["usual", "backup after recoveries", "backup ahead of clock", "cluster ahead of clock"],
)
def test_a_recovery_that_loses_the_switch_passes_its_revisions(
    source: Source, present: int, saved: int, epoch: int
) -> None:
    """The survivor has only the beginning of the restore. It is recovered a second later."""
    clock = 10**12
    common = k.AdvanceRevision(present), BEGIN._replace(source=source, revision=saved, epoch=epoch)
    switch = SWITCH._replace(clock_revision=clock)
    lost = state_with(*common, block(0, b"a"), switch, c.Put(b"a", b""))
    survivor = state_with(*common)
    apply(survivor, c.Command(bytes(16), 0, 0, 0, k.AdvanceEpoch(clock + 100_000 + 2 * STEP, 2)))
    assert lost.revision < survivor.revision


@pytest.mark.parametrize("depth", [1, 1_200, 100_000])
def test_merged_logins_do_not_depend_on_the_limits_of_json(depth: int) -> None:
    """How deep a text may be nested differs between versions of Python, and so between replicas."""
    present = encode_logins(LoginRecord({}, (1,)))
    foreign = b'{"counters": [], "signed_out": [2], "more": %b}' % (b"[" * depth + b"]" * depth)
    assert merged_access(LOGIN_RECORD_PREFIX + b"a", present, foreign) == present
