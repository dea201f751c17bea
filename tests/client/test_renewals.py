"""Renewals of many callers share requests."""

import asyncio
from typing import Any

import pytest

from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.renewals import REQUESTS_MAXIMUM, Renewals
from raftudp.client.results import Executed
from raftudp.core.store.keys.commands import Failure, KeepLease, Receipt
from raftudp.core.store.keys.leases import lease_id
from raftudp.errors import NoAnswer
from raftudp.formats.wire import client_messages as w
from tests.ready_tasks import settle

ABSENT = 404
EXPIRING = 405


class Leader:
    """In place of a client. It answers while `is_answering` is set."""

    def __init__(self) -> None:
        self.error: NoAnswer | None = None
        self.is_answering = asyncio.Event()
        self.is_answering.set()
        self.requests: list[list[int]] = []
        self.logged: list[int] = []
        self.renewals = Renewals(Keyspace(self._result_of, 10.0, lambda: None))

    async def _result_of(self, operation: Any, _timeout_s: float) -> Any:
        if isinstance(operation, KeepLease):
            self.logged.append(operation.lease)
            failure = Failure.LEASE_NOT_FOUND if operation.lease == ABSENT else Failure.NONE
            receipt = Receipt(failure, 1, 1, numbers=(10_000,))
            return Executed(receipt, (), 1, "")
        names = operation.message.names
        leases = [lease_id(names[at : at + 8]) for at in range(0, len(names), 8)]
        self.requests.append(leases)
        await self.is_answering.wait()
        ttls_ms = tuple({ABSENT: 0, EXPIRING: None}.get(lease, 10_000) for lease in leases)
        return self.error or w.RenewalAnswer(0, 1, ttls_ms)

    async def renew(self, *leases: int) -> dict[int, int]:
        return {lease: info.ttl for lease, info in (await self.renewals.renew(leases)).items()}


async def test_renewals_that_arrive_together_share_requests() -> None:
    """Each lease is sent once. A renewal never joins a request that was sent before it."""
    leader = Leader()
    most = w.RENEWALS_MAXIMUM
    leader.is_answering.clear()
    first = asyncio.gather(leader.renew(1, 1, 2), leader.renew(*range(2, most + 2)))
    await settle()
    later = asyncio.create_task(leader.renew(most + 1))
    await settle()
    leader.is_answering.set()
    assert (await first)[0] == {1: 10, 2: 10} and await later == {most + 1: 10}
    assert leader.requests == [list(range(1, most + 1)), [most + 1], [most + 1]]
    assert not leader.logged


async def test_an_undecided_lease_does_not_hold_up_the_others() -> None:
    """Only the call for a single lease waits for the log."""
    leader = Leader()
    assert await leader.renew(1, ABSENT, EXPIRING) == {1: 10, ABSENT: 0}
    assert not leader.logged
    assert (await leader.renewals._space.keep_alive(EXPIRING)).ttl == 10
    assert leader.logged == [EXPIRING]


async def test_renewals_of_callers_that_have_gone_are_not_sent() -> None:
    """Those that another caller waits for are. All callers of a request get its error."""
    leader = Leader()
    count = (REQUESTS_MAXIMUM + 5) * w.RENEWALS_MAXIMUM
    leader.is_answering.clear()
    gone = asyncio.create_task(leader.renew(*range(1, count + 1)))
    staying = asyncio.create_task(leader.renew(count))
    await settle()
    assert len(leader.requests) == REQUESTS_MAXIMUM
    gone.cancel()
    await settle()
    leader.error = NoAnswer("no answer", "silent")
    leader.is_answering.set()
    with pytest.raises(NoAnswer):
        await staying
    assert len(leader.requests) == REQUESTS_MAXIMUM + 1


async def test_a_failure_after_a_cancel_is_not_logged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Python logs the error of a shielded task, although another caller reads it."""
    leader = Leader()
    logged = []

    async def fail(*_: object) -> None:
        await leader.is_answering.wait()
        raise NoAnswer("no answer", "silent")

    monkeypatch.setattr(Keyspace, "renew", fail)
    asyncio.get_running_loop().set_exception_handler(lambda _, line: logged.append(line))
    leader.is_answering.clear()
    first, second = (asyncio.create_task(leader.renew(1)) for _ in range(2))
    await settle()
    first.cancel()
    await settle()
    leader.is_answering.set()
    with pytest.raises(NoAnswer):
        await second
    assert not logged
