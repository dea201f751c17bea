"""Encodes the commands of a restore, for the log and for snapshots.

A command is a CBOR array of its fields. In a `RestoreBlock`, the slices directly follow the block
number. Each slice is an array of its kind and its fields, like a record of a snapshot
(`formats.encoding.snapshots`).

Replicas check thousands of keys for each block, so the checks work on whole arrays.
"""

from collections.abc import Callable
from operator import lt
from typing import Any, Final

from raftudp.core.store.keys.records import LONG_HEAD_BYTES, are_valid
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores.commands import (
    NOTHING_KEPT,
    BeginRestore,
    CancelRestore,
    DataSlice,
    Keeping,
    LeaseRule,
    RestoreBlock,
    RestoreOperation,
    Source,
    SwitchRestore,
)
from raftudp.errors import DecodeError
from raftudp.formats.encoding.fields import array, array_up_to, boolean, integer, octets
from raftudp.limits import (
    KEY_BYTES_MAXIMUM,
    LEASE_ID_BYTES,
    LEASE_TTL_MS_MAXIMUM,
    MACHINE_NAME_BYTES_MAXIMUM,
    MACHINE_VERSION_MAXIMUM,
    RESTORE_BLOCK_RECORDS_MAXIMUM,
    RESTORE_BLOCK_SLICES_MAXIMUM,
    RESTORE_KEPT_BYTES_MAXIMUM,
    RESTORE_KEPT_PREFIXES_MAXIMUM,
    RESTORE_NAME_BYTES_MAXIMUM,
    REVISION_BYTES,
    TOKEN_MINIMUM_MAXIMUM,
    TTL_MS_MAXIMUM,
    TTL_MS_MINIMUM,
    VALUE_BYTES_MAXIMUM,
)

_KINDS: Final = {RecordsSlice: 2, TtlsSlice: 5, MachineSlice: 6, LeasesSlice: 8}
_RECORD_BYTES_MAXIMUM: Final = LONG_HEAD_BYTES + VALUE_BYTES_MAXIMUM
_TOKEN_MAXIMUM: Final = TOKEN_MINIMUM_MAXIMUM + TOKEN_MINIMUM_MAXIMUM // 2
"""The highest fencing token that a restore accepts. A client can raise tokens to
`TOKEN_MINIMUM_MAXIMUM`, so the limit is above that value. It still leaves room for tokens that are
issued after the restore.
"""


def fields_of(operation: RestoreOperation) -> tuple[object, ...]:
    """The fields of a restore command, as the array that is encoded."""
    if isinstance(operation, RestoreBlock):
        slices = [(_KINDS[type(one)], *one) for one in operation.slices]
        return operation.restore_id, operation.number, *slices
    return operation.flattened() if isinstance(operation, BeginRestore) else operation


def begin_from(value: object) -> BeginRestore:
    """Decode a BeginRestore. Raises DecodeError."""
    fields = array_up_to(value, 11 + RESTORE_KEPT_PREFIXES_MAXIMUM)
    restore_id, name, source, keys, memory_bytes, expects_empty, *rest = array(fields[:10], 10)
    machine, version, revision, epoch = rest
    last_source = len(Source) - 1
    has_keeping = len(fields) > 10

    return BeginRestore(
        restore_id=integer(restore_id, minimum=1),
        name=_any_text(name, RESTORE_NAME_BYTES_MAXIMUM),
        source=Source(integer(source, last_source)),
        keys=integer(keys),
        memory_bytes=integer(memory_bytes),
        expects_empty=boolean(expects_empty),
        machine=_any_text(machine, MACHINE_NAME_BYTES_MAXIMUM),
        machine_version=integer(version, MACHINE_VERSION_MAXIMUM),
        revision=integer(revision),
        epoch=integer(epoch),
        keeping=_keeping_from(fields[10], fields[11:]) if has_keeping else NOTHING_KEPT,
    )


def _keeping_from(leases: object, prefixes: tuple[Any, ...]) -> Keeping:
    _check_sizes(prefixes, 1, KEY_BYTES_MAXIMUM)
    rule_number = integer(leases, len(LeaseRule) - 1)
    keeping = Keeping(LeaseRule(rule_number), prefixes)

    # With a needless field, the command would be valid at level 7 only for some versions.
    if keeping == NOTHING_KEPT or sum(map(len, prefixes)) > RESTORE_KEPT_BYTES_MAXIMUM:
        raise DecodeError("not what a restore can keep")
    return keeping


def block_from(value: object) -> RestoreBlock:
    """Decode a block of a restore. Raises DecodeError."""
    fields = array_up_to(value, 2 + RESTORE_BLOCK_SLICES_MAXIMUM)
    restore_id, number = array(fields[:2], 2)
    slices = tuple(map(_slice_from, fields[2:]))
    block = RestoreBlock(integer(restore_id, minimum=1), integer(number), slices)
    if block.records > RESTORE_BLOCK_RECORDS_MAXIMUM:
        raise DecodeError("a block has too many records")
    return block


def _switch_from(fields: object) -> SwitchRestore:
    numbers = map(integer, array(fields, 4))
    switch = SwitchRestore(*numbers)
    integer(switch.restore_id, minimum=1)
    integer(switch.latest_token, _TOKEN_MAXIMUM)
    return switch


def _cancel_from(fields: object) -> CancelRestore:
    (restore_id,) = array(fields, 1)
    return CancelRestore(integer(restore_id))


DECODERS: Final[dict[type, Callable[[object], RestoreOperation]]] = {
    BeginRestore: begin_from,
    RestoreBlock: block_from,
    SwitchRestore: _switch_from,
    CancelRestore: _cancel_from,
}
"""The decoder of each restore command. A decoder takes the command's array of fields."""


def _any_text(value: object, bytes_maximum: int) -> str:
    """Check that a value is a string, printable or not, of at most `bytes_maximum` bytes."""
    # It need not be printable: replicas with different versions of Python would disagree.
    if type(value) is not str or len(value.encode()) > bytes_maximum:
        raise DecodeError(f"not a text of up to {bytes_maximum} bytes")
    return value


def _slice_from(value: object) -> DataSlice:
    fields = array_up_to(value, 4)
    (first_field,) = array(fields[:1], 1)
    kind = integer(first_field)

    if kind == _KINDS[RecordsSlice]:
        _, keys, records = array(value, 3)
        _check_keys(keys, 0, KEY_BYTES_MAXIMUM)
        _check_sizes(array(records, len(keys)), REVISION_BYTES, _RECORD_BYTES_MAXIMUM)
        if not are_valid(records):
            raise DecodeError("not the record of a key")
        return RecordsSlice(keys, records)

    if kind == _KINDS[TtlsSlice]:
        _, latest_token, keys, records = array(value, 4)
        _check_keys(keys, 0, KEY_BYTES_MAXIMUM)
        _check_times(array(records, len(keys)), TTL_MS_MAXIMUM)
        return TtlsSlice(integer(latest_token), keys, records)

    if kind == _KINDS[LeasesSlice]:
        _, names, records = array(value, 3)
        _check_keys(names, LEASE_ID_BYTES, LEASE_ID_BYTES)
        _check_times(array(records, len(names)), LEASE_TTL_MS_MAXIMUM)
        if bytes(LEASE_ID_BYTES) in names[:1]:
            raise DecodeError("0 is not the ID of a lease")
        return LeasesSlice(names, records)

    if kind == _KINDS[MachineSlice]:
        _, name, version, data = array(value, 4)
        return MachineSlice(
            _any_text(name, MACHINE_NAME_BYTES_MAXIMUM),
            integer(version, MACHINE_VERSION_MAXIMUM, minimum=1),
            octets(data, VALUE_BYTES_MAXIMUM),
        )

    raise DecodeError("not a slice of a backup")


def _check_keys(value: object, bytes_minimum: int, bytes_maximum: int) -> None:
    keys = array_up_to(value, RESTORE_BLOCK_RECORDS_MAXIMUM)
    _check_sizes(keys, bytes_minimum, bytes_maximum)
    if not all(map(lt, keys, keys[1:], strict=False)):
        raise DecodeError("the keys of a block are out of order")


def _check_times(records: tuple[Any, ...], ttl_ms_maximum: int) -> None:
    _check_sizes(records, 2 * REVISION_BYTES, 2 * REVISION_BYTES)
    ttls_ms = [int.from_bytes(record[REVISION_BYTES:]) for record in records]
    if ttls_ms and not TTL_MS_MINIMUM <= min(ttls_ms) <= max(ttls_ms) <= ttl_ms_maximum:
        raise DecodeError("not a time to live")


def _check_sizes(values: tuple[Any, ...], minimum: int, maximum: int) -> None:
    types = set(map(type, values))
    if not types <= {bytes}:
        raise DecodeError("not an array of byte strings")

    sizes = set(map(len, values))
    if sizes and not minimum <= min(sizes) <= max(sizes) <= maximum:
        raise DecodeError(f"not byte strings of {minimum} to {maximum} bytes")
