"""Commands and entries are decoded as they were encoded, and invalid data is rejected."""

import struct
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.consensus.log import entry_bytes
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store.commands import (
    Command,
    CompareAndSet,
    CompareMachines,
    Delete,
    OpenSession,
    Operation,
    Put,
    RenewTtl,
    RestoreMachine,
    Transaction,
    UseMachine,
)
from raftudp.core.store.keys.commands import KeepLease, LogRenewal, Target, Tick
from raftudp.errors import DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.encoding.records import (
    decode_command,
    encode_command,
    encode_put,
    entries_from,
)
from raftudp.limits import (
    DIGEST_BYTES,
    INTEGER_MAXIMUM,
    KEY_BYTES_MAXIMUM,
    TRANSACTION_KEYS_MAXIMUM,
    VALUE_BYTES_MAXIMUM,
)
from tests.formats.wire import strategies

ID = b"i" * 16


@given(strategies.commands)
def test_commands_come_back_equal(command: Command):
    """A decoded command equals the original, including the class of its operation."""
    encoded = encode_command(command)
    decoded = decode_command(encoded)
    if isinstance(command.operation, Put):
        assert encode_put(*command) == encoded
    assert decoded == command
    assert type(decoded.operation) is type(command.operation)


@given(st.lists(strategies.entries, max_size=8).map(tuple))
def test_entries_come_back_equal(entries: tuple[Entry, ...]):
    """Decoded entries equal the originals, and `entry_bytes` is never below their encoded size."""
    assert entries_from(cbor.decode(cbor.encode(entries))) == entries
    for entry in entries:
        assert len(cbor.encode(entry)) <= entry_bytes(entry)


@given(strategies.commands, st.data())
def test_damaged_commands_are_a_command_or_a_decode_error(command: Command, data: st.DataObject):
    """A damaged command raises DecodeError, or is the exact encoding of another valid command."""
    encoded = bytearray(encode_command(command))
    encoded[data.draw(st.integers(0, len(encoded) - 1))] = data.draw(st.integers(0, 255))
    end = data.draw(st.integers(0, len(encoded)))
    for damaged in (bytes(encoded), bytes(encoded[:end]), data.draw(st.binary(max_size=60))):
        try:
            decoded = decode_command(damaged)
        except DecodeError:
            continue
        assert encode_command(decoded) == damaged


HEAD = struct.Struct(">16sqqqBH")
VALID_HEAD = (ID, 7, 5, 3, 1, 2)


def test_a_command_is_laid_out_as_its_module_says():
    """The layout is a head of 43 bytes, the key and the rest, as the module describes."""
    one = Command(ID, 7, 5, 3, Put(b"ke", b"value"))
    assert encode_command(one) == HEAD.pack(*VALID_HEAD) + b"ke" + b"value"
    swap = CompareAndSet(b"ke", b"old", b"new")
    head = HEAD.pack(*VALID_HEAD[:4], 3, 2)
    assert encode_command(one._replace(operation=swap)) == head + b"ke\0\0\0\4oldnew"
    absent = one._replace(operation=swap._replace(expected=None))
    assert encode_command(absent) == head + b"ke\0\0\0\0new"


@pytest.mark.parametrize(("operation", "code"), [(Tick(7), 29), (LogRenewal(7), 30)])
def test_commands_for_long_times_are_in_no_session(operation: Operation, code: int):
    """Only a leader proposes them."""
    encoded = encode_command(Command(ID, 0, 0, 0, operation))
    assert encoded == HEAD.pack(ID, 0, 0, 0, code, 0) + b"\x81\x07"
    assert type(decode_command(encoded).operation) is type(operation)
    with pytest.raises(DecodeError):
        decode_command(encode_command(Command(ID, 7, 5, 3, operation)))


@pytest.mark.parametrize(
    ("place", "wrong"),
    [
        (1, -1),
        (2, -1),
        (3, -1),
        (2, 0),
        (4, 0),
        (4, 4),
        (4, 5),
        (4, 8),
        (4, 255),
        (5, 3),
        (5, 2**16 - 1),
    ],
)
def test_a_command_with_a_wrong_head_is_refused(place: int, wrong: int):
    """A command is rejected if its head is invalid.

    Cases: negative numbers, an unknown operation, an operation that does not fit the sequence, and
    a key that is longer than the command.
    """
    head = list(VALID_HEAD)
    assert decode_command(HEAD.pack(*head) + b"ke")
    head[place] = wrong
    with pytest.raises(DecodeError):
        decode_command(HEAD.pack(*head) + b"ke")


@pytest.mark.parametrize(
    ("code", "rest"),
    [(2, b"x"), (3, b""), (3, b"\0\0\0"), (3, b"\0\0\0\3x"), (0, b"x")],
    ids=["delete with more", "swap of nothing", "cut length", "cut expected", "opening with more"],
)
def test_a_command_with_a_wrong_rest_is_refused(code: int, rest: bytes):
    """The data after the key must fit the operation exactly."""
    head = (ID, 7, min(code, 1), 3, code, 2 if code else 0)
    with pytest.raises(DecodeError):
        decode_command(HEAD.pack(*head) + (b"ke" if code else b"") + rest)


def put(key_bytes: int, value_bytes: int) -> Put:
    return Put(bytes(key_bytes), bytes(value_bytes))


LIMITS: dict[str, tuple[Callable[[int], Operation], int]] = {
    "key of a put": (lambda n: put(n, 0), KEY_BYTES_MAXIMUM),
    "value of a put": (lambda n: put(0, n), VALUE_BYTES_MAXIMUM),
    "key of a delete": (lambda n: Delete(bytes(n)), KEY_BYTES_MAXIMUM),
    "key of a swap": (lambda n: CompareAndSet(bytes(n), None, b""), KEY_BYTES_MAXIMUM),
    "expected": (lambda n: CompareAndSet(b"", bytes(n), b""), VALUE_BYTES_MAXIMUM),
    "value of a swap": (lambda n: CompareAndSet(b"", None, bytes(n)), VALUE_BYTES_MAXIMUM),
    "keys of a transaction": (
        lambda n: Transaction(((b"a", 0),), ((b"a", b""),), tuple(map(b"%d".__mod__, range(n)))),
        TRANSACTION_KEYS_MAXIMUM - 2,
    ),
    "value of a transaction": (
        lambda n: Transaction((), ((b"", bytes(n)),), ()),
        VALUE_BYTES_MAXIMUM,
    ),
}


@pytest.mark.parametrize(("build", "bound"), LIMITS.values(), ids=LIMITS.keys())
def test_operations_at_the_bound_and_one_past_it(build: Callable[[int], Operation], bound: int):
    """Keys and values of the maximum size are accepted. One more byte is rejected."""
    at_bound = Command(ID, 1, 1, 1, build(bound))
    assert decode_command(encode_command(at_bound)) == at_bound
    with pytest.raises(DecodeError):
        decode_command(encode_command(Command(ID, 1, 1, 1, build(bound + 1))))


@pytest.mark.parametrize("field", ["opened_at", "sequence", "first_incomplete"])
def test_numbers_at_the_bound_and_one_past_it(field: str):
    """Indexes and sequences can have any value up to INTEGER_MAXIMUM."""
    command = Command(ID, 1, 1, 1, Delete(b""))._replace(**{field: INTEGER_MAXIMUM})
    encoded = encode_command(command)
    assert decode_command(encoded) == command
    at_bound = INTEGER_MAXIMUM.to_bytes(8)
    assert encoded.count(at_bound) == 1
    with pytest.raises(DecodeError):
        decode_command(encoded.replace(at_bound, (INTEGER_MAXIMUM + 1).to_bytes(8)))


def test_sequences_count_from_one_except_in_an_open_session():
    """Only an OpenSession has sequence 0."""
    for sequence, operation in [(0, Delete(b"")), (1, OpenSession())]:
        with pytest.raises(DecodeError):
            decode_command(encode_command(Command(ID, 1, sequence, 1, operation)))


@pytest.mark.parametrize(
    "entry",
    [
        *((term, 1, b"") for term in (-1, 2**63, True, 1.0, "1", None)),
        *((1, kind, b"") for kind in (-1, len(EntryKind), True, 1.0, "COMMAND", None)),
        *((1, 1, data) for data in ("", "YQ==", 0, (), None)),
        *((1, int(kind), b"") for kind in (EntryKind.MEMBERSHIP, EntryKind.OPEN, EntryKind.LEVEL)),
        (1, int(EntryKind.NOOP), b"x"),
        (1, 1),
        (1, 1, b"", 0),
        b"\1\1\1",
    ],
)
def test_an_entry_with_a_wrong_field_is_refused(entry: object):
    with pytest.raises(DecodeError):
        entries_from(((1, 1, b"valid"), entry))


@given(st.lists(strategies.entries, min_size=1, max_size=4).map(tuple), st.data())
def test_entries_are_taken_together_as_they_are_one_by_one(
    entries: tuple[Entry, ...], data: st.DataObject
):
    """Checking entries together gives the same result as checking each alone."""
    value: list[object] = [tuple(entry) for entry in cbor.decode(cbor.encode(entries))]
    place = data.draw(st.integers(0, len(entries) - 1))
    term, kind, content = value[place]
    wrong = data.draw(st.sampled_from([-1, 0, 1, True, 2**63, "", b"", bytes(769), None, ()]))
    changes = [(wrong, kind, content), (term, wrong, content), (term, kind, wrong), wrong]
    value[place] = data.draw(st.sampled_from([value[place], *changes, (term, kind)]))
    try:
        one_by_one = tuple([entries_from((each,))[0] for each in value])
    except DecodeError:
        with pytest.raises(DecodeError):
            entries_from(tuple(value))
    else:
        taken = entries_from(tuple(value))
        assert taken == one_by_one
        assert all(type(each) is Entry and type(each.kind) is EntryKind for each in taken)


@pytest.mark.parametrize(
    "changes",
    [
        ((), (), (b"a", b"a"), (b"1", b"2"), ()),
        ((), (), (b"a",), (b"",), (b"a",)),
        ((), (), (), (), (b"a", b"a")),
    ],
    ids=["two values", "value and deletion", "two deletions"],
)
def test_a_transaction_that_changes_a_key_twice_is_refused(changes: tuple[object, ...]):
    """Its result would depend on the order of its changes."""
    data = HEAD.pack(ID, 7, 5, 3, 4, 0) + cbor.encode(changes)
    with pytest.raises(DecodeError):
        decode_command(data)


@pytest.mark.parametrize(
    "columns",
    [
        ((b"a",), (), (), (), ()),
        ((), (), (b"a",), (), ()),
        (("a",), (b"",), (), (), ()),
        ((b"a",), (-1,), (), (), ()),
        ((b"a",), (None,), (), (), ()),
        ((b"a",), (True,), (), (), ()),
        ((), (), (b"a",), (1,), ()),
        ((), (), (), (), (1,)),
        ((), (), (), ()),
        ((), (), (), (), b""),
    ],
    ids=repr,
)
def test_a_transaction_with_wrong_columns_is_refused(columns: tuple[object, ...]):
    """Each key has its value, and all types are exact."""
    with pytest.raises(DecodeError):
        decode_command(HEAD.pack(ID, 7, 5, 3, 4, 0) + cbor.encode(columns))


ERASE = (4, b"a", b"b")


@pytest.mark.parametrize(
    ("code", "right", "wrong", "error"),
    [
        (15, (1, 5_000), (0, 5_000), "0 is not the ID of a lease"),
        (13, ((0, 0, 1, 0), ERASE), ((0, 0, 0, 0), ERASE), "after the end of a transaction"),
        (13, ((0, 0, 0, 1), ERASE), ((0, 0, 0, 2), ERASE), "is missing"),
        (13, ((0, 0, 0, 1), ERASE), ((0, 0, 0, 2**60), ERASE), "not a valid Elements"),
        (13, ((0, 0, 1, 0), ERASE), ((0, 0, 1, 0), ()), "not a valid Elements"),
        *(
            (
                13,
                ((0, 1, 0, 0), (1, b"a", b"", target, 0, right)),
                ((0, 1, 0, 0), (1, b"a", b"", target, 0, wrong)),
                "wrong type",
            )
            for target, right, wrong in [(Target.VALUE, b"1", 1), (Target.VERSION, 1, b"1")]
        ),
    ],
    ids=["lease 0", "extra step", "missing step", "huge count", "empty step", "value", "version"],
)
def test_a_keyspace_command_with_wrong_fields_is_refused(
    code: int, right: object, wrong: object, error: str
):
    """No replica could execute it."""
    head = HEAD.pack(ID, 7, 5, 3, code, 0)
    assert decode_command(head + cbor.encode(right))
    with pytest.raises(DecodeError, match=error):
        decode_command(head + cbor.encode(wrong))


@pytest.mark.parametrize(
    "operation",
    [Transaction(((b"a", 7),), (), ()), RenewTtl(b"a", 7, 5_000), KeepLease(7)],
    ids=lambda operation: type(operation).__name__,
)
def test_a_command_has_only_one_encoding(operation: Operation):
    """CBOR can write the number 7 in two bytes too."""
    encoded = encode_command(Command(ID, 1, 1, 1, operation))
    assert encoded.count(b"\x07", HEAD.size) == 1
    longer = encoded[: HEAD.size] + encoded[HEAD.size :].replace(b"\x07", b"\x18\x07")
    with pytest.raises(DecodeError, match="longer encoding than necessary"):
        decode_command(longer)


@pytest.mark.parametrize(
    ("sequence", "operation", "change", "error"),
    [
        (0, UseMachine("A", 1), lambda data: data.replace(b"A", b"\xff"), "not UTF-8"),
        (0, CompareMachines(1, b"", True), lambda data: data[:-1] + b"\2", "not a comparison"),
        (
            1,
            RestoreMachine("A", 0, 1, bytes(DIGEST_BYTES), b""),
            lambda data: data[:-1],
            "not a piece",
        ),
        (1, RestoreMachine("A", 0, 1, b"", b"x"), lambda data: data[:-2] + b"\1x", "not a piece"),
    ],
    ids=["name", "flag", "cut digest", "short digest"],
)
def test_a_malformed_command_for_a_state_machine_is_refused(
    sequence: int, operation: Operation, change: Callable[[bytes], bytes], error: str
):
    """It never reaches the user's code."""
    encoded = encode_command(Command(ID, 1, sequence, 1, operation))
    assert decode_command(encoded).operation == operation
    with pytest.raises(DecodeError, match=error):
        decode_command(change(encoded))
