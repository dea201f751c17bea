"""Handles datagrams with and without the native module."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

import pytest

from raftudp.core.consensus.vocabulary import Cluster, ServerId
from raftudp.formats.wire import batches, codec
from raftudp.formats.wire.envelope import DatagramDecryptor, KeyRing

KEY = bytes(range(32))
OTHER_KEY = bytes(range(1, 33))
SERVER = ServerId("ss-0", b"s" * 16)
ANYBODY = ServerId("", bytes(16))
CLUSTER = Cluster(b"c" * 16, 1, b"e" * 16)
ADDRESS = ("127.0.0.1", 9)
modes = pytest.mark.parametrize("keys", [KeyRing([KEY]), None], ids=["encrypted", "plain"])


@contextmanager
def python_code() -> Iterator[None]:
    """Work without the native module."""
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(codec, "CODEC", None)
        patched.setattr(batches, "CODEC", None)
        yield


def decrypt(decryptor: DatagramDecryptor, datagrams: list[bytes], *, native: bool) -> list[Any]:
    """Decrypt and decode a batch."""
    with nullcontext() if native else python_code():
        opened = batches.decrypt_batch(decryptor, [(data, ADDRESS) for data in datagrams])
    return [one for one, _ in opened]
