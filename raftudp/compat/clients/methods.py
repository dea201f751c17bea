"""Released methods of the Python clients that are not for applications.

They are added to the classes at run time, so editors don't offer them. Programs, subclasses and
mocks still find them.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Final

from raftudp.client import calls
from raftudp.client.calls import run
from raftudp.client.coroutines import run_blocking
from raftudp.client.requests import ConditionalChange
from raftudp.client.results import Administered, Executed, Fetched, Found, Replied, Swapped
from raftudp.consensus.vocabulary import Cluster, Membership
from raftudp.errors import ClientError
from raftudp.limits import (
    KIB,
    LONG_PAGE_BYTES,
    REVISION_MINIMUM_MAXIMUM,
    SESSION_OUTSTANDING_MAXIMUM,
    TOKEN_MINIMUM_MAXIMUM,
    TTL_MS_MINIMUM,
)
from raftudp.store.commands import RESTORED, PutWithTtl, RestoreMachine
from raftudp.store.keys.commands import AdvanceRevision, FinishRestore, GrantLease, KeepLease
from raftudp.store.keys.items import Item

if TYPE_CHECKING:  # loaded on first use: raftudp/client/README.md#start-up-time
    from raftudp.client.client_base import ClientBase
    from raftudp.client.steps import Steps
    from raftudp.client.udp_client import Client
    from raftudp.store.slices import MachineSlice

RESTORED_BYTES_AT_A_TIME: Final = 512 * KIB


def begin_anew(self: ClientBase) -> None:
    """Continue with the next cluster that answers."""
    self._begin_anew()


def _steps(client: Client) -> Steps:
    from raftudp.client.steps import Steps

    return Steps(client)


def create_cluster(
    self: Client, server: str, cluster: Cluster, membership: Membership, *, timeout: float
) -> Administered:
    """See `Steps`."""
    return _steps(self).create_cluster(server, cluster, membership, timeout=timeout)


def recover_epoch(self: Client, server: str, cluster: Cluster, *, timeout: float) -> Administered:
    """See `Steps`."""
    return _steps(self).recover_epoch(server, cluster, timeout=timeout)


def open_cluster(self: Client, cluster: Cluster, *, timeout: float) -> Administered:
    """See `Steps`."""
    return _steps(self).open_cluster(cluster, timeout=timeout)


def skip_command(self: Client, index: int, *, timeout: float, force: bool = False) -> Administered:
    """See `Steps`."""
    return _steps(self).skip_command(index, timeout=timeout, force=force)


def fetch_backup(
    self: Client, token: bytes, number: int, server: str | None, *, timeout: float
) -> Fetched:
    """See `Steps`."""
    return _steps(self).fetch_backup(token, number, server, timeout=timeout)


def report_backup(self: Client, token: bytes, server: str | None, *, timeout: float) -> None:
    """See `Steps`."""
    _steps(self).report_backup(token, server, timeout=timeout)


def ask_for_block(
    self: Client, token: bytes, number: int, server: str, *, timeout: float
) -> Callable[[], Fetched] | None:
    """See `Steps`."""
    return _steps(self).ask_for_block(token, number, server, timeout=timeout)


def change_all(
    self: Client, changes: Iterable[ConditionalChange], *, timeout: float
) -> Iterator[tuple[ConditionalChange, Found | None]]:
    """See `many_keys`."""
    from raftudp.client import many_keys

    return many_keys.change_all(self, changes, timeout=timeout)


def restore_machine(self: Client, saved: MachineSlice, expected: bytes, *, timeout: float) -> bool:
    """Replace the state of the user's own state machine by a saved one. Returns False if its
    state lacks the SHA-256 `expected`; with an empty one, if commands have changed the state.
    `timeout` is for each piece. Raises NotDone if the state can't be loaded.
    """
    from hashlib import sha256  # it would slow down the start of all clients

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


def raise_token(self: Client, latest: int, *, timeout: float) -> None:
    """Give out only fencing tokens above this one from now on."""
    from raftudp.client.locks.lock_progress import key_of

    key = key_of(f"restore {os.urandom(8).hex()}")  # a lock that nobody else can want
    minimum = min(latest + 1, TOKEN_MINIMUM_MAXIMUM)
    run_blocking(
        run, self, PutWithTtl(key, b"restore", TTL_MS_MINIMUM, 0, minimum), Swapped, timeout
    )


def advance_revision(self: Client, minimum: int, *, timeout: float) -> int:
    """Continue at this revision or above. Returns the new one."""
    advance = AdvanceRevision(min(minimum, REVISION_MINIMUM_MAXIMUM))
    return run_blocking(run, self, advance, Executed, timeout).receipt.revision


def finish_restore(self: Client, revision: int, checksum: int, *, timeout: float) -> None:
    """All keys of etcd's snapshot with this revision and checksum are written."""
    run_blocking(run, self, FinishRestore(revision, checksum), Executed, timeout)


def grant_leases(self: Client, ttls_ms: Mapping[int, int], *, timeout: float) -> None:
    """Create leases with these IDs. Those that exist are renewed."""
    grants = (GrantLease(*lease) for lease in ttls_ms.items())
    while some := [*islice(grants, SESSION_OUTSTANDING_MAXIMUM)]:
        existing = _try_all(self, some, timeout)
        expired = _try_all(self, [KeepLease(grant.lease) for grant in existing], timeout)
        _try_all(self, [GrantLease(one.lease, ttls_ms[one.lease]) for one in expired], timeout)


def _try_all(
    self: Client, commands: Sequence[GrantLease | KeepLease], timeout_s: float
) -> list[GrantLease | KeepLease]:
    """Execute commands at the same time. Returns those that have changed nothing."""
    begun, failed = [(one, timeout_s, self._begin(one, timeout_s)) for one in commands], []
    for each in begun:
        if isinstance(value := self._thread.wait(*each), ClientError):
            raise value
        if calls.value_or_raise(value, Executed).receipt.failure:
            failed.append(each[0])
    return failed


def list_page(self: Client, after: bytes | None, limit: int, *, timeout: float) -> Sequence[Item]:
    """Up to `limit` keys after `after`, in order, with about 16 MiB at most. The read is
    linearizable.
    """
    page = self.read_page(b"", after, limit=limit, size_bytes=LONG_PAGE_BYTES, timeout=timeout)
    return page.items


def create_all(
    self: Client, items: Iterable[Item], *, timeout: float
) -> Iterator[tuple[Item, Item | None]]:
    """Create many keys. Yields each with None, or with the value that it already had, in any
    order. Otherwise like `change_all`.
    """
    changes = (ConditionalChange(item.key, None, item.value) for item in items)
    for change, instead in change_all(self, changes, timeout=timeout):
        assert change.after is not None
        yield Item(change.key, change.after, 0), instead and instead.item


_OF_BOTH: Final = {"begin_anew": begin_anew, "keys": property(lambda self: self._keys)}
RELEASED: Final = {
    **_OF_BOTH,
    "found_cluster": create_cluster,
    "create_cluster": create_cluster,
    "recover_epoch": recover_epoch,
    "open_cluster": open_cluster,
    "skip_command": skip_command,
    "fetch_backup": fetch_backup,
    "report_backup": report_backup,
    "ask_for_block": ask_for_block,
    "change_all": change_all,
    "restore_machine": restore_machine,
    "raise_token": raise_token,
    "advance_revision": advance_revision,
    "finish_restore": finish_restore,
    "grant_leases": grant_leases,
    "list_page": list_page,
    "create_all": create_all,
}


def add_released_methods(kind: type) -> None:
    """Give `Client` or `AsyncClient` its methods."""
    for name, method in (RELEASED if kind.__name__ == "Client" else _OF_BOTH).items():
        setattr(kind, name, method)
