"""Converts between messages and datagrams, a batch at a time.

A `Run`, which stands for consecutive pieces of one large message, is cut for sending and joined on
receipt.
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import repeat
from typing import Any

from raftudp.common.tuples import make
from raftudp.core.congestion.runs import (
    RUN_BYTES_MAXIMUM,
    RUN_PIECES_MAXIMUM,
    Run,
    with_message,
)
from raftudp.errors import DatagramRefusal, DecodeError
from raftudp.formats.encoding import cbor
from raftudp.formats.wire.all_decoders import NUMBER_AT, TABLES
from raftudp.formats.wire.codec import encode_message, encode_pieces, message_from
from raftudp.formats.wire.envelope import (
    DatagramDecryptor,
    DatagramEncryptor,
    Header,
)


def encrypt_batch[KeyT, AddressT](
    encryptor: DatagramEncryptor,
    prefixes: Mapping[KeyT, bytes],
    messages: Iterable[tuple[tuple[AddressT, KeyT], Any]],
) -> list[tuple[bytes, AddressT]]:
    """Encode and encrypt messages, each given as `((address, key), message)`. `prefixes` is one of
    the encryptor's caches, and has the header's prefix for each key.

    A message may be a `Run`, or encoded already. Raises EncodeError.
    """
    bodies: list[tuple[bytes, bytes, AddressT]] = []
    for (address, key), message in messages:
        prefix = prefixes[key]
        if type(message) is Run:
            bodies += zip(repeat(prefix), encode_pieces(message), repeat(address))
        elif type(message) is bytes:
            bodies.append((prefix, message, address))
        else:
            bodies.append((prefix, encode_message(message), address))
    return encryptor.encrypt_all(bodies)


def decrypt_batch[AddressT](
    decryptor: DatagramDecryptor, datagrams: Iterable[tuple[bytes, AddressT]]
) -> tuple[list[tuple[Header, Any, AddressT]], list[DatagramRefusal]]:
    """Decrypt and decode datagrams, and join pieces into runs.

    Returns the header, message and address of those that `decrypt_all` accepts, and its reasons for
    the others. The message is None if the body is invalid.
    """
    sources, bodies, reasons = decryptor.decrypt_all(datagrams)
    try:
        values = cbor.decode_each(bodies)
    except DecodeError:
        values = tuple(map(_value_or_none, bodies))

    opened = []
    position = 0
    source_end = 0
    while position < len(values):
        header, address = sources[position]
        message = _message_or_none(values[position], header)
        count = 1
        if type(message) in NUMBER_AT:
            source_end = _end_of_equal(sources, position, source_end)
            message, count = _joined(message, values[position:source_end], header)

        opened.append((header, message, address))
        position += count
    return opened, reasons


def _value_or_none(body: bytes) -> object:
    try:
        return cbor.decode(body)
    except DecodeError:
        return None


def _message_or_none(value: object, header: Header) -> Any:
    try:
        return message_from(value, TABLES[header.kind])
    except DecodeError:
        return None


def _end_of_equal(items: Sequence[object], start: int, known_end: int) -> int:
    """The position of the first item that differs from the one at `start`. The items from `start`
    up to `known_end` are known to be equal.
    """
    first = items[start]
    for position in range(max(start, known_end), len(items)):
        if items[position] != first:
            return position
    return len(items)


def _joined(piece: Any, values: Sequence[Any], header: Header) -> tuple[Any, int]:
    """Join `piece` with those that follow it. `values` are the CBOR arrays from that of `piece` on.

    Returns a `Run` or the piece, and the number of pieces. Of the others, only the last one is
    validated, because the rest have the same fields.
    """
    has_further_fields = len(values[0]) > 1 + len(piece)
    if has_further_fields:
        return piece, 1

    number_at = 1 + NUMBER_AT[type(piece)]  # the type code comes first
    datas = _data_of_run(values, number_at)
    while len(datas) > 1:
        last_value = values[len(datas) - 1]
        if _message_or_none(last_value, header) is not None:
            break
        datas.pop()
    return _run_of(piece, datas), len(datas)


def _data_of_run(pieces: Sequence[Any], number_at: int) -> list[bytes]:
    """Return the data of the leading pieces that form a run.

    A piece is a tuple, with its number at `number_at` and its data last. Only the first is known
    to be valid.
    """
    *expected, data = pieces[0]
    piece_bytes = len(data)
    most = min(RUN_PIECES_MAXIMUM, RUN_BYTES_MAXIMUM // piece_bytes) if piece_bytes else 1

    datas = [data]
    for piece in pieces[1:most]:
        expected[number_at] += 1
        try:
            *fields, data = piece
        except TypeError, ValueError:  # it is no array, or an empty one
            break
        if fields != expected or type(data) is not bytes:
            break

        if len(data) != piece_bytes:
            if 0 < len(data) < piece_bytes:  # only the last piece may be shorter
                datas.append(data)
            break
        datas.append(data)
    return datas


def _run_of(first: Any, datas: list[bytes]) -> Any:
    if len(datas) == 1:
        return first
    message = make(type(first), (*first[:-1], b"".join(datas)))
    return make(Run, (message, len(first.data)))


def join_runs[EnvelopeT: tuple[Any, ...]](
    envelopes: Sequence[EnvelopeT], at: int = -1
) -> list[EnvelopeT]:
    """Join messages as `decrypt_batch` does, for a simulated network that does not encode them.

    An envelope is a tuple with a valid message at the index `at`. The other fields of a run's
    envelopes are equal. `cut_runs` does the opposite.
    """
    if not any(type(envelope[at]) in NUMBER_AT for envelope in envelopes):
        return list(envelopes)
    sources = [with_message(envelope, at, type(envelope[at])) for envelope in envelopes]
    messages = [envelope[at] for envelope in envelopes]

    joined = []
    position = 0
    source_end = 0
    while position < len(envelopes):
        envelope = envelopes[position]
        message = messages[position]
        count = 1
        if type(message) in NUMBER_AT:
            source_end = _end_of_equal(sources, position, source_end)
            number_at = NUMBER_AT[type(message)]
            datas = _data_of_run(messages[position:source_end], number_at)
            count = len(datas)
            if count > 1:  # the simulator's pictures recognise any other envelope by its identity
                envelope = with_message(envelope, at, _run_of(message, datas))

        joined.append(envelope)
        position += count
    return joined
