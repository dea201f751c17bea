"""Clients that run only in simulations with restores. Their reads are checked against the committed
log at the end of the run.
"""

from abc import abstractmethod
from collections.abc import Callable
from functools import partial
from typing import Final

from raftudp.client.requests import ClientOperation, Get, ListKeys, ReadRange
from raftudp.client.results import Found, Listing, RangeKeys, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Delete, Put, PutWithTtl
from raftudp.core.store.keys.commands import Failure, GetRange
from raftudp.errors import ClientError, RestoreInProgress
from raftudp.limits import ETCD_GATEWAY_PREFIX, TOKEN_MARK_PREFIX, TTL_MS_MINIMUM
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import KEYS, CallerEnvironment
from raftudp.simulation.clients.coroutine_caller import CoroutineCaller
from raftudp.simulation.models.keyspace_model import select
from raftudp.simulation.models.restore_model import logins_value
from raftudp.simulation.models.witness import Model
from raftudp.simulation.restores.files import LOGINS_KEY, TOKEN_KEY

_ALL: Final = (b"\0", b"\0")


class RestoreUser(CoroutineCaller):
    """The base class of clients that make one call at a time, with random pauses, until `end`."""

    _pause_us: int

    def __init__(self, name: str, environment: CallerEnvironment) -> None:
        super().__init__(name, environment)
        self._answered_by: Cluster | None = None
        self.answer_checks: list[tuple[Cluster, Callable[[Model], None]]] = []

    @abstractmethod
    async def _act(self) -> None:
        """Make one call to the cluster."""

    async def _run(self) -> None:
        while True:
            newest = self._checks.moment().cluster
            if newest is not None and self._session.cluster_id not in (None, newest.cluster_id):
                self._start_process()  # a session stays with its cluster
            await self._act()
            await self._sleep(self._random.randrange(self._pause_us))

    def _complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        self._answered_by = cluster
        super()._complete(handle, value, cluster)


class Reader(RestoreUser):
    """A client that reads one key or all keys, mostly with `stale=True`, and records a check for
    each answer.
    """

    _pause_us = 100_000
    has_read = False
    """Whether at least one read of this client has succeeded."""

    async def _act(self) -> None:
        server = self._random.choice((None, *self._servers))
        reads: tuple[ClientOperation, ...] = (
            Get(b"k%d" % self._random.randrange(KEYS), stale=True),
            ListKeys(stale=server is not None, server=server),
            ReadRange(GetRange(*_ALL), stale=server is not None, server=server),
        )
        read = self._random.choice(reads)
        result = await self._result_of(read)
        self.has_read |= not isinstance(result, ClientError)
        if (record := self._checks.epoch_record(self._answered_by)) is not None:
            check = partial(_check_read, read, result, len(record.committed))
            self.answer_checks.append((record.cluster, check))


def _check_read(
    read: ClientOperation, result: Value | ClientError, committed: int, model: Model
) -> None:
    """Check that a read returned the keys as they were at its revision, and that no restore
    required the store to refuse the read.
    """
    match result:
        case RestoreInProgress() if not model.restores.was_ever_closed(committed):
            raise Violation("restore refusal", f"{read} was refused by a store that has data")
        case Found(item, revision):
            found = [] if item is None else [(item.key, item.value, item.revision)]
        case Listing(items, revision):
            found = [(one.key, one.value, one.revision) for one in items]
        case RangeKeys(Failure.NONE, revision):
            found = [(one.key, one.value, one.mod_revision) for one in result.items]
        case _:
            return

    moment = model.keyspace.at_revision(revision)
    model.restores.check_open(moment.since, committed, read)

    key_range = (read.key, b"") if isinstance(read, Get) else _ALL
    selected = select(moment.keys, *key_range)
    wanted = [(one.key, one.value, one.mod_revision) for one in selected]
    visible = [one for one in found if not one[0].startswith(b"raftudp/")]
    if visible != wanted:
        raise Violation("one moment", f"{read} gave {found} at {revision}, and not {wanted}")


class AccessGateway(RestoreUser):
    """A client that writes the internal keys of gateways: tokens, logins and registrations. Raises
    Violation if a restore refuses any such write other than a new token.
    """

    _pause_us = 400_000

    async def _act(self) -> None:
        now_us = self._schedule.now_us
        value = b"%b-%d" % (self.name.encode(), now_us)
        new_token = Put(TOKEN_KEY, value)
        writes: tuple[ClientOperation, ...] = (
            new_token,
            Delete(TOKEN_KEY),
            Put(TOKEN_MARK_PREFIX + b"token", value),
            Put(LOGINS_KEY, logins_value([now_us])),
            PutWithTtl(ETCD_GATEWAY_PREFIX + b"server", value, TTL_MS_MINIMUM, None, None),
        )
        write = self._random.choice(writes)
        result = await self._result_of(write)
        if isinstance(result, RestoreInProgress) and write is not new_token:
            raise Violation("restore refusal", f"{write} must work during a restore")
