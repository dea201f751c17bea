"""Finds out whose token a request has, and whether the token is still valid."""

from __future__ import annotations

import asyncio
import hmac
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.client.async_client import AsyncClient
from raftudp.common.clock import boot_us
from raftudp.errors import ClientError
from raftudp.serving.access.rights import ALL_RIGHTS, Rights
from raftudp.serving.access.token_file import read_token_file
from raftudp.serving.access.tokens import (
    ADMINISTRATOR,
    NAME,
    TokenHash,
    TokenRecord,
    decode_record,
    hash_of,
    name_in,
    record_key,
)
from raftudp.serving.responses import HttpError

RECORD_AGE_US_MAXIMUM: Final = 500_000
"""A check uses a record that was asked for at most this long before the check began."""
CHECK_AGE_US_MAXIMUM: Final = 50_000
"""A request does not repeat a check that ended so recently. In a slow cluster it needs a read."""
CHECK_INTERVAL_S: Final = 0.4
"""How often a waiting request checks its token. With both ages, this is under 1 s."""
READS_MAXIMUM: Final = 65_536
"""So many reads of records are remembered."""
_INVALID: Final = (
    "the token is not valid: it is incomplete, was removed, or belongs to another cluster. Ask the"
    " administrator for a new one"
)


class Names(NamedTuple):
    """What gives rights to a caller that sends no token."""

    common_name: str
    """Of its verified certificate, or ''."""
    default: str | None
    """Whose rights it gets if nobody has that name. None: it is refused."""


class ValidToken(NamedTuple):
    """Who a caller is, and what it may do."""

    name: str
    rights: Rights
    sha256: bytes
    names: Names | None = None
    """How it was found, if the caller has sent no token."""


class _Read(NamedTuple):
    """The result of a linearizable read of a record."""

    record: TokenRecord | None
    asked_us: int
    exists: bool
    """Also true for a record that can't be decoded."""


class Authenticator:
    """Knows the administrator's token, and reads the records of other tokens when they are used."""

    def __init__(self, client: AsyncClient, token_file: Path, timeout_s: float) -> None:
        """The administrator has no token before `read_token_file`."""
        self._client = client
        self._token_file = token_file
        self._timeout_s = timeout_s
        self._latest: dict[str, _Read] = {}
        """By name. Invented names take no memory: each has a record, or a verified certificate."""
        self._reading: dict[str, asyncio.Task[_Read | ClientError]] = {}
        self._administrator = TokenRecord(ADMINISTRATOR, ALL_RIGHTS, ())

    def read_token_file(self) -> None:
        """Take the present tokens of the administrator. Raises ConfigurationError."""
        hashes = tuple(TokenHash(hash_of(token)) for token in read_token_file(self._token_file))
        self._administrator = TokenRecord(ADMINISTRATOR, ALL_RIGHTS, hashes)

    @property
    def administrator(self) -> ValidToken:
        """The first token of the token file."""
        return ValidToken(ADMINISTRATOR, ALL_RIGHTS, self._administrator.hashes[0].sha256)

    async def identify(self, token: str) -> ValidToken:
        """Check the text of a token. Raises HttpError."""
        matches = _equal_to(hash_of(token))
        return _matching(self._administrator, matches) or await self.find(
            name_in(token) or ADMINISTRATOR, matches
        )

    async def identify_by_name(self, names: Names) -> ValidToken:
        """Find the rights of a caller that has sent no token. Raises HttpError."""
        name = names.common_name
        if names.default is not None and not await self._is_known(name):
            name = names.default
        if name != ADMINISTRATOR and not NAME.fullmatch(name):
            raise HttpError(401, _INVALID)
        found = await self.find(name, lambda _: True)
        return ValidToken(names.common_name or name, found.rights, b"", names)

    async def _is_known(self, common_name: str) -> bool:
        """Whether a certificate has rights of its own. An expired or damaged token counts, so that
        it does not get the default rights.
        """
        if common_name == ADMINISTRATOR:
            return True
        if not NAME.fullmatch(common_name):
            return False
        read = await self._recent(common_name, boot_us() - RECORD_AGE_US_MAXIMUM)
        if not read.exists:
            if len(self._latest) >= READS_MAXIMUM:
                self._latest.clear()
            self._latest[common_name] = read
        return read.exists

    async def confirm(self, identity: ValidToken) -> ValidToken:
        """The caller with its present rights. Raises HttpError if it has lost any."""
        if identity.names is None:
            present = await self.find(identity.name, _equal_to(identity.sha256))
        else:
            present = await self.identify_by_name(identity.names)
        if not present.rights.includes(identity.rights):
            raise HttpError(401, f"the rights of {identity.name!r} have changed: try again")
        return present

    async def find(self, name: str, matches: Callable[[bytes], bool]) -> ValidToken:
        """The valid token of this name whose hash `matches`. Raises HttpError."""
        if name == ADMINISTRATOR:
            identity = _matching(self._administrator, matches)
        else:
            began_us = boot_us()
            # The limit must not move with the clock: no slow read could ever meet it.
            read = await self._recent(name, began_us - RECORD_AGE_US_MAXIMUM)
            identity = _matching(read.record, matches)
            if identity is None and read.asked_us < began_us:  # the token may be newer
                identity = _matching((await self._recent(name, began_us)).record, matches)
        if identity is None:
            raise HttpError(401, _INVALID)
        return identity

    async def _recent(self, name: str, since_us: int) -> _Read:
        """A read that began after `since_us`. Requests share reads, so this waits for up to two."""
        read = self._latest.get(name)
        while read is None or read.asked_us < since_us:
            if name not in self._reading:
                self._reading[name] = asyncio.create_task(self._read(name))
            result = await asyncio.shield(self._reading[name])
            if isinstance(result, ClientError):
                raise HttpError(
                    503,
                    "the token can't be checked, because the cluster does not answer. Try again."
                    " Only the administrator's token works without a quorum",
                ) from result
            read = result
        return read

    async def _read(self, name: str) -> _Read | ClientError:
        asked_us = boot_us()
        try:
            item = await self._client.get(record_key(name), timeout=self._timeout_s)
        except ClientError as error:
            return error
        finally:
            del self._reading[name]
        record = None if item is None else decode_record(name, item.value)
        read = _Read(record, asked_us, item is not None)
        if item is None:
            self._latest.pop(name, None)
        else:
            self._latest[name] = read
        return read


def _equal_to(sha256: bytes) -> Callable[[bytes], bool]:
    return lambda other: hmac.compare_digest(sha256, other)


def _matching(record: TokenRecord | None, matches: Callable[[bytes], bool]) -> ValidToken | None:
    """The token of the record whose hash `matches`. Raises HttpError if it has expired."""
    if record is None:
        return None
    for token in record.hashes:
        if matches(token.sha256):
            if token.has_expired(time.time()):
                raise HttpError(
                    401,
                    f"the token {record.name!r} expired at {token.expires}. The administrator can"
                    f" make a new one: raftudp access rotate {record.name}",
                )
            return ValidToken(record.name, record.rights, token.sha256)
    return None
