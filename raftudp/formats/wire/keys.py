"""Shared keys, and the encryption keys that are derived from them.

Each process creates 16 random bytes at its start and numbers its datagrams from 0. Its encryption
key is derived from a shared key and these bytes (HKDF-SHA256, RFC 5869). So no key is used twice
with the same nonce, although the counter is not stored.
"""

import re
import zlib
from collections.abc import Sequence
from typing import Final, Protocol

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from raftudp.common.user_text import unusual_characters
from raftudp.errors import KeyFileError
from raftudp.limits import SHARED_KEYS_MAXIMUM

SHARED_KEY_BYTES: Final = 32
KEY_ID_BYTES: Final = 4
PLAIN_KEY_ID: Final = bytes(KEY_ID_BYTES)
"""The key ID in the header of a datagram that is not encrypted."""
_APPLICATION_MARK: Final = b"app-key1"
"""The first bytes of an application key, by which programs tell it from a cluster key."""

_KEY_LINE = re.compile(rf"[0-9a-fA-F]{{{2 * SHARED_KEY_BYTES}}}")
COPY_ADVICE: Final = "copy the key file from another server or client of the cluster"
"""The advice in error messages about a key file. It says to copy the file, because no other server
or client would know a newly generated key.
"""
KEY_ADVICE: Final = f"{COPY_ADVICE}; only a new cluster needs a new key, from `raftudp keygen`"


class Cipher(Protocol):
    """Encrypts and decrypts bodies. The interface is that of `cryptography`'s AESGCM."""

    def encrypt(self, nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes:
        """Encrypt `data` and append the tag."""

    def decrypt(self, nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes:
        """Decrypt the output of `encrypt`, or raise InvalidTag."""


class Checksum:
    """The stand-in for a cipher when there are no keys. Its CRC-32 only detects damage and gives no
    security.
    """

    tag_bytes: Final = 4

    def encrypt(self, _nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes:
        """Append a checksum of header and body."""
        checksum = zlib.crc32(data, zlib.crc32(associated_data))
        return data + checksum.to_bytes(self.tag_bytes)

    def decrypt(self, _nonce: bytes, data: bytes, associated_data: bytes, /) -> bytes:
        """Check and remove the checksum, or raise InvalidTag."""
        body = data[: -self.tag_bytes]
        if self.encrypt(b"", body, associated_data) != data:
            raise InvalidTag
        return body


class KeyRing:
    """The shared keys of a cluster. The first key encrypts and all keys decrypt, so keys can be
    rotated without downtime.
    """

    def __init__(self, shared_keys: Sequence[bytes]) -> None:
        """Use one to `SHARED_KEYS_MAXIMUM` keys of 32 bytes, or raise KeyFileError."""
        if not 1 <= len(shared_keys) <= SHARED_KEYS_MAXIMUM:
            raise KeyFileError(
                f"{len(shared_keys)} shared keys given, 1 to {SHARED_KEYS_MAXIMUM} are allowed: "
                "the first encrypts, all decrypt",
                KEY_ADVICE,
            )
        if any(len(key) != SHARED_KEY_BYTES for key in shared_keys):
            raise KeyFileError(f"a shared key is not {SHARED_KEY_BYTES} bytes", KEY_ADVICE)

        self._by_id = {
            _derive(key, b"", b"raftudp key id")[:KEY_ID_BYTES]: key for key in shared_keys
        }
        if len(self._by_id) != len(shared_keys) or PLAIN_KEY_ID in self._by_id:
            raise KeyFileError(
                "two shared keys are the same", f"remove one of them, or {KEY_ADVICE}"
            )

    def __repr__(self) -> str:
        return f"<KeyRing of {', '.join(self.key_ids_hex())}>"

    @classmethod
    def parse(cls, text: str) -> KeyRing:
        """Read a key file: one key per line, in 64 hexadecimal digits. `#` starts a comment."""
        lines = [line.partition("#")[0].strip() for line in text.splitlines()]
        keys = [(number, line) for number, line in enumerate(lines, start=1) if line]
        if not keys:
            raise KeyFileError("the key file holds no key", KEY_ADVICE)
        for number, line in keys:
            if not _KEY_LINE.fullmatch(line):
                # The line may be a key with a typing error, so the message must not contain it.
                raise KeyFileError(
                    f"line {number} of the key file is not 64 hexadecimal digits"
                    f"{unusual_characters(line)}",
                    KEY_ADVICE,
                )
        return cls([bytes.fromhex(line) for _, line in keys])

    @staticmethod
    def generate_text(random_bytes: bytes) -> str:
        """Return the text of a key file for a new key. `random_bytes` must be 32 secure random
        bytes.
        """
        assert len(random_bytes) == SHARED_KEY_BYTES
        return (
            "# The shared key of a raftudp cluster: who has it may read, write and administer.\n"
            "# To rotate: add a new key below on every replica, then move it to the top, then\n"
            "# remove this one.\n"
            f"{random_bytes.hex()}\n"
        )

    def text(self) -> str:
        """The secret keys in the form that `parse` reads."""
        return "".join(f"{key.hex()}\n" for key in self._by_id.values())

    @property
    def is_for_applications(self) -> bool:
        """Whether the key that encrypts is an application key."""
        return self._by_id[self.encryption_key_id()].startswith(_APPLICATION_MARK)

    def application_keys(self) -> list[bytes]:
        """Derive the application key of each cluster key. It does not reveal the cluster key.

        Raises KeyFileError if one of the keys is an application key itself.
        """
        if any(key.startswith(_APPLICATION_MARK) for key in self._by_id.values()):
            raise KeyFileError(
                "it has an application key, but the cluster key is needed here",
                "copy the key file from a replica",
            )
        return [
            (_APPLICATION_MARK + _derive(key, b"", b"raftudp application key"))[:SHARED_KEY_BYTES]
            for key in self._by_id.values()
        ]

    def application_text(self) -> str:
        """The text of the key file for applications."""
        return (
            "# The application key of a raftudp cluster. It allows reading, writing and locking,\n"
            "# but no administration.\n"
        ) + "".join(f"{key.hex()}\n" for key in self.application_keys())

    def keys_for(self, purpose: bytes) -> list[bytes]:
        """Derive a key for `purpose` from each shared key. The results don't reveal the shared
        keys.
        """
        return [_derive(key, b"", purpose) for key in self._by_id.values()]

    def key_ids_hex(self) -> list[str]:
        """IDs of the keys, which don't reveal them. The encrypting key is first."""
        return [key_id.hex() for key_id in self._by_id]

    def encryption_key_id(self) -> bytes:
        """The ID of the key that encrypts."""
        return next(iter(self._by_id))

    def cipher(self, key_id: bytes, process: bytes) -> Cipher | None:
        """The cipher of a sending process for one of the keys, or None if the key is unknown."""
        shared_key = self._by_id.get(key_id)
        if shared_key is None:
            return None
        return AESGCM(_derive(shared_key, process, b"raftudp datagrams of one process"))


def application_key_text(cluster_key_text: str) -> str:
    """Derive the text of the application key file from the text of the cluster key file. Raises
    KeyFileError.
    """
    return KeyRing.parse(cluster_key_text).application_text()


def _derive(shared_key: bytes, salt: bytes, purpose: bytes) -> bytes:
    return HKDF(SHA256(), SHARED_KEY_BYTES, salt=salt, info=purpose).derive(shared_key)
