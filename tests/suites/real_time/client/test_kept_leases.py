"""`client.lease` and the plain calls, on a replica in memory. The tests move the keeper's clock."""

import asyncio
from contextlib import AsyncExitStack
from typing import Any

import pytest

from raftudp import (
    AsyncLease,
    ClientError,
    InvalidRequest,
    LeaseExists,
    LeaseNotFound,
    OutcomeUnknown,
)
from raftudp.core.store.keys.commands import GrantLease
from raftudp.formats.wire.client_messages import RENEWALS_MAXIMUM
from tests.in_memory_async_client import failing
from tests.suites.real_time.client.lease_holder import TTL_S, Holder, with_holder


@with_holder
async def test_the_plain_calls(client: Holder) -> None:
    """Each takes the lease or its ID, and fails when the lease has ended."""
    lease = await client.grant_lease(TTL_S)
    assert (lease.ttl, lease.keys) == (TTL_S, ()) and await client.leases() == [lease.id]
    await client.put("b", "1", lease=lease)
    written = await client.put("a", "1", lease=lease.id)
    client.replicas.run(2_000_000)
    info = await client.lease_info(lease, keys=True)
    assert (info.keys, info.revision) == ((b"a", b"b"), written.revision)
    assert info.left_s < TTL_S == (await client.renew_lease(lease.id)).left_s
    assert TTL_S <= (await client.lease_info(lease)).left_s < TTL_S + 1
    assert await client.revoke_lease(lease) > written.revision
    assert await client.list() == await client.leases() == []
    for call in (client.renew_lease, client.revoke_lease, client.lease_info):
        with pytest.raises(LeaseNotFound):
            await call(lease)
    with pytest.raises(LeaseNotFound):
        await client.put("a", "1", lease=lease)


@with_holder
async def test_wrong_arguments_are_explained(client: Holder) -> None:
    """Nothing is sent."""
    wrong: Any
    for wrong in (0, -1, 1.5, 0.5, float("nan"), float("inf"), 9_000_000_001, True, "5", None):
        with pytest.raises(InvalidRequest, match="whole number of seconds"):
            client.lease(wrong)
        with pytest.raises(InvalidRequest, match="whole number of seconds"):
            await client.grant_lease(wrong)
    for wrong, text in (("1f", "int"), (2**63, "64 bits"), (True, "ID"), (client.lease(), "with")):
        for call in (client.renew_lease, client.revoke_lease, client.lease_info):
            with pytest.raises(InvalidRequest, match=text):
                await call(wrong)
        with pytest.raises(InvalidRequest, match=text):
            await client.put("a", "1", lease=wrong)
    assert await client.leases() == []


@with_holder
async def test_many_leases_share_requests(client: Holder) -> None:
    """Also if they began at different times."""
    tasks = len(asyncio.all_tasks())
    kept = []
    async with AsyncExitStack() as blocks:
        for _ in range(2 * RENEWALS_MAXIMUM):
            kept.append(await blocks.enter_async_context(client.lease(TTL_S)))
            client.now_us += 100_000
        assert len(asyncio.all_tasks()) == tasks
        for _ in range(TTL_S + 10):
            await client.pass_time(1)
        assert client.renewals == 3 * 2 and not any(lease.lost.is_set() for lease in kept)
    assert await client.leases() == []
    with pytest.raises(LeaseNotFound, match="block has ended"):
        kept[0].check()


@with_holder
async def test_a_revoked_lease_is_lost_at_the_next_renewal(client: Holder) -> None:
    """The others live on."""
    async with client.lease(TTL_S) as lease, client.lease(TTL_S) as other:
        waiting = asyncio.create_task(lease.lost.wait())
        await client.revoke_lease(lease)
        await client.pass_time(TTL_S // 3)
        assert waiting.done() and other.left_s == TTL_S
        with pytest.raises(LeaseNotFound, match="revoked"):
            lease.check()


@with_holder
async def test_failed_renewals_are_repeated_until_the_time_is_over(client: Holder) -> None:
    """Then the lease stays lost, is not renewed any more, and is still revoked."""
    async with client.lease(TTL_S) as lease:
        client.is_cut_off = True
        await client.pass_time(TTL_S - 2)
        client.is_cut_off = False
        await client.pass_time(1)
        assert lease.left_s == TTL_S
        client.is_cut_off = True
        await client.pass_time(TTL_S - 1)
        assert not lease.lost.is_set()
        await client.pass_time(1)
        renewals = client.renewals
        client.is_cut_off = False
        await client.pass_time(1)
        assert lease.lost.is_set() and client.renewals == renewals
        with pytest.raises(LeaseNotFound, match="no renewal was confirmed"):
            lease.check()
    assert await client.leases() == []


@with_holder
async def test_the_time_counts_from_the_request(client: Holder) -> None:
    """An answer after the end does not bring the lease back."""
    async with client.lease(TTL_S) as lease:
        client.answer_delay_s = 20
        await client.pass_time(TTL_S // 3)
        assert lease.left_s == TTL_S - 20
        await client.pass_time(TTL_S - 30)
        assert lease.left_s == 0


@with_holder
async def test_a_slow_grant_is_renewed_before_the_block(client: Holder) -> None:
    """Otherwise the lease would be lost when the block begins."""

    async def delay(operation: Any) -> None:
        if isinstance(operation, GrantLease):
            client.now_us += TTL_S * 1_000_000

    client.before = delay
    async with client.lease(TTL_S) as lease:
        assert lease.left_s == TTL_S


@with_holder
async def test_a_cancellation_at_any_moment_leaves_no_lease(client: Holder) -> None:
    """While it is granted, in the block, and while it is revoked."""
    entered: list[AsyncLease] = []

    async def hold() -> None:
        async with client.lease(TTL_S) as lease:
            entered.append(lease)
            await client.put("k", "1", lease=lease)

    await hold()
    for turns in range(30):
        task = asyncio.create_task(hold())
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        await client.put("other", "1")
        assert await client.leases() == [], turns
    assert not task.cancelled() and 1 < len(entered) < 30


@with_holder
async def test_closing_the_client_revokes_its_leases(client: Holder) -> None:
    """Granted leases stay."""
    granted = await client.grant_lease(TTL_S)
    async with client.lease(TTL_S) as lease, Holder(client.replicas) as other:
        await client.close()
        assert lease.lost.is_set() and await other.leases() == [granted.id]
    with pytest.raises(ClientError, match="closed"):
        await client.lease().__aenter__()


@with_holder
async def test_a_lease_can_have_a_chosen_id(client: Holder) -> None:
    """A second one with this ID is refused, and the first one stays. 0 means a random ID."""
    async with client.lease(TTL_S, lease_id=7) as lease:
        with pytest.raises(LeaseExists, match="Choose another ID"):
            await client.lease(lease_id=7).__aenter__()
        with pytest.raises(LeaseExists):
            await client.grant_lease(5, lease_id=7)
        assert await client.leases() == [lease.id] == [7]
    assert (await client.grant_lease(5, lease_id=7)).id == 7
    assert (await client.grant_lease(5, lease_id=0)).id
    wrong: Any
    for wrong in ("7", 2**63, True):
        with pytest.raises(InvalidRequest):
            client.lease(lease_id=wrong)
    async with client.lease(TTL_S, lease_id=8), Holder(client.replicas) as other:
        await client.close()
        assert 8 not in await other.leases()


@with_holder
async def test_an_unconfirmed_grant_revokes_no_lease_of_another_client(client: Holder) -> None:
    """It is cancelled at any moment, or its answer is lost. A confirmed one is revoked."""

    async def hold(lease_id: int) -> None:
        async with client.lease(TTL_S, lease_id=lease_id):
            pass

    await client.grant_lease(TTL_S, lease_id=7)
    for turns in range(20):
        tasks = [asyncio.create_task(hold(lease_id)) for lease_id in (7, 8)]
        for _ in range(turns):
            await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await client.pass_time(0)
        assert await client.leases() == [7], turns
    client.after = failing(OutcomeUnknown("lost", ""), lambda one: isinstance(one, GrantLease))
    with pytest.raises(OutcomeUnknown):
        await hold(7)
    assert await client.leases() == [7]


@with_holder
async def test_a_chosen_id_is_not_used_after_its_time(client: Holder) -> None:
    """Another client may have it by then. That holds also if the grant was so slow."""

    async def delay(_operation: Any) -> None:
        client.now_us += TTL_S * 1_000_000

    async with client.lease(TTL_S, lease_id=7):
        await client.pass_time(TTL_S)
    client.after = delay
    with pytest.raises(LeaseNotFound, match="no renewal was confirmed"):
        await client.lease(TTL_S, lease_id=8).__aenter__()
    assert await client.leases() == [7, 8]


@with_holder
async def test_an_existing_lease_can_be_kept_alive(client: Holder) -> None:
    """Neither the end of the block nor `close` revokes it."""
    granted = await client.grant_lease(TTL_S)
    async with client.keep_lease_alive(granted) as lease:
        assert (lease.id, lease.ttl, lease.left_s) == (granted.id, TTL_S, TTL_S)
        for _ in range(4):
            await client.pass_time(TTL_S // 3)
        assert lease.left_s == TTL_S
    assert lease.lost.is_set()
    async with client.keep_lease_alive(granted.id) as lease, Holder(client.replicas) as other:
        await client.close()
        assert lease.lost.is_set() and await other.leases() == [granted.id]


@with_holder
async def test_keeping_a_lease_alive_notices_its_end(client: Holder) -> None:
    """Within a minute, also if the lease is long. Or before the block."""
    granted = await client.grant_lease(100 * TTL_S)
    async with client.keep_lease_alive(granted) as lease:
        await client.revoke_lease(lease)
        await client.pass_time(60)
        assert lease.lost.is_set()
    with pytest.raises(LeaseNotFound):
        await client.keep_lease_alive(granted).__aenter__()


@with_holder
async def test_a_lease_with_another_time_to_live_is_another_lease(client: Holder) -> None:
    """Its ID was granted again. The holder must not rely on the earlier time."""
    async with client.keep_lease_alive(await client.grant_lease(TTL_S)) as lease:
        await client.revoke_lease(lease)
        await client.grant_lease(TTL_S // 2, lease_id=lease.id)
        await client.pass_time(60)
        assert lease.lost.is_set()
