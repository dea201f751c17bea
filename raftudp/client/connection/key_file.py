"""The shared keys of a client. A key file is read again when it changes."""

import logging
import os
from typing import Final

from raftudp.common.user_files import absolute_path, read_limited, stamp_of, why_unreadable
from raftudp.common.user_text import decode, without_residue
from raftudp.errors import ConfigurationError, TextError
from raftudp.formats.wire.envelope import KeyRing
from raftudp.limits import KEY_FILE_BYTES_MAXIMUM

CHECK_US: Final = 1_000_000
"""The shortest time between two checks of the key file."""


def key_ring(key: str | bytes | None, key_file: str | os.PathLike[str] | None) -> KeyRing | None:
    """Return the shared keys, or None if nothing is encrypted.

    `key` is the text of a key file, or 32 bytes. Raises ConfigurationError.
    """
    if key is not None and key_file is not None:
        raise ConfigurationError("give either key or key_file, not both")

    if key_file is not None:
        try:
            key = decode(read_limited(key_file, KEY_FILE_BYTES_MAXIMUM))
        except OSError as error:
            why = why_unreadable(key_file, error)
            raise ConfigurationError(f"the key file {key_file} can't be read ({why})") from None
        except TextError as error:
            raise ConfigurationError(
                f"the key file {key_file} can't be read ({error}); save it as UTF-8, or copy it"
                " again from a replica"
            ) from None

    if key is None:
        return None
    return KeyRing([key]) if isinstance(key, bytes) else KeyRing.parse(without_residue(key))


class ClientKeys:
    """The current keys of a client."""

    def __init__(
        self, key: str | bytes | None, key_file: str | os.PathLike[str] | None, now_us: int = 0
    ) -> None:
        """Load the keys from `key` or `key_file`. Raises ConfigurationError."""
        self._path = None if key_file is None else absolute_path(key_file)  # daemons chdir
        self._checked_us = now_us
        self._stamp = None if self._path is None else stamp_of(self._path)
        self.ring = key_ring(key, key_file)

    def take_change(self, now_us: int) -> KeyRing | None:
        """Return the new keys if the file has changed since the last call.

        If the file is missing or not valid, the client keeps its keys.
        """
        if self._path is None or now_us - self._checked_us < CHECK_US:
            return None

        self._checked_us = now_us
        stamp = stamp_of(self._path)
        if stamp is None or stamp == self._stamp:
            return None

        self._stamp = stamp
        try:
            self.ring = key_ring(None, self._path)
        except ConfigurationError as error:
            logging.getLogger(__name__).warning(
                "the changed keys are not used, the old ones still are: %s", error
            )
            return None
        return self.ring
