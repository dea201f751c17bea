"""Released methods of `Client` that are not for applications. The reference leaves them out."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from hashlib import sha256
from itertools import islice
from typing import Final

from raftudp.client import calls, many_keys
from raftudp.client.blocking_base import BlockingBase
from raftudp.client.calls import run
from raftudp.client.coroutines import run_blocking
from raftudp.client.locks.lock_progress import key_of
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Administered, Executed, Fetched, Found, Replied, Swapped
from raftudp.client.steps import AdminSteps
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.core.store.commands import RESTORED, PutWithTtl, RestoreMachine
from raftudp.core.store.keys.commands import AdvanceRevision, FinishRestore, GrantLease, KeepLease
from raftudp.core.store.keys.items import Item
from raftudp.core.store.slices import MachineSlice
from raftudp.errors import ClientError
from raftudp.limits import (
    KIB,
    LONG_PAGE_BYTES,
    REVISION_MINIMUM_MAXIMUM,
    SESSION_OUTSTANDING_MAXIMUM,
    TOKEN_MINIMUM_MAXIMUM,
    TTL_MS_MINIMUM,
)

RESTORED_BYTES_AT_A_TIME: Final = 512 * KIB


class LowLevelMethods(BlockingBase):
    """The low-level methods, which only `Client` has."""

    def create_cluster(
        self, server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        """Tell an empty server to join a new cluster. Use `raftudp init` instead."""
        return _steps(self).create_cluster(server, cluster, membership, timeout=timeout)

    found_cluster = create_cluster

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell one server to continue alone in a new epoch. Use `raftudp recover` instead."""
        return _steps(self).recover_epoch(server, cluster, timeout=timeout)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell the leader to accept clients. `raftudp init` and `raftudp recover` do this."""
        return _steps(self).open_cluster(cluster, timeout=timeout)

    def skip_command(self, index: int, *, timeout: float, force: bool = False) -> Administered:
        """Tell the leader to skip a command. Use `raftudp skip` instead."""
        return _steps(self).skip_command(index, timeout=timeout, force=force)

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """Return a block of a backup. Use `raftudp backup` instead."""
        return _steps(self).fetch_backup(token, number, server, timeout=timeout)

    def report_backup(self, token: bytes, server: str | None, *, timeout: float) -> None:
        """Tell the server that its backup is saved. `raftudp backup` does this."""
        _steps(self).report_backup(token, server, timeout=timeout)

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched] | None:
        """Request a block of a backup as `fetch_backup` does, and return a function that waits for
        it.

        Returns None, and sends nothing, unless the server is known to support reading ahead, by
        keeping earlier blocks when a later one is requested.
        """
        return _steps(self).ask_for_block(token, number, server, timeout=timeout)

    def change_all(
        self, changes: Iterable[ConditionalChange], *, timeout: float
    ) -> Iterator[tuple[ConditionalChange, Found | None]]:
        """Make many changes. Yields each, in any order, with None if it is done, or with the
        current item if another client has changed the key. `timeout` is for each request.
        """
        return many_keys.change_all(self, changes, timeout=timeout)

    def restore_machine(self, saved: MachineSlice, expected: bytes, *, timeout: float) -> bool:
        """Replace the state of the user's own state machine by `saved`.

        Returns False if the SHA-256 of the current state is not `expected`, or if `expected` is
        empty and commands have changed the state. The state is sent in pieces, and `timeout`
        applies to each piece. Raises NotDone if the state can't be loaded.
        """
        name, version, data = saved
        data += sha256(data).digest()
        count = -(-len(data) // RESTORED_BYTES_AT_A_TIME)
        answer = b""
        for number in range(count):
            start = number * RESTORED_BYTES_AT_A_TIME
            piece = data[start : start + RESTORED_BYTES_AT_A_TIME]
            last = (version, expected) if number == count - 1 else (0, b"")
            operation = RestoreMachine(name, number, *last, piece)
            answer = calls.reply(run_blocking(run, self, operation, Replied, timeout))
        return answer == RESTORED

    def raise_token(self, latest: int, *, timeout: float) -> None:
        """Make the cluster issue only fencing tokens above `latest` from now on. The new lower
        bound is at most `TOKEN_MINIMUM_MAXIMUM`.
        """
        key = key_of(f"restore {os.urandom(8).hex()}")  # a lock that nobody else can want
        minimum = min(latest + 1, TOKEN_MINIMUM_MAXIMUM)
        run_blocking(
            run,
            self,
            PutWithTtl(key, b"restore", TTL_MS_MINIMUM, 0, minimum),
            Swapped,
            timeout,
        )

    def advance_revision(self, minimum: int, *, timeout: float) -> int:
        """Raise the store's revision to at least `minimum`, which is capped at
        `REVISION_MINIMUM_MAXIMUM`. Returns the new revision.
        """
        advance = AdvanceRevision(min(minimum, REVISION_MINIMUM_MAXIMUM))
        return run_blocking(run, self, advance, Executed, timeout).receipt.revision

    def finish_restore(self, revision: int, checksum: int, *, timeout: float) -> None:
        """Tell the cluster that all keys of etcd's snapshot with this revision and checksum are
        written.
        """
        run_blocking(run, self, FinishRestore(revision, checksum), Executed, timeout)

    def grant_leases(self, ttls_ms: Mapping[int, int], *, timeout: float) -> None:
        """Create leases with these IDs. Those that exist are renewed."""
        grants = (GrantLease(*lease) for lease in ttls_ms.items())
        while some := list(islice(grants, SESSION_OUTSTANDING_MAXIMUM)):
            existing = _try_all(self, some, timeout)
            expired = _try_all(self, [KeepLease(grant.lease) for grant in existing], timeout)
            _try_all(self, [GrantLease(one.lease, ttls_ms[one.lease]) for one in expired], timeout)

    def list_page(self, after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
        """Up to `limit` keys after `after`, in order, with about 16 MiB at most. The read is
        linearizable.
        """
        page = self.read_page(b"", after, limit=limit, size_bytes=LONG_PAGE_BYTES, timeout=timeout)
        return page.items

    def create_all(
        self, items: Iterable[Item], *, timeout: float
    ) -> Iterator[tuple[Item, Item | None]]:
        """Create many keys. Yields a pair for each item, in any order: the item, and None if it was
        created or else the existing item. Otherwise like `change_all`.
        """
        changes = (ConditionalChange(item.key, None, item.value) for item in items)
        for change, instead in self.change_all(changes, timeout=timeout):
            assert change.after is not None
            yield Item(change.key, change.after, 0), instead and instead.item


def _steps(client: BlockingBase) -> AdminSteps:
    return AdminSteps(client)


def _try_all(
    client: BlockingBase, commands: Sequence[GrantLease | KeepLease], timeout_s: float
) -> list[GrantLease | KeepLease]:
    """Execute lease commands concurrently, and return those for which the store reports a
    failure.
    """
    begun = [(one, timeout_s, client._begin(one, timeout_s)) for one in commands]
    failed = []
    for each in begun:
        if isinstance(value := client._thread.wait(*each), ClientError):
            raise value
        if calls.value_or_raise(value, Executed).receipt.failure:
            failed.append(each[0])
    return failed
