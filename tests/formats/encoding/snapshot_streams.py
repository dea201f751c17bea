"""Random snapshots, and their encoded streams."""

from hypothesis import strategies as st

from raftudp.core.consensus.vocabulary import Member, Membership, SnapshotHead
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.slices import FrozenSession, PartsSlice, SessionsSlice, Slice
from raftudp.formats.encoding.snapshots import SnapshotEncoder
from raftudp.limits import COMMAND_BYTES_MAXIMUM, INTEGER_MAXIMUM, SESSION_OUTSTANDING_MAXIMUM
from tests.formats.wire import strategies

INDEX = 1_000
CLIENT = b"c" * 16
MEMBERSHIP = Membership((Member("ss-0", "host:1", CLIENT),), ("ss-9",))
HEAD = SnapshotHead(INDEX, 7, MEMBERSHIP, 3, 2, None)
indexes = st.integers(1, INDEX)


def record_of(revision: int, value: bytes = b"v") -> bytes:
    return revision.to_bytes(8) + value


@st.composite
def sessions(draw: st.DrawFn, client: bytes) -> FrozenSession:
    first = draw(st.integers(1, INTEGER_MAXIMUM - SESSION_OUTSTANDING_MAXIMUM))
    window = st.integers(first, first + SESSION_OUTSTANDING_MAXIMUM - 1)
    sequences = sorted(draw(st.sets(window, max_size=3)))
    results = [(each, draw(st.sampled_from(Outcome)), draw(indexes)) for each in sequences]
    numbers = tuple([int(number) for result in results for number in result])
    return FrozenSession(client, draw(indexes), first, numbers)


@st.composite
def snapshots(draw: st.DrawFn) -> list[Slice]:
    """Slices that a state machine could produce, in order."""
    clients = draw(st.lists(strategies.identifiers, max_size=4, unique=True))
    slices: list[Slice] = [SessionsSlice((draw(sessions(client)),)) for client in clients]
    records = draw(st.dictionaries(strategies.keys, st.binary(max_size=20), max_size=6))
    keys = sorted(records)
    cut = draw(st.integers(0, len(keys)))
    slices += [
        RecordsSlice(part, [record_of(draw(indexes), records[key]) for key in part])
        for part in (keys[:cut], keys[cut:])
    ]
    joined = draw(st.binary(max_size=50))
    too_long = draw(st.booleans())
    slices.append(
        PartsSlice(3, COMMAND_BYTES_MAXIMUM + 1, b"")
        if too_long
        else PartsSlice(3, len(joined), joined)
    )
    return slices


def stream_of(slices: list[Slice], head: SnapshotHead = HEAD) -> bytes:
    encoder = SnapshotEncoder()
    return b"".join([encoder.head(head), *map(encoder.slice, slices), encoder.end()])
