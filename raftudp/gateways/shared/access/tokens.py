"""Generates access tokens, and encodes the records in which the cluster stores their hashes and
rights.
"""

from __future__ import annotations

import hashlib
import json
import re
import secrets
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, NamedTuple

from raftudp.gateways.shared.access.rights import GRANTABLE, KeySet, Rights
from raftudp.limits import NAME_BYTES_MAXIMUM, TOKEN_RECORD_PREFIX

ADMINISTRATOR: Final = "administrator"
"""The name of the token in the gateway's token file. The cluster stores no `TokenRecord` for this
name.
"""
FORMAT: Final = 1
NAME: Final = re.compile(rf"[A-Za-z0-9*][A-Za-z0-9._:*@-]{{0,{NAME_BYTES_MAXIMUM - 1}}}")
"""The pattern of a valid token name. It also matches the usual common names of certificates, such
as `system:node:a` or `*.example.com`.
"""
_SECRET_BYTES: Final = 32
_TOKEN: Final = re.compile(rf"raftudp_({NAME.pattern})_[0-9a-f]{{{2 * _SECRET_BYTES}}}")


class TokenHash(NamedTuple):
    """The hash and the expiry time of a token, which are stored in place of its text."""

    sha256: bytes
    expires_s: int | None = None
    """When the token expires, in seconds since 1970. None means never."""
    lifetime_s: int | None = None
    """For how long the token was made, which a rotation passes on. None if it never expires, or if
    its record does not say.
    """

    def has_expired(self, now_s: float) -> bool:
        """Whether the token has expired at `now_s`, in seconds since 1970."""
        return self.expires_s is not None and now_s >= self.expires_s

    @property
    def expires(self) -> str | None:
        """The expiry time in ISO 8601 format, in UTC. None if the token never expires."""
        if self.expires_s is None:
            return None
        return f"{datetime.fromtimestamp(self.expires_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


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
    tokens = [
        {"sha256": one.sha256.hex(), "expires_s": one.expires_s, "lifetime_s": one.lifetime_s}
        for one in record.hashes
    ]
    return json.dumps({"format": FORMAT, **record.rights.fields(), "tokens": tokens}).encode()


def decode_record(name: str, value: bytes) -> TokenRecord | None:
    """Decode a record; None if the value is damaged or has a later format. Such a record allows
    nothing.
    """
    try:
        match json.loads(value):
            case {
                "format": version,
                "read": [*read],
                "write": [*write],
                "rights": [*others],
                "tokens": [*tokens],
            } if version == FORMAT:
                rights = Rights(
                    KeySet(tuple(map(str.encode, read))),
                    KeySet(tuple(map(str.encode, write))),
                    frozenset(right for right in GRANTABLE if right in others),
                )
                return TokenRecord(name, rights, tuple(map(_decode_hash, tokens)))
            case _:
                return None
    except (ValueError, TypeError, RecursionError):
        return None


def _decode_hash(fields: object) -> TokenHash:
    match fields:
        case {"sha256": str(sha256), "expires_s": int(expires_s), "lifetime_s": int(lifetime_s)}:
            return TokenHash(bytes.fromhex(sha256), expires_s, lifetime_s)
        case {"sha256": str(sha256), "expires_s": int() | None as expires_s}:
            return TokenHash(bytes.fromhex(sha256), expires_s)
        case _:
            raise ValueError("not the hash of a token")
