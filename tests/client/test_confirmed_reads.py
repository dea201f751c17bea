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
from raftudp.core.consensus.vocabulary import Role
from raftudp.errors import NoAnswer
from raftudp.formats.wire.admin_messages import Admin, OpenCluster, RecoverEpoch, RemoveMember
from raftudp.formats.wire.client_messages import (
    ConfirmedRead,
    Read,
    RefusalReason,
    RequestRefused,
    TermAnswer,
    TermRequest,
)
from raftudp.limits import ACCESS_PREFIX
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.confirmed_reads import READERS_MAXIMUM
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node
from tests.timed_network import DELAY_S, TimedNetwork

ROUND_TRIP_S = 2 * DELAY_S
type Reading = Callable[[AsyncClient], Awaitable[Any]]


class Network(TimedNetwork):
    """A network with partitions between the replicas, which the clients don't notice."""

    def __init__(self, size: int = 3) -> None:
        super().__init__(InMemoryCluster(size).create_cluster())
        self.apart: set[str] = set()
        """These replicas reach only each other."""
        self.hidden: set[str] = set()
        """The clients don't reach these replicas."""
        self.carried: list[tuple[Any, Any]] = []

    def carry(self, path: Any, message: object, deliver: Callable[..., None], *args: Any) -> None:
        names = {end.name for end in path if isinstance(end, Node)}
        is_of_client = any(isinstance(end, Origin) for end in path)
        is_lost = names & self.hidden if is_of_client else len(names & self.apart) == 1
        if not is_lost:
            self.carried.append((path, message))
            super().carry(path, message, deliver, *args)

    def latest(self, kind: type) -> tuple[Any, Any]:
        """The path and the content of the latest message of this kind."""
        return next(one for one in reversed(self.carried) if type(one[1]) is kind)

    def confirmers(self) -> list[Node]:
        _, read = self.latest(ConfirmedRead)
        nodes = self.cluster.nodes.values()
        return [node for node in nodes if node.identity.instance_id in read.confirmers]

    async def invited_client(self, servers: tuple[str, ...] = ()) -> AsyncClient:
        """A client whose next read is confirmed. The key `k` has the value `old`."""
        client = self.client(servers)
        await client.put("k", "old")
        for _ in range(PAUSE_READS_MINIMUM + 3):
            await client.get("k")
        assert await self.round_trips(client.get("k")) == 1
        return client

    async def round_trips(self, call: Awaitable[Any]) -> int:
        began_s = self.loop.time()
        await call
        return round((self.loop.time() - began_s) / ROUND_TRIP_S)

    async def depose(self) -> Node:
        """Let the others elect a leader and write `new`, while the leader stands still. It then
        continues, and still believes that it leads.
        """
        old = self.cluster.leader()
        self.apart = {old.name}
        self.cluster.cut_off.add(old.name)
        began_us = self.cluster.now_us
        await self.client().put("k", "new")
        old.replica.note_pause(self.cluster.now_us - began_us)
        self.cluster.cut_off.clear()
        assert old.replica.latest_status.role is Role.LEADER
        return old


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
    network = Network(size)

    async def work() -> None:
        client = network.client()
        await client.put("k", "v")
        trips = [await network.round_trips(read(client)) for _ in range(10)]
        assert trips == [2] * 5 + [1] * 5
        assert len(network.confirmers()) == size // 2

    network.run(work())


def test_a_client_that_was_given_only_the_leader_finds_confirmers() -> None:
    network = Network()
    network.run(network.invited_client((network.cluster.leader().address,)))


def test_an_invitation_is_renewed() -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        trips = [await network.round_trips(value(client)) for _ in range(READS_PER_INVITATION + 9)]
        assert trips.count(2) == 2
        assert network.sent.count("Invitation") == 2

    network.run(work())


def test_reads_of_rights_keep_the_round() -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        assert await network.round_trips(client.get(ACCESS_PREFIX + b"user")) == 2

    network.run(work())


@pytest.mark.parametrize("count", [READERS_MAXIMUM, READERS_MAXIMUM + 1])
def test_only_a_few_readers_are_invited(count: int) -> None:
    network = Network()

    async def keep_reading(client: AsyncClient) -> None:
        for _ in range(100):
            await client.get("k")

    async def work() -> None:
        await asyncio.gather(*(keep_reading(network.client()) for _ in range(count)))

    network.run(work())
    assert network.sent.count("InvitationRequest") == count
    assert ("TermRequest" in network.sent) == (count <= READERS_MAXIMUM)


def test_the_concurrent_reads_of_one_client_share_rounds() -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        network.sent.clear()
        await asyncio.gather(*(read(client) for read in [value, listed] * 8))
        assert "TermRequest" not in network.sent

    network.run(work())


def test_distant_followers_do_not_delay_reads() -> None:
    network = Network()
    network.delay_s = lambda message: 5 * DELAY_S if type(message) is TermAnswer else DELAY_S

    async def work() -> None:
        client = network.client()
        await client.put("k", "v")
        assert {await network.round_trips(value(client)) for _ in range(50)} == {2}
        assert "TermAnswer" in network.sent

    network.run(work())


def test_a_client_that_reaches_only_the_leader_asks_ever_more_rarely() -> None:
    network = Network()
    network.hidden = set(network.cluster.nodes) - {network.cluster.leader().name}

    async def work() -> None:
        client = network.client()
        await client.put("k", "v")
        trips = {await network.round_trips(value(client)) for _ in range(PAUSE_READS_MAXIMUM)}
        assert trips == {2}
        assert network.sent.count("InvitationRequest") <= 7

    network.run(work())


@BOTH_PATHS
def test_a_silent_confirmer_delays_one_read_a_little(read: Reading) -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        network.hidden = {node.name for node in network.confirmers()}
        trips = [await network.round_trips(read(client)) for _ in range(20)]
        assert trips[0] < 10
        assert max(trips[1:]) == 2
        assert trips[-1] == 1, "the other follower confirms now"

    network.run(work())


@BOTH_PATHS
def test_a_slow_confirmer_is_awaited(read: Reading) -> None:
    network = Network(5)

    async def work() -> None:
        client = await network.invited_client()
        delays = iter([DELAY_S, 5 * DELAY_S])
        network.delay_s = lambda one: next(delays) if type(one) is TermAnswer else DELAY_S
        assert await network.round_trips(read(client)) == 3

    network.run(work())


@BOTH_PATHS
@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("term_delay_s", [DELAY_S / 2, 3 * DELAY_S, None])
def test_the_answer_of_a_deposed_leader_is_not_used(
    read: Reading, size: int, term_delay_s: float | None
) -> None:
    network = Network(size)

    async def work() -> None:
        client = await network.invited_client()
        old = await network.depose()
        served = old.replica.service.reads.served
        network.delay_s = lambda one: term_delay_s if type(one) is TermAnswer else DELAY_S
        assert await read(client) == b"new"
        assert old.replica.service.reads.served == served + 1, "it has answered"

    network.run(work())


def test_an_unconfirmed_answer_stays_unused_when_another_call_ends_the_fast_path() -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        await network.depose()
        network.delay_s = lambda one: None if type(one) is TermAnswer else DELAY_S
        reading = asyncio.ensure_future(value(client))
        await asyncio.sleep(1.5 * ROUND_TRIP_S)
        assert await asyncio.gather(reading, listed(client)) == [b"new", b"new"]

    network.run(work())


@BOTH_PATHS
def test_the_refusal_of_a_deposed_leader_does_not_end_the_read(read: Reading) -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        old = await network.depose()
        network.delay_s = lambda one: None if type(one) is TermAnswer else DELAY_S
        reading = asyncio.ensure_future(read(client))
        await asyncio.sleep(DELAY_S / 2)

        (origin, _), (*_, sent) = network.latest(ConfirmedRead)
        number = sent.gets[0].request if type(sent) is Read else sent.request
        hint = old.replica.service.availability.leader
        refusal = RequestRefused((number,), RefusalReason.RESTORING, hint)
        network.cluster.receivers[origin](old, refusal)
        assert await reading == b"new"

    network.run(work())


@BOTH_PATHS
def test_a_replayed_confirmation_confirms_nothing(read: Reading) -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        (confirmer, origin), replayed = network.latest(TermAnswer)
        await network.depose()
        network.delay_s = lambda one: None if type(one) is TermAnswer else DELAY_S
        network.loop.call_later(DELAY_S, network.cluster.receivers[origin], confirmer, replayed)
        assert await read(client) == b"new"

    network.run(work())


@BOTH_PATHS
def test_a_doubled_confirmation_counts_once(read: Reading) -> None:
    network = Network(5)

    async def work() -> None:
        client = await network.invited_client()
        loyal, other = network.confirmers()
        network.cluster.cut_off.add(loyal.name)
        old = await network.depose()
        network.apart = {old.name, loyal.name}
        network.hidden = {other.name}

        reading = asyncio.ensure_future(read(client))
        await asyncio.sleep(1.5 * DELAY_S)
        (_, origin), doubled = network.latest(TermAnswer)
        assert doubled.term == old.replica.latest_status.term
        network.cluster.receivers[origin](loyal, doubled)
        network.loop.call_later(0.1, network.hidden.clear)
        assert await reading == b"new"

    network.run(work())


@BOTH_PATHS
def test_a_follower_that_restarted_empty_confirms_nothing(read: Reading) -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        (confirmer,) = network.confirmers()
        old = await network.depose()
        network.cluster.restart(confirmer.name)
        network.apart = {old.name, confirmer.name}
        with pytest.raises(NoAnswer):
            await read(client)

    network.run(work())


@BOTH_PATHS
def test_another_instance_in_the_same_term_confirms_nothing(read: Reading) -> None:
    """Such as a learner of the deposed leader, which has taken over the confirmer's address."""
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        (confirmer,) = network.confirmers()
        await network.depose()
        network.hidden = {confirmer.name}
        reading = asyncio.ensure_future(read(client))
        await asyncio.sleep(1.5 * DELAY_S)

        (origin, _), sent = network.latest(ConfirmedRead)
        stranger = copy(confirmer)
        stranger.identity = confirmer.identity._replace(instance_id=b"another instance")
        network.cluster.receivers[origin](stranger, TermAnswer(sent.request, sent.term))
        network.hidden.clear()
        assert await reading == b"new"

    network.run(work())


def test_a_replica_that_checks_its_disk_confirms_no_term() -> None:
    cluster = InMemoryCluster(3).create_cluster()
    follower = cluster.follower()
    client = InMemoryClient(cluster)
    term = follower.replica.latest_status.term
    assert client.send(follower, TermRequest(1)) == [TermAnswer(1, term)]

    follower.replica._server._state.rollback.check = RollbackCheck(7, cluster.now_us)
    assert client.send(follower, TermRequest(2)) == [TermAnswer(2, 0)]


@BOTH_PATHS
def test_a_confirmer_in_another_recovery_epoch_confirms_nothing(read: Reading) -> None:
    network = Network()
    cluster = network.cluster

    async def work() -> None:
        client = await network.invited_client()
        (survivor,) = network.confirmers()
        old = cluster.leader()
        network.apart = {survivor.name}
        cluster.cut_off = set(cluster.nodes) - {survivor.name}
        recovered = cluster.identity._replace(epoch=2, epoch_id=b"r" * 16)
        administrator = InMemoryClient(cluster)
        administrator.command(survivor, RecoverEpoch(recovered))
        network.iterate(survivor)
        await asyncio.sleep(2)
        administrator.command(survivor, OpenCluster(recovered))
        await network.client().put("k", "new")
        old.replica.note_pause(2_100_000)
        cluster.cut_off.remove(old.name)

        # The terms of two epochs are unrelated, so they can be equal.
        network.hidden = {survivor.name}
        reading = asyncio.ensure_future(read(client))
        await asyncio.sleep(1.5 * DELAY_S)
        (origin, _), sent = network.latest(ConfirmedRead)
        cluster.receivers[origin](survivor, TermAnswer(sent.request, sent.term))
        network.hidden.clear()
        assert await reading == b"new"

    network.run(work())


@BOTH_PATHS
def test_a_read_waits_for_a_round_if_its_confirmer_was_removed_meanwhile(read: Reading) -> None:
    network = Network()
    cluster = network.cluster

    async def work() -> None:
        client = await network.invited_client()
        (confirmer,) = network.confirmers()
        leader = cluster.leader()
        network.delay_s = lambda one: 0.2 if type(one) in (ConfirmedRead, Read) else DELAY_S
        reading = asyncio.ensure_future(network.round_trips(read(client)))
        await asyncio.sleep(ROUND_TRIP_S)

        administrator = InMemoryClient(cluster)
        challenge = administrator.challenge(leader)
        administrator.send(leader, Admin(1, challenge, RemoveMember(confirmer.name)))
        network.iterate(leader)
        await asyncio.sleep(0.1)
        assert leader.replica.latest_status.membership.member(confirmer.name) is None
        network.sent.clear()
        await reading
        answered_at = network.sent.index("ReadAnswer" if read is value else "RangePage")
        assert "AppendEntriesResponse" in network.sent[:answered_at]

    network.run(work())


@BOTH_PATHS
def test_the_refusal_of_an_older_confirmer_does_not_end_the_read(read: Reading) -> None:
    network = Network()

    async def work() -> None:
        client = await network.invited_client()
        network.delay_s = lambda one: None if type(one) is TermRequest else DELAY_S
        reading = asyncio.ensure_future(network.round_trips(read(client)))
        await asyncio.sleep(ROUND_TRIP_S)

        (origin, node), sent = network.latest(TermRequest)
        hint = node.replica.service.availability.leader
        refusal = RequestRefused((sent.request,), RefusalReason.UNKNOWN_REQUEST, hint)
        network.cluster.receivers[origin](node, refusal)
        assert await reading == 3

    network.run(work())
