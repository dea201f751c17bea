"""Reads the files for TLS once and completely, and gives their checked contents to OpenSSL."""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread
from typing import Final

from raftudp.common import pem
from raftudp.common.user_files import read_limited
from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.watched_files import InvalidContents
from raftudp.limits import REVOCATION_LIST_BYTES_MAXIMUM

ALL_LABELS: Final = (*pem.CERTIFICATES, *pem.KEYS, *pem.KEY_DETAILS, pem.REVOCATION_LIST)


def read_file(path: Path) -> bytes:
    """Read a file with certificates, keys or revocation lists. Raises OSError. Any such file may
    contain revocation lists, so the size limit is always `REVOCATION_LIST_BYTES_MAXIMUM`.
    """
    return read_limited(path, REVOCATION_LIST_BYTES_MAXIMUM)


def read_blocks(path: Path) -> list[pem.PemBlock]:
    """Read the PEM blocks of a file. Raises OSError or PemError."""
    return pem.parse(read_file(path), ALL_LABELS)


def is_same_file(path: Path, other: Path | None) -> bool:
    """Whether both paths are equal after resolving symbolic links. False if `other` is None."""
    return other is not None and os.path.realpath(path) == os.path.realpath(other)


def refusal(what: str, error: OSError | ValueError, advice: str) -> ConfigurationError:
    """The error for a file that can't be read, or whose contents are not valid."""
    if isinstance(error, OSError):
        return ConfigurationError(f"{what} ({error.strerror}): {advice}")
    return InvalidContents(f"{what} ({error}): {advice}")


@contextmanager
def as_path(blocks: Iterable[pem.PemBlock]) -> Iterator[str]:
    """A path from which the blocks can be read once. Raises OSError.

    The module `ssl` loads a key only from a path. A pipe keeps the key off the disk.
    """
    text = "".join(block.text() for block in blocks)
    data = text.encode()
    read_end, write_end = os.pipe()

    def write() -> None:
        with os.fdopen(write_end, "wb") as pipe:
            pipe.write(data)

    with os.fdopen(read_end, "rb") as pipe:
        writer = Thread(target=write)
        writer.start()
        try:
            yield f"/dev/fd/{read_end}"
        finally:
            pipe.read()  # OpenSSL stops reading at an error
            writer.join()
