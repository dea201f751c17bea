"""The JSON value in which the cluster stores the rights and hashes of a named access token.

Gateways read it to check tokens, and the leader reads it for the audit log.
"""

import json
from datetime import UTC, datetime
from typing import Final, NamedTuple

FORMAT: Final = 1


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


class StoredTokens(NamedTuple):
    """The fields of a token's record."""

    read: list[str]
    write: list[str]
    rights: list[str]
    """The rights that are not about keys."""
    hashes: tuple[TokenHash, ...]
    """The hashes of the name's tokens: one, or two during a rotation. The newer one is last."""

    def encode(self) -> bytes:
        tokens = [
            {"sha256": one.sha256.hex(), "expires_s": one.expires_s, "lifetime_s": one.lifetime_s}
            for one in self.hashes
        ]
        rights = {"read": self.read, "write": self.write, "rights": self.rights}
        return json.dumps({"format": FORMAT, **rights, "tokens": tokens}).encode()


def decode_tokens(value: bytes) -> StoredTokens | None:
    """Decode a record; None if the value is damaged or has a later format."""
    try:
        match json.loads(value):
            case {
                "format": version,
                "read": [*read],
                "write": [*write],
                "rights": [*others],
                "tokens": [*tokens],
            } if version == FORMAT:
                "".join([*read, *write, *others]).encode()  # raises unless all are valid texts
                hashes = tuple(map(_decode_hash, tokens))
                return StoredTokens(read, write, others, hashes)
            case _:
                return None
    except ValueError, TypeError, RecursionError:
        return None


def _decode_hash(fields: object) -> TokenHash:
    match fields:
        case {"sha256": str(sha256), "expires_s": int(expires_s), "lifetime_s": int(lifetime_s)}:
            return TokenHash(bytes.fromhex(sha256), expires_s, lifetime_s)
        case {"sha256": str(sha256), "expires_s": int() | None as expires_s}:
            return TokenHash(bytes.fromhex(sha256), expires_s)
        case _:
            raise ValueError("not the hash of a token")
