"""Generates access tokens, and encodes the records in which the cluster stores their hashes and
rights.
"""

import hashlib
import re
import secrets
from dataclasses import dataclass
from typing import Final

from raftudp.formats.encoding.stored_tokens import StoredTokens, TokenHash, decode_tokens
from raftudp.gateways.shared.access.rights import GRANTABLE, KeySet, Rights
from raftudp.limits import NAME_BYTES_MAXIMUM, TOKEN_RECORD_PREFIX

ADMINISTRATOR: Final = "administrator"
"""The name of the token in the gateway's token file. The cluster stores no `TokenRecord` for this
name.
"""
NAME: Final = re.compile(rf"[A-Za-z0-9*][A-Za-z0-9._:*@-]{{0,{NAME_BYTES_MAXIMUM - 1}}}")
"""The pattern of a valid token name. It also matches the usual common names of certificates, such
as `system:node:a` or `*.example.com`.
"""
_SECRET_BYTES: Final = 32
_TOKEN: Final = re.compile(rf"raftudp_({NAME.pattern})_[0-9a-f]{{{2 * _SECRET_BYTES}}}")


@dataclass(frozen=True, slots=True)
class TokenRecord:
    """The stored record of a named access token: its rights, and the hashes of its secrets."""

    name: str
    rights: Rights
    hashes: tuple[TokenHash, ...]
    """The hashes of the name's tokens: one, or two during a rotation. The newer one is last."""


def new_token(name: str) -> str:
    """A random token. It contains its name, so that a gateway needs only one record to check it."""
    return f"raftudp_{name}_{secrets.token_hex(_SECRET_BYTES)}"


def name_in(token: str) -> str | None:
    """The name that a token claims to have; None if `new_token` can't have made it."""
    match = _TOKEN.fullmatch(token)
    return None if match is None else match[1]


def hash_of(secret: str) -> bytes:
    """The SHA-256 of a random secret. Such a secret can't be guessed, so it needs no salt and no
    slow hash.
    """
    return hashlib.sha256(secret.encode(errors="surrogatepass")).digest()


def record_key(name: str) -> bytes:
    """Where the store keeps a token's rights and hashes: `raftudp/system/tokens/NAME`."""
    return TOKEN_RECORD_PREFIX + name.encode()


def encode_record(record: TokenRecord) -> bytes:
    """Encode a record as the JSON value that is stored under its `record_key`."""
    return StoredTokens(**record.rights.fields(), hashes=record.hashes).encode()


def decode_record(name: str, value: bytes) -> TokenRecord | None:
    """Decode a record; None if the value is damaged or has a later format. Such a record allows
    nothing.
    """
    stored = decode_tokens(value)
    if stored is None:
        return None

    read_prefixes = tuple(map(str.encode, stored.read))
    write_prefixes = tuple(map(str.encode, stored.write))
    others = frozenset(right for right in GRANTABLE if right in stored.rights)
    rights = Rights(KeySet(read_prefixes), KeySet(write_prefixes), others)
    return TokenRecord(name, rights, stored.hashes)
