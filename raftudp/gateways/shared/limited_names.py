"""Remembers which names have belonged to a user or token, so that they never get the default rights
of unknown callers.

Each fact is stored as a key with an empty value, called a mark. Marks are never deleted.
"""

from collections.abc import Iterable

from raftudp.client.async_client import AsyncClient
from raftudp.gateways.shared.access.tokens import TokenRecord, hash_of
from raftudp.limits import TOKEN_MARK_PREFIX, USER_MARK_PREFIX


class LimitedNames:
    """One gateway's copy of the marks: keys with empty values that record which names have belonged
    to a user or token. Its coroutines raise ClientError.
    """

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._marks: set[bytes] = set()
        self._unsaved: set[bytes] = set()
        self.is_loaded = False

    async def load(self) -> None:
        """Read from the cluster which names have been users, but only at the start and after a
        restore.

        Reading more often would be unsafe, because a new users file reaches the gateways at
        different times. A gateway with the old file would mistake the new users for removed ones.
        """
        if not self.is_loaded:
            self._marks.update(item.key for item in await self._client.list(USER_MARK_PREFIX))
            self.is_loaded = True

    def load_again(self) -> None:
        """Make the next `load` read from the cluster, because a backup was restored."""
        self.is_loaded = False

    def add_users(self, names: Iterable[str]) -> None:
        """Record that these names, which the users file declares, have been users."""
        for name in names:
            self._add(_user_mark(name))

    def was_user(self, name: str) -> bool:
        """Whether the name was a user at this gateway, or at another before this one started."""
        return _user_mark(name) in self._marks

    def add_hidden(self, record: TokenRecord) -> None:
        """Record that the tokens of `record` were disabled because a user had the same name."""
        for token in record.hashes:
            self._add(_hidden_mark(token.sha256))

    def was_hidden(self, sha256: bytes) -> bool:
        """Whether this token was ever disabled because a user had the same name."""
        return _hidden_mark(sha256) in self._marks

    def add_token(self, name: str) -> None:
        """Record that a token has had this name. A stored token lacks the mark if version 0.6.0
        added it, or if the write of the mark failed.
        """
        self._add(TOKEN_MARK_PREFIX + name.encode())

    def was_token(self, name: str) -> bool:
        """Whether this gateway has learned that a token has had this name, as by `had_token`."""
        return TOKEN_MARK_PREFIX + name.encode(errors="surrogatepass") in self._marks

    async def had_token(self, name: str) -> bool:
        """Whether a token with this name has ever existed.

        Call this only after finding that the token has no record. That order is safe, because the
        key that remembers the name is written before the record is deleted.
        """
        mark = TOKEN_MARK_PREFIX + name.encode()
        if mark not in self._marks and await self._client.get(mark) is not None:
            self._marks.add(mark)
        return mark in self._marks

    def _add(self, mark: bytes) -> None:
        if mark not in self._marks:
            self._marks.add(mark)
            self._unsaved.add(mark)

    def save_again(self) -> None:
        """Make the next `save` write all of this object's keys again, because the cluster may have
        lost some.
        """
        self._unsaved |= self._marks

    async def save(self) -> None:
        """Write the unsaved marks to the cluster. Marks are the keys that record which users and
        tokens have ever existed.
        """
        for mark in list(self._unsaved):
            await self._client.update(mark, lambda value: value or b"")
            self._unsaved.discard(mark)


def _user_mark(name: str) -> bytes:
    return USER_MARK_PREFIX + b"name/" + name.encode(errors="surrogatepass")


def _hidden_mark(sha256: bytes) -> bytes:
    short_hash = hash_of(sha256.hex())[:8]
    return USER_MARK_PREFIX + b"hid/" + short_hash.hex().encode()
