"""A *run* holds consecutive pieces of a large entry, snapshot or message as one object.

On the network each piece is a datagram with a whole message, so a loss costs only that piece.
The transport cuts a run into these messages, and joins those that arrive together. All other code
works once for each run.
"""

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from raftudp.common.tuples import make
from raftudp.limits import GSO_BYTES_MAXIMUM, GSO_DATAGRAMS_MAXIMUM

RUN_BYTES_MAXIMUM: Final = 4 * GSO_BYTES_MAXIMUM
RUN_PIECES_MAXIMUM: Final = 4 * GSO_DATAGRAMS_MAXIMUM


class Run(NamedTuple):
    """Two or more consecutive pieces of a large entry, snapshot or message, held as one object.
    Their messages differ only in `number`, which rises by 1, and in `data`.

    A single piece is never a run. `piece_of` and `run_of` let code treat both alike.
    """

    message: Any
    """The message of the first piece, whose last field, `data`, holds the data of all pieces."""
    piece_bytes: int
    """The size of each piece's data. The last piece may be shorter, but not empty."""


def run_of(message: Any, piece_bytes: int) -> Any:
    """Wrap a message in a `Run` if its data is longer than one piece; else return it unchanged."""
    return Run(message, piece_bytes) if len(message.data) > piece_bytes else message


class Unpacked(NamedTuple):
    """The content of a run or of a single piece."""

    message: Any
    piece_bytes: int
    """The size of the first piece."""
    numbers: range
    """The numbers of the pieces."""


def piece_of(received: Any) -> Unpacked:
    """Unpack a run or a single piece."""
    if type(received) is not Run:
        numbers = range(received.number, received.number + 1)
        return make(Unpacked, (received, len(received.data), numbers))

    message, piece_bytes = received
    count = -(-len(message.data) // piece_bytes)
    numbers = range(message.number, message.number + count)
    return make(Unpacked, (message, piece_bytes, numbers))


def message_of(received: Any) -> Any:
    """Return the message of a run. Anything else is returned as it is."""
    return received.message if type(received) is Run else received


def only(received: Any, numbers: range) -> Any:
    """Return the part of a run, or of a single piece, that has the pieces `numbers`."""
    message, piece_bytes, whole = piece_of(received)
    if numbers == whole:
        return received
    begin = (numbers.start - whole.start) * piece_bytes
    data = message.data[begin : begin + len(numbers) * piece_bytes]
    return run_of(message._replace(number=numbers.start, data=data), piece_bytes)


def cut(run: Run) -> Iterator[Any]:
    """The messages of a run, one for each datagram."""
    message, piece_bytes = run
    for number, at in enumerate(range(0, len(message.data), piece_bytes), message.number):
        yield message._replace(number=number, data=message.data[at : at + piece_bytes])


def cut_runs[EnvelopeT: tuple[Any, ...]](
    envelopes: Iterable[EnvelopeT], at: int = -1
) -> list[EnvelopeT]:
    """Replace each run by its pieces. An envelope is a tuple with a message at the index `at`."""
    singles: list[EnvelopeT] = []
    for envelope in envelopes:
        if type(envelope[at]) is Run:
            singles += [with_message(envelope, at, piece) for piece in cut(envelope[at])]
        else:
            singles.append(envelope)
    return singles


def with_message[EnvelopeT: tuple[Any, ...]](
    envelope: EnvelopeT, at: int, message: object
) -> EnvelopeT:
    """A copy of the envelope with another message."""
    fields = list(envelope)
    fields[at] = message
    kind: Any = type(envelope)
    copy: EnvelopeT = kind(*fields) if hasattr(kind, "_fields") else kind(fields)
    return copy


def datagram_count(message: object) -> tuple[type, int]:
    """Return the message class and the number of datagrams of a `Run` or a single message."""
    if type(message) is not Run:
        return type(message), 1
    return type(message.message), -(-len(message.message.data) // message.piece_bytes)
