"""The keys of a page are checked together."""

import pytest

from raftudp.core.store.keys.records import LONG_FLAG, LONG_HEAD_BYTES
from raftudp.errors import DecodeError
from raftudp.formats.encoding.keyspace import page_from
from raftudp.limits import KEY_BYTES_MAXIMUM, VALUE_BYTES_MAXIMUM

LONG_HEAD = bytes([LONG_FLAG]).ljust(LONG_HEAD_BYTES)
LARGEST = (bytes(KEY_BYTES_MAXIMUM), LONG_HEAD + bytes(VALUE_BYTES_MAXIMUM))
INVALID = {
    "long key": (LARGEST[0] + b"k", LONG_HEAD),
    "large record": (b"k", LARGEST[1] + b"v"),
    "no index": (b"k", bytes(7)),
    "half a head": (b"k", LONG_HEAD[:-1]),
    "text": ("k", LONG_HEAD),
    "number": (b"k", 5),
}


@pytest.mark.parametrize("others", [[], [LARGEST, (b"a", bytes(8))]], ids=["alone", "among others"])
@pytest.mark.parametrize("name", INVALID)
def test_one_invalid_key_is_found(name: str, others: list[tuple[bytes, bytes]]) -> None:
    """The largest and the smallest valid ones are accepted."""
    page_from((9, *zip(*others, LARGEST, strict=True)))
    with pytest.raises(DecodeError):
        page_from((9, *zip(*others, INVALID[name], strict=True)))
