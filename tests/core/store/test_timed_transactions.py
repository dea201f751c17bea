"""From feature level 13 on, a transaction can give its keys a time to live. From level 14 on, the
times can differ.
"""

import pytest

from raftudp.core.store.commands import Outcome, Put, Transaction
from raftudp.core.store.keys.commands import GrantLease, PutKey, Txn
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import DecodeError
from raftudp.feature_level import TIME_PER_KEY, TIMED_TRANSACTIONS
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.keyspace import decode_operation, encode_operation
from raftudp.formats.encoding.records import decode_command, encode_command
from raftudp.limits import TTL_MS_MAXIMUM, TTL_MS_MINIMUM
from tests.core.store.applying import (
    apply,
    execute,
    loaded_from,
    machine_with_session,
    read_all,
    write,
)

TTL_MS = 5_000
KEYS = (b"a", b"b", b"c")
SHORT = Transaction((), tuple((key, b"1") for key in KEYS), (), TTL_MS)
BRANCHED = Txn((), tuple(PutKey(key, b"1") for key in KEYS), ttl_ms=TTL_MS)
MIXED = SHORT._replace(ttl_ms=0, ttls_ms=(TTL_MS, 0, 2 * TTL_MS))
both_kinds = pytest.mark.parametrize("timed", [SHORT, BRANCHED], ids=["Transaction", "Txn"])


def at_level(level: int = TIMED_TRANSACTIONS) -> ReplicatedState:
    machine = machine_with_session()
    machine.apply_level(2, level)
    return machine


def times_ms(machine: ReplicatedState) -> dict[bytes, int]:
    return {key: ttl.ttl_ms for key in KEYS if (ttl := machine.ttls.get(key))}


@both_kinds
def test_each_written_key_gets_the_time_until_it_is_written_again(timed: Transaction | Txn) -> None:
    machine = at_level()
    execute(machine, timed, Put(b"a", b"2"))
    assert times_ms(machine) == {b"b": TTL_MS, b"c": TTL_MS}

    execute(machine, timed._replace(ttl_ms=0))
    assert times_ms(machine) == {}


def test_an_unmet_condition_sets_no_time() -> None:
    machine = at_level()
    execute(machine, Put(b"a", b"0"), SHORT._replace(expected=((b"a", 0),)))
    assert times_ms(machine) == {}


def test_nested_puts_get_the_time_unless_they_name_or_keep_a_lease() -> None:
    machine = at_level()
    puts = (PutKey(b"a"), PutKey(b"b", lease=7), PutKey(b"c", keeps_lease=True))
    execute(machine, GrantLease(7, 60_000), Put(b"c", b"0"))
    execute(machine, Txn((), (Txn((), puts),), ttl_ms=TTL_MS))

    assert times_ms(machine) == {b"a": TTL_MS}
    assert machine.store.leases.count_keys(7) == 1


@both_kinds
def test_below_the_level_it_acts_like_an_unreadable_entry(timed: Transaction | Txn) -> None:
    """That is what it is for a replica of 0.13.0."""
    machine = at_level(TIMED_TRANSACTIONS - 1)
    assert apply(machine, write(1, timed)).outcome is Outcome.INVALID

    older = at_level(TIMED_TRANSACTIONS - 1)
    older.apply_command(3, 1, b"unreadable")
    assert machine.digest() == older.digest()


@both_kinds
def test_a_snapshot_has_the_times_of_its_own_index(timed: Transaction | Txn) -> None:
    """A second transaction replaces the times while the snapshot is read."""
    machine = at_level()
    execute(machine, timed)
    digest = machine.digest()

    frozen = machine.freeze()
    execute(machine, timed._replace(ttl_ms=2 * TTL_MS))
    loaded = loaded_from(read_all(frozen), 3, TIMED_TRANSACTIONS)

    assert times_ms(loaded) == dict.fromkeys(KEYS, TTL_MS)
    assert loaded.digest() == digest


@both_kinds
def test_no_key_is_without_its_time_between_two_steps(timed: Transaction | Txn) -> None:
    machine = at_level()
    for _ in machine.command_steps(3, 1, encode_command(write(1, timed))):
        assert list(filter(machine.store.records.get, KEYS)) == list(times_ms(machine))

    assert len(times_ms(machine)) == len(KEYS)
    assert machine.work_of(timed) > machine.work_of(timed._replace(ttl_ms=0))


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(encode_operation(Txn((), (BRANCHED,))), id="nested"),
        pytest.param(cbor.encode([(6, 0, 0, 0, None, 0)]), id="no time"),
        pytest.param(cbor.encode([(0, 0, 0, 0, None)]), id="unreadable for 0.13.0"),
    ],
)
def test_a_misplaced_time_is_not_decoded(data: bytes) -> None:
    with pytest.raises(DecodeError):
        decode_operation(Txn, data)


@both_kinds
def test_only_a_time_within_the_limits_is_decoded(timed: Transaction | Txn) -> None:
    for ttl_ms in (TTL_MS_MINIMUM, TTL_MS_MAXIMUM):
        command = write(1, timed._replace(ttl_ms=ttl_ms))
        assert decode_command(encode_command(command)) == command

    for ttl_ms in (TTL_MS_MINIMUM - 1, TTL_MS_MAXIMUM + 1):
        data = encode_command(write(1, timed._replace(ttl_ms=ttl_ms)))
        with pytest.raises(DecodeError):
            decode_command(data)


def test_a_time_does_not_lift_the_restriction_to_prefixes() -> None:
    restricted = BRANCHED._replace(within=(b"own/",))
    assert decode_operation(Txn, encode_operation(restricted)) == restricted


# ---- a time for each key


def test_each_key_gets_its_own_time_and_the_others_lose_theirs() -> None:
    machine = at_level(TIME_PER_KEY)
    execute(machine, SHORT, MIXED)

    assert times_ms(machine) == {b"a": TTL_MS, b"c": 2 * TTL_MS}
    assert machine.get(b"b").value == b"1"


def test_only_the_keys_with_a_time_count_as_timed() -> None:
    machine = at_level(TIME_PER_KEY)
    untimed = SHORT._replace(ttl_ms=0)

    assert MIXED.timed_count == 2
    assert machine.work_of(untimed) < machine.work_of(MIXED) < machine.work_of(SHORT)


def test_below_their_level_different_times_act_like_an_unreadable_entry() -> None:
    """That is what they are for a replica of 0.14.0."""
    machine = at_level(TIME_PER_KEY - 1)
    assert apply(machine, write(1, MIXED)).outcome is Outcome.INVALID

    older = at_level(TIME_PER_KEY - 1)
    older.apply_command(3, 1, b"unreadable")
    assert machine.digest() == older.digest()


def test_times_at_their_limits_are_decoded() -> None:
    command = write(1, MIXED._replace(ttls_ms=(0, TTL_MS_MINIMUM, TTL_MS_MAXIMUM)))

    assert decode_command(encode_command(command)) == command


@pytest.mark.parametrize(
    "ttls_ms",
    [
        (0, TTL_MS),
        (0, 0, 0, TTL_MS),
        (0, 0, 0),
        (TTL_MS, TTL_MS, TTL_MS),
        (0, TTL_MS, TTL_MS_MINIMUM - 1),
        (0, 0, TTL_MS_MAXIMUM + 1),
        (0, 0, -TTL_MS),
    ],
)
def test_a_wrong_list_of_times_is_not_decoded(ttls_ms: tuple[int, ...]) -> None:
    data = encode_command(write(1, MIXED._replace(ttls_ms=ttls_ms)))

    with pytest.raises(DecodeError):
        decode_command(data)


def test_an_empty_list_of_times_is_not_decoded() -> None:
    """It would need no level, so a replica of 0.14.0 would apply the log differently."""
    data = encode_command(write(1, Transaction((), (), (b"a",), ttls_ms=(0,))))
    emptied = data.removesuffix(cbor.encode([0])) + cbor.encode([])

    with pytest.raises(DecodeError, match="list of different times"):
        decode_command(emptied)
