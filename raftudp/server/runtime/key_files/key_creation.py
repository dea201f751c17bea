"""Creates shared keys in files that only their owner can read."""

import os
from pathlib import Path

from raftudp.formats.wire.envelope import KeyRing
from raftudp.formats.wire.keys import SHARED_KEY_BYTES
from raftudp.system.disk.durability import sync


def new_key_text() -> str:
    """A new key in the format of a key file."""
    return KeyRing.generate_text(os.urandom(SHARED_KEY_BYTES))


def create_key_file(path: Path, text: str | None = None) -> None:
    """Write `text` or a new key into a new file. The file is durable when this returns.

    Raises OSError.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(descriptor, "w", encoding="ascii") as file:
            file.write(text or new_key_text())
            file.flush()
            os.fsync(descriptor)
        sync(path.parent)
    except OSError:
        path.unlink()
        raise
