"""Confirmed reads, with the real client and real replicas on a network that the test controls."""

import asyncio
from collections.abc import Awaitable, Callable
from copy import copy
from typing import Any

import pytest

from raftudp import AsyncClient
from raftudp.client.session.confirmed_reads import (
    PAUSE_READS_MAXIMUM,
    PAUSE_READS_MINIMUM,
    READS_PER_INVITATION,
)
from raftudp.core.consensus.concern_state import RollbackCheck
from raftudp.errors import NoAnswer
from raftudp.formats.wire.admin_messages import Admin, OpenCluster, RecoverEpoch, RemoveMember
from raftudp.formats.wire.client_messages import (
    ConfirmedRead,
    Invitation,
    Read,
    ReadAnswer,
    RefusalReason,
    RequestRefused,
    TermAnswer,
    TermRequest,
)
from raftudp.limits import ACCESS_PREFIX
from raftudp.server.replica.requests.confirmed_reads import READERS_MAXIMUM
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, timed
from tests.in_memory_network import DELAY_S

ROUND_TRIP_S = 2 * DELAY_S
type Reading = Callable[[AsyncClient], Awaitable[Any]]


def confirmers(cluster: InMemoryCluster) -> list[Node]:
    read = cluster.network.latest[ConfirmedRead].message
    return [node for node in cluster.nodes.values() if node.identity.instance_id in read.confirmers]


async def invited_client(cluster: InMemoryCluster, servers: tuple[str, ...] = ()) -> AsyncClient:
    """A client whose next read is confirmed. The key `k` has the value `old`."""
    client = InMemoryAsyncClient(cluster, servers=servers)
    await client.put("k", "old")
    for _ in range(PAUSE_READS_MINIMUM + 3):
        await client.get("k")
    assert await round_trips(client.get("k")) == 1
    return client


async def round_trips(call: Awaitable[Any]) -> int:
    clock = asyncio.get_running_loop().time
    began_s = clock()
    await call
    return round((clock() - began_s) / ROUND_TRIP_S)


async def depose(cluster: InMemoryCluster) -> Node:
    """Let a new leader write `new`. Returns the former one, which still believes that it leads."""
    with cluster.deposing_leader() as former:
        await InMemoryAsyncClient(cluster).put("k", "new")
    return former


async def value(client: AsyncClient) -> bytes:
    return (await client.get("k")).value


async def listed(client: AsyncClient) -> bytes:
    return (await client.list("k"))[0].value


SMALL_READS: dict[str, Reading] = {
    "get": value,
    "list": listed,
    "count": lambda client: client.count("k"),
    "lifetime": lambda client: client.lifetime("k"),
    "holder": lambda client: client.holder("k"),
}
BOTH_PATHS = pytest.mark.parametrize("read", [value, listed])


@pytest.mark.parametrize("size", [3, 5, 7])
@pytest.mark.parametrize("read", SMALL_READS.values(), ids=list(SMALL_READS))
def test_a_small_read_of_a_lone_client_takes_one_round_trip(read: Reading, size: int) -> None:
    cluster = InMemoryCluster(size).create_cluster()

    async def work() -> None:
        client = InMemoryAsyncClient(cluster)
        await client.put("k", "v")
        trips = [await round_trips(read(client)) for _ in range(10)]
        assert trips == [2] * 5 + [1] * 5
        assert len(confirmers(cluster)) == size // 2

    cluster.run_async(work())


def test_a_client_that_was_given_only_the_leader_finds_confirmers(cluster: InMemoryCluster) -> None:
    cluster.run_async(invited_client(cluster, (cluster.leader().address,)))


@timed
async def test_an_invitation_is_renewed(cluster: InMemoryCluster) -> None:
    client = await invited_client(cluster)
    trips = [await round_trips(value(client)) for _ in range(READS_PER_INVITATION + 9)]
    assert trips.count(2) == 2
    assert cluster.network.sent.count("Invitation") == 2


@timed
async def test_reads_of_rights_keep_the_round(cluster: InMemoryCluster) -> None:
    client = await invited_client(cluster)
    assert await round_trips(client.get(ACCESS_PREFIX + b"user")) == 2


@pytest.mark.parametrize("count", [READERS_MAXIMUM, READERS_MAXIMUM + 1])
def test_only_a_few_readers_are_invited(cluster: InMemoryCluster, count: int) -> None:
    async def keep_reading(client: AsyncClient) -> None:
        for _ in range(100):
            await client.get("k")

    async def work() -> None:
        await asyncio.gather(*(keep_reading(InMemoryAsyncClient(cluster)) for _ in range(count)))

    cluster.run_async(work())
    assert cluster.network.sent.count("InvitationRequest") == count
    assert ("TermRequest" in cluster.network.sent) == (count <= READERS_MAXIMUM)


@timed
async def test_the_concurrent_reads_of_one_client_share_rounds(cluster: InMemoryCluster) -> None:
    client = await invited_client(cluster)
    cluster.network.sent.clear()
    await asyncio.gather(*(read(client) for read in [value, listed] * 8))
    assert "TermRequest" not in cluster.network.sent


@timed
async def test_distant_followers_do_not_delay_reads(cluster: InMemoryCluster) -> None:
    cluster.network.delay_s = lambda message: (
        5 * DELAY_S if type(message) is TermAnswer else DELAY_S
    )

    client = InMemoryAsyncClient(cluster)
    await client.put("k", "v")
    assert {await round_trips(value(client)) for _ in range(50)} == {2}
    assert "TermAnswer" in cluster.network.sent

    servers = client._raftudp_state.link.session.roster.servers.values()
    assert [server.unanswered_count for server in servers] == [0, 0, 0], "they are not silent"


@timed
async def test_a_client_that_reaches_only_the_leader_asks_ever_more_rarely(
    cluster: InMemoryCluster,
) -> None:
    cluster.hidden = set(cluster.nodes) - {cluster.leader().name}

    client = InMemoryAsyncClient(cluster)
    await client.put("k", "v")
    trips = {await round_trips(value(client)) for _ in range(PAUSE_READS_MAXIMUM)}
    assert trips == {2}
    assert cluster.network.sent.count("InvitationRequest") <= 7


@BOTH_PATHS
@timed
async def test_a_silent_confirmer_delays_one_read_a_little(
    cluster: InMemoryCluster, read: Reading
) -> None:
    client = await invited_client(cluster)
    cluster.hidden = {node.name for node in confirmers(cluster)}
    trips = [await round_trips(read(client)) for _ in range(20)]
    assert trips[0] < 10
    assert max(trips[1:]) == 2
    assert trips[-1] == 1, "the other follower confirms now"


@BOTH_PATHS
def test_a_slow_confirmer_is_awaited(read: Reading) -> None:
    cluster = InMemoryCluster(5).create_cluster()

    async def work() -> None:
        client = await invited_client(cluster)
        delays = iter([DELAY_S, 5 * DELAY_S])
        cluster.network.delay_s = lambda one: next(delays) if type(one) is TermAnswer else DELAY_S
        assert await round_trips(read(client)) == 3

    cluster.run_async(work())


@BOTH_PATHS
@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("term_delay_s", [DELAY_S / 2, 3 * DELAY_S, None])
def test_the_answer_of_a_deposed_leader_is_not_used(
    read: Reading, size: int, term_delay_s: float | None
) -> None:
    cluster = InMemoryCluster(size).create_cluster()

    async def work() -> None:
        client = await invited_client(cluster)
        old = await depose(cluster)
        served = old.replica.service.reads.served
        cluster.network.delay_s = lambda one: term_delay_s if type(one) is TermAnswer else DELAY_S
        assert await read(client) == b"new"
        assert old.replica.service.reads.served == served + 1, "it has answered"

    cluster.run_async(work())


@timed
async def test_an_unconfirmed_answer_stays_unused_when_another_call_ends_the_fast_path(
    cluster: InMemoryCluster,
) -> None:
    client = await invited_client(cluster)
    await depose(cluster)
    cluster.network.delay_s = lambda one: None if type(one) is TermAnswer else DELAY_S
    reading = asyncio.ensure_future(value(client))
    await asyncio.sleep(1.5 * ROUND_TRIP_S)
    assert await asyncio.gather(reading, listed(client)) == [b"new", b"new"]


@BOTH_PATHS
@timed
async def test_the_refusal_of_a_deposed_leader_does_not_end_the_read(
    cluster: InMemoryCluster, read: Reading
) -> None:
    client = await invited_client(cluster)
    old = await depose(cluster)
    cluster.network.delay_s = lambda one: None if type(one) is TermAnswer else DELAY_S
    reading = asyncio.ensure_future(read(client))
    await asyncio.sleep(DELAY_S / 2)

    origin, _, (*_, sent) = cluster.network.latest[ConfirmedRead]
    number = sent.gets[0].request if type(sent) is Read else sent.request
    hint = old.replica.service.availability.leader
    refusal = RequestRefused((number,), RefusalReason.RESTORING, hint, None)
    cluster.receivers[origin](old, refusal)
    assert await reading == b"new"


@BOTH_PATHS
@timed
async def test_a_replayed_confirmation_confirms_nothing(
    cluster: InMemoryCluster, read: Reading
) -> None:
    client = await invited_client(cluster)
    name, origin, replayed = cluster.network.latest[TermAnswer]
    await depose(cluster)
    cluster.network.delay_s = lambda one: None if type(one) is TermAnswer else DELAY_S
    cluster.network.loop.call_later(
        DELAY_S, cluster.receivers[origin], cluster.nodes[name], replayed
    )
    assert await read(client) == b"new"


@BOTH_PATHS
def test_a_doubled_confirmation_counts_once(read: Reading) -> None:
    cluster = InMemoryCluster(5).create_cluster()

    async def work() -> None:
        client = await invited_client(cluster)
        loyal, other = confirmers(cluster)
        cluster.paused.add(loyal.name)
        old = await depose(cluster)
        cluster.paused.clear()
        cluster.apart = {old.name, loyal.name}
        cluster.hidden = {other.name}

        reading = asyncio.ensure_future(read(client))
        await asyncio.sleep(1.5 * DELAY_S)
        _, origin, doubled = cluster.network.latest[TermAnswer]
        assert doubled.term == old.replica.latest_status.term
        cluster.receivers[origin](loyal, doubled)
        cluster.network.loop.call_later(0.1, cluster.hidden.clear)
        assert await reading == b"new"

    cluster.run_async(work())


@BOTH_PATHS
@timed
async def test_a_follower_that_restarted_empty_confirms_nothing(
    cluster: InMemoryCluster, read: Reading
) -> None:
    client = await invited_client(cluster)
    (confirmer,) = confirmers(cluster)
    old = await depose(cluster)
    cluster.restart(confirmer.name)
    cluster.apart = {old.name, confirmer.name}
    with pytest.raises(NoAnswer):
        await read(client)


@BOTH_PATHS
@timed
async def test_another_instance_in_the_same_term_confirms_nothing(
    cluster: InMemoryCluster, read: Reading
) -> None:
    """Such as a learner of the deposed leader, which has taken over the confirmer's address."""
    client = await invited_client(cluster)
    (confirmer,) = confirmers(cluster)
    await depose(cluster)
    cluster.hidden = {confirmer.name}
    reading = asyncio.ensure_future(read(client))
    await asyncio.sleep(1.5 * DELAY_S)

    origin, _, sent = cluster.network.latest[ConfirmedRead]
    stranger = copy(confirmer)
    stranger.identity = confirmer.identity._replace(instance_id=b"another instance")
    cluster.receivers[origin](stranger, TermAnswer(sent.request, sent.term))
    cluster.hidden.clear()
    assert await reading == b"new"


def test_a_replica_that_checks_its_disk_confirms_no_term(cluster: InMemoryCluster) -> None:
    follower = cluster.follower()
    client = InMemoryClient(cluster)
    term = follower.replica.latest_status.term
    assert client.send(follower, TermRequest(1)) == [TermAnswer(1, term)]

    follower.replica._server._state.rollback.check = RollbackCheck(7, cluster.now_us)
    assert client.send(follower, TermRequest(2)) == [TermAnswer(2, 0)]


@BOTH_PATHS
@timed
async def test_a_confirmer_in_another_recovery_epoch_confirms_nothing(
    cluster: InMemoryCluster, read: Reading
) -> None:
    client = await invited_client(cluster)
    (survivor,) = confirmers(cluster)
    old = cluster.leader()
    cluster.apart = {survivor.name}
    cluster.paused = set(cluster.nodes) - {survivor.name}
    recovered = cluster.identity._replace(epoch=2, epoch_id=b"r" * 16)
    administrator = InMemoryClient(cluster)
    administrator.command(survivor, RecoverEpoch(recovered))
    await asyncio.sleep(2)
    administrator.command(survivor, OpenCluster(recovered))
    await InMemoryAsyncClient(cluster).put("k", "new")
    old.replica.note_pause(2_100_000)
    cluster.paused.remove(old.name)

    # The terms of two epochs are unrelated, so they can be equal.
    cluster.hidden = {survivor.name}
    reading = asyncio.ensure_future(read(client))
    await asyncio.sleep(1.5 * DELAY_S)
    origin, _, sent = cluster.network.latest[ConfirmedRead]
    cluster.receivers[origin](survivor, TermAnswer(sent.request, sent.term))
    cluster.hidden.clear()
    assert await reading == b"new"


@BOTH_PATHS
@timed
async def test_a_read_waits_for_a_round_if_its_confirmer_was_removed_meanwhile(
    cluster: InMemoryCluster, read: Reading
) -> None:
    client = await invited_client(cluster)
    (confirmer,) = confirmers(cluster)
    leader = cluster.leader()
    cluster.network.delay_s = lambda one: 0.2 if type(one) in (ConfirmedRead, Read) else DELAY_S
    reading = asyncio.ensure_future(round_trips(read(client)))
    await asyncio.sleep(ROUND_TRIP_S)

    administrator = InMemoryClient(cluster)
    challenge = administrator.challenge(leader)
    administrator.send(leader, Admin(1, challenge, RemoveMember(confirmer.name)))
    await asyncio.sleep(0.1)
    assert leader.replica.latest_status.membership.member(confirmer.name) is None
    cluster.network.sent.clear()
    await reading
    answered_at = cluster.network.sent.index("ReadAnswer" if read is value else "RangePage")
    assert "AppendEntriesResponse" in cluster.network.sent[:answered_at]


@BOTH_PATHS
@pytest.mark.parametrize("pause_s", [0.3, 7])
def test_a_pause_during_the_trial_does_not_lengthen_the_wait_for_a_confirmer(
    read: Reading, pause_s: float
) -> None:
    cluster = InMemoryCluster(3).create_cluster()

    async def work() -> None:
        client = InMemoryAsyncClient(cluster, timeout_s=60)
        await client.put("k", "old")
        while Invitation not in cluster.network.latest:
            await read(client)
        await asyncio.sleep(ROUND_TRIP_S)

        # The answers wait in the socket of a blocked program, in their order.
        link = client._raftudp_state.link
        trial = asyncio.ensure_future(read(client))
        await asyncio.sleep(DELAY_S / 2)
        with link.blocked():
            await asyncio.sleep(pause_s)
        await trial

        cluster.hidden = set(cluster.nodes) - {cluster.leader().name}
        assert await round_trips(read(client)) * ROUND_TRIP_S < 0.51

    cluster.run_async(work())


@timed
async def test_a_follower_beyond_the_longest_wait_is_no_confirmer(cluster: InMemoryCluster) -> None:
    """Each confirmed read would be given up, and repeated."""
    to_clients = (TermAnswer, ReadAnswer, Invitation)
    cluster.network.delay_s = lambda one: 0.6 if type(one) in to_clients else DELAY_S

    client = InMemoryAsyncClient(cluster)
    await client.put("k", "old")
    for _ in range(20):
        await value(client)
    assert "TermAnswer" in cluster.network.sent
    assert "ConfirmedRead" not in cluster.network.sent
