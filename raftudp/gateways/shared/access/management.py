"""Adds, lists, rotates and removes tokens. The client needs the cluster key."""

import math
import shlex
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from enum import StrEnum
from typing import Final

from raftudp.client.blocking_client import Client
from raftudp.core.store.keys.visibility import USER_KEYS
from raftudp.errors import ClientError, ConfigurationError, NotDone, StoreFull
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.gateways.shared.access.rights import KeySet, Right, Rights
from raftudp.gateways.shared.access.tokens import (
    ADMINISTRATOR,
    NAME,
    TokenRecord,
    decode_record,
    encode_record,
    hash_of,
    new_token,
    record_key,
)
from raftudp.limits import (
    ALL_RIGHTS_REPORT_PREFIX,
    KEY_BYTES_MAXIMUM,
    NAME_BYTES_MAXIMUM,
    TOKEN_MARK_PREFIX,
    TOKEN_PREFIXES_MAXIMUM,
    TOKEN_RECORD_PREFIX,
)

ALL_RIGHTS_ADVICE: Final = (
    "After a loss of the cluster's data, that includes names that had limited rights. Declare the"
    " certificates in --users-file, and don't use --anonymous-token administrator: see"
    " raftudp/docs/reference/access.md#who-gets-in"
)


class Expiry(StrEnum):
    """An end of a token that is not a time. Its value is the word after `--expires`."""

    NEVER = "never"


def rights_from(read: Sequence[str], write: Sequence[str], others: Iterable[Right]) -> Rights:
    """Validate the key prefixes to read and write, and combine them with `others` into `Rights`.
    Raises ConfigurationError if a prefix is invalid, there are too many, or nothing is allowed.
    """
    if len(read) + len(write) > TOKEN_PREFIXES_MAXIMUM:
        raise ConfigurationError(
            f"a token has at most {TOKEN_PREFIXES_MAXIMUM} prefixes: use fewer and shorter ones"
        )

    read_prefixes = tuple(map(_prefix, read))
    write_prefixes = tuple(map(_prefix, write))
    rights = Rights(KeySet(read_prefixes), KeySet(write_prefixes), frozenset(others))
    if not (read or write or rights.others):
        raise ConfigurationError(
            "the token would allow nothing: add --read PREFIX, --write PREFIX or --allow RIGHT"
        )
    return rights


def _prefix(text: str) -> bytes:
    try:
        prefix = text.encode()
    except UnicodeEncodeError:
        raise ConfigurationError(f"the prefix {text!r} is not UTF-8") from None

    if len(prefix) > KEY_BYTES_MAXIMUM:
        raise ConfigurationError(f"a prefix has at most {KEY_BYTES_MAXIMUM:,} bytes")
    if "*" in text:
        beginning = text.partition("*")[0]
        if beginning:
            advice = f"Write only the beginning of the keys: {beginning!r}"
        else:
            advice = "For all keys, write the empty prefix: ''"
        raise ConfigurationError(
            f"{text!r} looks like a pattern, but a prefix is plain text. {advice}"
        )
    if not USER_KEYS.shows(prefix):
        raise ConfigurationError(
            "tokens can't use keys that begin with raftudp/. To allow a lock, write --write NAME"
        )
    return prefix


def add_token(client: Client, name: str, rights: Rights, expires_s: int | None = None) -> str:
    """Create an access token under the unused name `name`, store its record, and return the secret
    token.
    """
    token = new_token(name)
    record = TokenRecord(name, rights, (_ending_at(token, expires_s),))
    if not client.compare_and_set(_checked_key(name), None, encode_record(record)):
        raise NotDone(
            f"the token {name!r} exists already. For other rights, use another name or remove it"
            " first. For a new token with the same rights:\n"
            f"raftudp access rotate {shlex.quote(name)}"
        )
    with suppress(ClientError):  # the token must not be lost; its removal writes the mark too
        _mark(client, name)
    return token


def _ending_at(token: str, expires_s: int | None) -> TokenHash:
    if expires_s is None:
        return TokenHash(hash_of(token))

    lifetime_s = max(1, expires_s - math.ceil(time.time()))
    return TokenHash(hash_of(token), expires_s, lifetime_s)


def _mark(client: Client, name: str) -> None:
    """Record in the store that a token named `name` has existed. A client certificate with this
    name then never gets the default rights, even after the token is removed.
    """
    client.update(TOKEN_MARK_PREFIX + name.encode(), lambda value: value or b"")


def rotate_token(
    client: Client, name: str, expires_s: int | Expiry | None = None
) -> tuple[str, tuple[TokenHash, ...]]:
    """Add a token with the same rights. An earlier one stays, unless it has expired. Without
    `expires_s`, the new token gets the lifetime of the latest one.

    Returns the new token, and what is now stored of the name's tokens, with the new one last.
    """
    token = new_token(name)
    hashes: tuple[TokenHash, ...] = ()

    def add(value: bytes | None) -> bytes:
        nonlocal hashes
        record = _existing(name, value)
        valid = [one for one in record.hashes if not one.has_expired(time.time())]
        if len(valid) > 1:
            raise NotDone(
                f"{name!r} has two tokens already. If the newer one was not saved, remove it with"
                " --new. Otherwise remove the older one, but only when no program uses it:\n"
                f"raftudp access remove {shlex.quote(name)} --old"
            )

        if expires_s is None:
            added = _with_same_lifetime(token, record)
        elif expires_s is Expiry.NEVER:
            added = _ending_at(token, expires_s=None)
        else:
            added = _ending_at(token, expires_s)

        hashes = (*valid, added)
        return encode_record(replace(record, hashes=hashes))

    client.update(_checked_key(name), add)
    return token, hashes


def _with_same_lifetime(token: str, record: TokenRecord) -> TokenHash:
    match record.hashes:
        case [*_, TokenHash(expires_s=None)]:
            return TokenHash(hash_of(token))
        case [*_, TokenHash(lifetime_s=int(lifetime_s))]:
            return TokenHash(hash_of(token), math.ceil(time.time()) + lifetime_s, lifetime_s)
        case _:
            raise NotDone(
                f"no token was added: {record.name!r} has an expiry, but the version that wrote it"
                " did not record its lifetime. Give the new one a lifetime, or `never`:\n"
                f"raftudp access rotate {shlex.quote(record.name)} --expires 90d"
            )


def remove_one_token(client: Client, name: str, *, is_old: bool) -> None:
    """End a rotation by removing one of the two tokens of `name`: the older token if `is_old`,
    otherwise the newer token. A token is not removed if only that one still works.
    """

    def remove(value: bytes | None) -> bytes:
        record = _existing(name, value)
        if len(record.hashes) < 2:
            raise NotDone(
                f"nothing was removed: {name!r} has only one token, so there is no rotation to end."
                " To see its expiry:\nraftudp access list"
            )

        older = record.hashes[0]
        newer = record.hashes[-1]
        now_s = time.time()
        if is_old and newer.has_expired(now_s) and not older.has_expired(now_s):
            raise NotDone(
                f"nothing was removed: the newer token of {name!r} has expired, so only the older"
                " one works. First replace the newer one:\n"
                f"raftudp access rotate {shlex.quote(name)} --expires 90d"
            )
        if not is_old and older.has_expired(now_s) and not newer.has_expired(now_s):
            raise NotDone(
                f"nothing was removed: the older token of {name!r} has expired, so only the newer"
                " one works. To replace it, add a token with this command, and then remove the"
                f" present one with --old:\nraftudp access rotate {shlex.quote(name)}"
            )

        kept = newer if is_old else older
        return encode_record(replace(record, hashes=(kept,)))

    # With `keep_lease=False`, this is a plain compare-and-set, which a pending restore allows.
    client.update(_checked_key(name), remove, keep_lease=False)


def remove_token(client: Client, name: str) -> None:
    """Delete the token record of `name`, with both tokens during a rotation. An unknown name is an
    error.
    """
    key = _checked_key(name)
    if client.get(key) is None:
        raise _absent(name)
    try:
        _mark(client, name)
    except StoreFull:
        client.put(key, b"")  # such a record allows nothing, and needs no room
        raise StoreFull(
            f"the token {name!r} no longer works, but it stays in the list, because the store is"
            " full. Delete some keys, and run the same command again"
        ) from None
    if not client.delete(key):
        raise _absent(name)


def hosts_with_all_rights(client: Client) -> list[str]:
    """The hosts on which an etcd gateway has recently given all rights to unknown certificates."""
    keys = (item.key for item in client.list(ALL_RIGHTS_REPORT_PREFIX))
    return [key.removeprefix(ALL_RIGHTS_REPORT_PREFIX).decode(errors="replace") for key in keys]


def list_tokens(client: Client) -> dict[str, TokenRecord | None]:
    """Read all token records, by name. A record that this version can't decode is None."""
    values = {
        item.key.removeprefix(TOKEN_RECORD_PREFIX).decode(errors="replace"): item.value
        for item in client.list(TOKEN_RECORD_PREFIX)
    }
    return {name: decode_record(name, value) for name, value in values.items()}


def _checked_key(name: str) -> bytes:
    if name == ADMINISTRATOR:
        raise ConfigurationError(
            f"{name!r} is the token in the gateway's --token-file: change that file, or use"
            " another name"
        )
    if not NAME.fullmatch(name):
        raise ConfigurationError(
            f"{name!r} is not a valid name: use up to {NAME_BYTES_MAXIMUM} ASCII letters, digits,"
            " '.', '-', '_', ':', '@' and '*', and begin with a letter, a digit or '*'"
        )
    return record_key(name)


def _existing(name: str, value: bytes | None) -> TokenRecord:
    if value is None:
        raise _absent(name)
    record = decode_record(name, value)
    if record is None:
        raise NotDone(
            f"the record of {name!r} is damaged, or a later version wrote it. Use that version, or"
            " remove the token and add it again"
        )
    return record


def _absent(name: str) -> NotDone:
    return NotDone(f"there is no token {name!r}. To see all names:\nraftudp access list")
