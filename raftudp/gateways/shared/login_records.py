"""Synchronises a gateway's copies of login records with the records in the cluster.

Users and the administrator must be able to authenticate while the cluster has no quorum. So if the
cluster does not answer in time, a request uses the local copy instead of failing.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final

from raftudp.client.async_client import AsyncClient
from raftudp.core.store.login_record import LoginRecord, decode_logins, encode_logins
from raftudp.errors import ClientError, StoreFull
from raftudp.limits import LOGIN_RECORD_PREFIX

type StartTask = Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
PATIENCE_S: Final = 1.0
"""How long a request waits for a login record to be synchronised with the cluster."""
OUTAGE_S: Final = 5.0
"""Time after a failed synchronisation of a login record during which requests use the local copy
without waiting for the cluster.
"""
IDLE_S: Final = 60.0
"""How long an empty local copy of a login record is kept without being synchronised."""


@dataclass(slots=True)
class _Copy:
    record: LoginRecord = field(default_factory=LoginRecord)
    exchange: asyncio.Task[None] | None = None
    began_s: float = -inf
    """When the latest synchronisation of this record with the cluster began."""
    read_s: float = -inf
    """When the latest successful synchronisation of this record with the cluster began."""
    failed_s: float = -inf


class LoginRecords:
    """A gateway's copies of the login records, by name. Callers pass only the names of real users
    and tokens.
    """

    def __init__(self, client: AsyncClient, start_task: StartTask) -> None:
        self._client = client
        self._start_task = start_task
        self._clock = asyncio.get_running_loop().time
        self._copies: defaultdict[str, _Copy] = defaultdict(_Copy)
        self._unsaved: set[str] = set()

    def __getitem__(self, name: str) -> LoginRecord:
        return self._copies[name].record

    def add(self, name: str, news: LoginRecord) -> None:
        """Merge `news` into the local copy of a login record. The next `exchange` stores the result
        in the cluster.
        """
        copy = self._copies[name]
        if (merged := copy.record.merged(news)) != copy.record:
            copy.record = merged
            self._unsaved.add(name)

    def refresh_later(self, name: str, age_s: float) -> None:
        """Synchronise a login record with the cluster in the background, unless a synchronisation
        is running or began less than `age_s` ago.
        """
        copy = self._copies[name]
        now_s = self._clock()
        if copy.exchange is None and now_s - copy.began_s >= age_s:
            copy.exchange = self._start_task(self._run(name, copy))
            copy.began_s = now_s

    async def refresh(self, name: str, age_s: float = 0.0) -> None:
        """Wait for a login record to be synchronised with the cluster, unless a successful
        synchronisation began less than `age_s` ago.
        """
        copy = self._copies[name]
        since_s = self._clock() - age_s
        attempts = 1 if copy.exchange is None else 2  # a running one may be too old
        for _ in range(attempts):
            if copy.read_s > since_s:
                return

            self.refresh_later(name, 0.0)
            left_s = copy.began_s + PATIENCE_S - self._clock()
            if copy.exchange and left_s > 0 and self._clock() - copy.failed_s > OUTAGE_S:
                await asyncio.wait([copy.exchange], timeout=left_s)

    async def _run(self, name: str, copy: _Copy) -> None:
        try:
            if copy.read_s == -inf:  # this needs no quorum
                with suppress(ClientError):
                    item = await self._client.get(_key_of(name), stale=True, timeout=PATIENCE_S / 2)
                    value = None if item is None else item.value
                    self._learn(name, value)

            with suppress(StoreFull):
                await self.exchange(name)
            copy.read_s = copy.began_s
            copy.failed_s = -inf
        except ClientError:
            copy.failed_s = self._clock()
        finally:
            copy.exchange = None

    def _learn(self, name: str, value: bytes | None) -> LoginRecord:
        """Merge `value`, the cluster's encoded login record of `name`, into the local copy. Returns
        the cluster's record, decoded.
        """
        stored = decode_logins(value)
        self._copies[name].record = self[name].merged(stored)
        return stored

    async def exchange(self, name: str) -> None:
        """Synchronise a login record: merge the cluster's record into the local copy, and write
        back what the cluster lacks. Raises ClientError.
        """

        def merge(value: bytes | None) -> bytes | None:
            stored = self._learn(name, value)
            merged = self[name]
            return value if stored == merged else encode_logins(merged)

        # `keep_lease=False` makes it a compare-and-set, which may use the reserve of a full store.
        item = await self._client.update(_key_of(name), merge, keep_lease=False)
        if item is None or decode_logins(item.value) == self[name]:
            self._unsaved.discard(name)

    async def read_all(self) -> list[str]:
        """Merge all login records of the cluster into the local copies, and return their names.
        Raises ClientError.
        """
        names = []
        for item in await self._client.list(LOGIN_RECORD_PREFIX):
            name = item.key.removeprefix(LOGIN_RECORD_PREFIX).decode(errors="replace")
            self._learn(name, item.value)
            names.append(name)
        return names

    def drop_idle(self) -> None:
        """Drop the empty copies of login records that were not synchronised for `IDLE_S`. Copies
        with contents are kept for `save_again`.
        """
        since_s = self._clock() - IDLE_S
        empty = LoginRecord()
        for name, copy in list(self._copies.items()):
            if copy.exchange is None and copy.began_s < since_s and copy.record == empty:
                del self._copies[name]

    def save_again(self) -> None:
        """Make the next `save` synchronise all login records, because the cluster may have lost
        some.
        """
        self._unsaved.update(self._copies)

    async def save(self) -> None:
        """Store the locally changed login records in the cluster. Raises ClientError."""
        for name in list(self._unsaved):
            await self.exchange(name)


def _key_of(name: str) -> bytes:
    return LOGIN_RECORD_PREFIX + name.encode()
