"""A replica that was told to stop ends when its leader permits it, or after its timeout."""

import pytest

from raftudp.core.consensus.outputs import ServerStatus
from raftudp.core.consensus.trace import Action
from raftudp.core.consensus.vocabulary import Member, Membership, Role
from raftudp.server.runtime.stopping.graceful_shutdown import (
    TRANSFER_INTERVAL_US,
    GracefulShutdown,
    StopSettings,
)
from raftudp.server.runtime.stopping.stop_intent import RETURNS, intent_by
from raftudp.server.runtime.stopping.wait_reasons import what_it_waits_for
from tests.in_memory_cluster import ELECTION_US, InMemoryCluster

TIMEOUT_US = 5_000_000
LAST_COPY_TIMEOUT_US = 10 * TIMEOUT_US


@pytest.fixture(scope="module")
def following() -> ServerStatus:
    """The status of a follower in a cluster of three."""
    return InMemoryCluster(3).create_cluster().follower().replica.latest_status


@pytest.fixture(scope="module")
def leading() -> ServerStatus:
    """The status of its leader."""
    return InMemoryCluster(3).create_cluster().leader().replica.latest_status


def shutdown(
    *, leaves: bool = False, peers: tuple[str, ...] = ("ss-1", "ss-2")
) -> GracefulShutdown:
    return GracefulShutdown(
        0,
        TIMEOUT_US,
        leaves=leaves,
        peers=peers,
        last_copy_timeout_us=LAST_COPY_TIMEOUT_US,
    )


def with_two_members(following: ServerStatus) -> ServerStatus:
    names = following.identity.name, following.leader.name
    return following._replace(membership=Membership(tuple(map(following.membership.member, names))))


def ends(stop: GracefulShutdown, status: ServerStatus, now_us: int) -> bool:
    """Take one step of the stop as the event loop does. Returns whether the replica ends."""
    stop.postpone_deadline(status, now_us)
    return stop.may_end(status, now_us)


def end_us_of(stop: GracefulShutdown, status: ServerStatus) -> int:
    """When the replica ends if its status never changes."""
    return next(us for us in range(0, 10**9, 1_000_000) if ends(stop, status, us))


def ends_before_its_timeout(cluster: InMemoryCluster, name: str) -> bool:
    """Ask again and again, as the loop of a replica that leaves does."""
    for _ in range(50):
        if ends(shutdown(leaves=True), cluster.nodes[name].replica.status(cluster.now_us), 0):
            return True
        cluster.run(10_000)
    return False


def test_an_empty_replica_ends_at_once(following: ServerStatus) -> None:
    """No other replica needs it."""
    empty = following._replace(role=Role.EMPTY, cluster=None, membership=Membership(()))
    assert ends(shutdown(), empty, 0)


def test_a_replica_that_is_no_member_ends_at_once(following: ServerStatus) -> None:
    """No other replica needs a learner, or a server that was removed."""
    others = tuple(s for s in following.membership.members if s.name != following.identity.name)
    learner = following._replace(role=Role.LEARNER, membership=Membership(others))
    assert ends(shutdown(), learner, 0)
    assert ends(shutdown(leaves=True), learner, 0)


def test_a_replica_that_leaves_removes_the_member_with_its_name(following: ServerStatus) -> None:
    """That member may have no running replica, or belong to the previous instance.

    If no leader can remove it, the replica does not wait.
    """
    vacant = tuple(
        member._replace(instance_id=None) if member.name == following.identity.name else member
        for member in following.membership.members
    )
    learner = following._replace(role=Role.LEARNER, membership=Membership(vacant))
    empty = learner._replace(
        role=Role.EMPTY,
        cluster=None,
        membership=Membership(()),
        cluster_seen=following.cluster,
    )
    fresh = learner._replace(membership=Membership(()), is_caught_up=False)
    for status in (learner, empty, fresh):
        leaving = shutdown(leaves=True)
        assert not ends(leaving, status, TIMEOUT_US - 1)
        assert ends(leaving, status, TIMEOUT_US)
        assert ends(leaving, status._replace(is_quorum_lost=True), 0)
        assert ends(leaving, status._replace(is_dismissed=True), 0)
        assert ends(shutdown(), status, 0)
    assert ends(shutdown(leaves=True), empty._replace(cluster_seen=None), 0)


def test_an_empty_replica_that_leaves_is_removed() -> None:
    """It was killed, and scaled down before it had caught up."""
    cluster = InMemoryCluster(4).create_cluster()
    node = cluster.restart(cluster.follower().name)
    node.replica.ask_to_stop(cluster.now_us, leaves=True)
    cluster.run(2 * ELECTION_US)
    assert cluster.leader().replica.latest_status.membership.member(node.name) is None
    assert Action.FILL not in [event.action for event in cluster.leader().watcher.events]
    assert ends_before_its_timeout(cluster, node.name)


def test_the_only_server_ends_at_once(leading: ServerStatus) -> None:
    """The only member waits for no other. But after a recovery it has the only copy of the data,
    and waits until the others have it.
    """
    own = tuple(s for s in leading.membership.members if s.name == leading.identity.name)
    alone = leading._replace(membership=Membership(own))
    assert ends(shutdown(peers=()), alone, 0)
    assert not ends(shutdown(), alone, TIMEOUT_US - 1)
    removed = Membership(own, dismissed=("ss-1", "ss-2"))
    assert ends(shutdown(), leading._replace(membership=removed), 0)
    assert not ends(shutdown(leaves=True), alone, TIMEOUT_US - 1)


def test_the_last_copy_waits_longer_for_a_recovery(following: ServerStatus) -> None:
    """After the recovery, it waits until the others have the data, as long as any other replica."""
    following = with_two_members(following)
    lost = following._replace(leader=None)
    leaving = shutdown()
    assert not ends(leaving, lost, TIMEOUT_US - 1)
    assert leaving.holds_last_copy(lost)
    assert not ends(leaving, lost, 2 * TIMEOUT_US)
    assert not ends(leaving, following, 3 * TIMEOUT_US - 1)
    assert not leaving.holds_last_copy(following)
    assert ends(leaving, following, 3 * TIMEOUT_US)
    never_recovered = shutdown()
    for now_us in range(0, LAST_COPY_TIMEOUT_US, TIMEOUT_US - 1):
        assert not ends(never_recovered, lost, now_us)
    assert ends(never_recovered, lost, LAST_COPY_TIMEOUT_US)
    assert ends(leaving, lost._replace(cluster=None), 0)  # an empty one has nothing to lose


def test_the_stop_timeout(following: ServerStatus) -> None:
    """It ends a replica with a disk, also one that leaves, and the follower in a cluster of two."""
    for stop, status in (
        (GracefulShutdown(0, TIMEOUT_US, leaves=False, peers=["ss-1", "ss-2"]), following),
        (GracefulShutdown(0, TIMEOUT_US, leaves=True, peers=["ss-1", "ss-2"]), following),
        (shutdown(), with_two_members(following)),
    ):
        assert not ends(stop, status, TIMEOUT_US - 1)
        assert ends(stop, status, TIMEOUT_US)


def test_a_member_without_a_disk_waits_while_its_end_would_lose_the_quorum() -> None:
    """Another member was drained, and has no new pod yet."""
    cluster = InMemoryCluster(3).create_cluster()
    drained, stopping = (node for node in cluster.nodes.values() if node is not cluster.leader())
    cluster.cut_off.add(drained.name)
    stopping.replica.ask_to_stop(cluster.now_us, leaves=False)
    cluster.run(2 * ELECTION_US)
    for node in (stopping, cluster.leader()):
        status = node.replica.status(cluster.now_us)
        assert shutdown().longest_wait_us(status, 0) == LAST_COPY_TIMEOUT_US
        assert end_us_of(shutdown(), status) == LAST_COPY_TIMEOUT_US
        assert f"It waits for {drained.name}. Start" in what_it_waits_for(shutdown(), status)
    cluster.cut_off.clear()
    cluster.restart(drained.name)
    cluster.run(2 * ELECTION_US)
    assert end_us_of(shutdown(), stopping.replica.status(cluster.now_us)) == 0


def test_a_leaving_member_without_a_disk_waits_for_its_removal(following: ServerStatus) -> None:
    """An older leader may permit its stop, and still not remove it."""
    permitted = following._replace(may_stop=True)

    assert end_us_of(shutdown(leaves=True), following) == LAST_COPY_TIMEOUT_US
    assert end_us_of(shutdown(leaves=True), permitted) == LAST_COPY_TIMEOUT_US


def test_one_of_two_members_waits_for_its_removal(following: ServerStatus) -> None:
    """The other one would have no quorum."""
    assert end_us_of(shutdown(leaves=True), with_two_members(following)) == LAST_COPY_TIMEOUT_US


@pytest.mark.parametrize(
    ("replicas", "has_disk", "end_us"),
    [(3, False, LAST_COPY_TIMEOUT_US), (3, True, TIMEOUT_US), (0, False, 0), (0, True, 0)],
)
def test_a_pod_waits_long_only_without_a_disk_and_if_others_stay(
    following: ServerStatus, replicas: int, has_disk: bool, end_us: int
) -> None:
    settings = StopSettings(TIMEOUT_US, LAST_COPY_TIMEOUT_US, ())
    intent = intent_by("ss", int(following.identity.name[-1]), replicas)
    assert end_us_of(settings.shutdown_for(intent, 0, has_disk=has_disk), following) == end_us


@pytest.mark.parametrize(("replicas", "end_us"), [(2, TIMEOUT_US), (3, LAST_COPY_TIMEOUT_US)])
def test_one_of_two_members_waits_if_a_third_pod_can_join(
    following: ServerStatus, replicas: int, end_us: int
) -> None:
    peers = (following.leader.name, "ss-9")[: replicas - 1]
    intent = RETURNS._replace(peers=peers, is_pod=True)
    settings = StopSettings(TIMEOUT_US, LAST_COPY_TIMEOUT_US, ())

    stop = settings.shutdown_for(intent, 0, has_disk=False)

    assert end_us_of(stop, with_two_members(following)) == end_us


def test_a_stop_timeout_of_zero_keeps_the_longer_wait(following: ServerStatus) -> None:
    stop = GracefulShutdown(
        0, 0, leaves=False, peers=["ss-1", "ss-2"], last_copy_timeout_us=LAST_COPY_TIMEOUT_US
    )
    assert ends(stop, following._replace(may_stop=True), 0)
    assert end_us_of(stop, following) == LAST_COPY_TIMEOUT_US


@pytest.mark.parametrize("leaves", [False, True])
def test_a_follower_names_its_own_network_as_a_possible_cause(
    following: ServerStatus, leading: ServerStatus, leaves: bool
) -> None:
    """A missing member and a lost request look the same to it. A leader knows whom it hears."""
    stop = shutdown(leaves=leaves)
    reason = str(what_it_waits_for(stop, following))
    assert "Start that member" in reason
    assert f"check the network from it to {following.leader.name}" in reason
    assert "check the network" not in str(what_it_waits_for(stop, leading._replace(followers=())))


def test_a_leaving_pod_gives_the_same_advice_as_why(following: ServerStatus) -> None:
    settings = StopSettings(TIMEOUT_US, LAST_COPY_TIMEOUT_US, ())
    pod = settings.shutdown_for(intent_by("ss", 2, replicas=2), 0, has_disk=False)

    reason = str(what_it_waits_for(pod, following))

    assert f"'member remove {following.identity.name}'" in reason
    assert f"'member add {following.identity.name}'" in reason


def test_the_reason_for_waiting(following: ServerStatus, leading: ServerStatus) -> None:
    """There is none if the replica may end."""
    alone = following._replace(leader=None)
    assert "no other member could take over" in str(what_it_waits_for(shutdown(), leading))
    returns = what_it_waits_for(shutdown(), following)
    assert "no majority of the members has all data" in str(returns)
    assert "there is no leader" in str(what_it_waits_for(shutdown(), alone))
    leaves = what_it_waits_for(shutdown(leaves=True), following)
    assert f"'member remove {following.identity.name}'" in str(leaves)
    assert what_it_waits_for(shutdown(), following._replace(may_stop=True)) is None
    assert what_it_waits_for(shutdown(), following._replace(cluster=None)) is None


def test_a_follower_ends_with_permission_of_its_leader(following: ServerStatus) -> None:
    """A replica that leaves permanently waits until it is removed from the membership."""
    released = following._replace(may_stop=True)
    assert ends(shutdown(), released, 1)
    assert not ends(shutdown(leaves=True), released, 1)


def test_a_leader_hands_over_first(leading: ServerStatus) -> None:
    """A leader ends only after a transfer. If no server takes over, it asks again after a while."""
    leaving = shutdown()
    assert not ends(leaving, leading._replace(may_stop=True), 1)
    assert leaving.should_transfer_leadership(leading, 1)

    leaving.note_transfer(1)
    assert not leaving.should_transfer_leadership(leading, 2)
    assert not leaving.should_transfer_leadership(
        leading._replace(is_transferring=True), TRANSFER_INTERVAL_US + 1
    )
    assert leaving.should_transfer_leadership(leading, TRANSFER_INTERVAL_US + 1)


def test_a_follower_transfers_nothing(following: ServerStatus) -> None:
    """It has no leadership."""
    assert not shutdown().should_transfer_leadership(following, 1)


def test_two_members_stop_one_after_the_other() -> None:
    """The leader permits the second stop when a quorum remains without that member."""
    cluster = InMemoryCluster(3).create_cluster()
    leader = cluster.leader()
    first, second = (node for node in cluster.nodes.values() if node is not leader)
    for node in (first, second):
        node.replica.ask_to_stop(cluster.now_us, leaves=False)
    cluster.run(ELECTION_US)
    released = [node for node in (first, second) if node.replica.latest_status.may_stop]
    stopped = [node for node in (first, second) if node.replica.status(cluster.now_us).may_stop]
    assert len(stopped) == 1
    assert set(released) <= set(stopped)
    waiting = next(node for node in (first, second) if node not in stopped)
    cluster.restart(stopped[0].name)
    cluster.run(2 * ELECTION_US)
    assert waiting.replica.status(cluster.now_us).may_stop


@pytest.mark.parametrize("was_to_return", [False, True])
def test_a_server_that_leaves_permanently_is_removed(was_to_return: bool) -> None:
    """This takes a few heartbeats, and the cluster continues.

    The server may have been told to stop before it was known that it leaves.
    """
    cluster = InMemoryCluster(4).create_cluster()
    node = cluster.follower()
    if was_to_return:
        node.replica.ask_to_stop(cluster.now_us, leaves=False)
    node.replica.ask_to_stop(cluster.now_us, leaves=True)
    cluster.run(ELECTION_US)
    assert cluster.leader().replica.latest_status.membership.member(node.name) is None
    assert ends_before_its_timeout(cluster, node.name)


def test_a_pod_waits_long_if_the_cluster_needs_it_because_members_have_no_pods(
    following: ServerStatus,
) -> None:
    """Five members have three pods, so the disruption budget allows an eviction."""
    missing = tuple(Member(name, f"{name}:1", b"i" * 16) for name in ("ss-3", "ss-4"))
    five = following._replace(membership=Membership(following.membership.members + missing))
    settings = StopSettings(TIMEOUT_US, LAST_COPY_TIMEOUT_US, ())

    def pod_with_volume(replicas: int) -> GracefulShutdown:
        intent = intent_by("ss", int(following.identity.name[-1]), replicas)
        return settings.shutdown_for(intent, 0, has_disk=True)

    assert end_us_of(pod_with_volume(3), five) == LAST_COPY_TIMEOUT_US
    assert "have no pods: ss-3, ss-4. Scale" in str(what_it_waits_for(pod_with_volume(3), five))
    assert end_us_of(pod_with_volume(3), five._replace(may_stop=True)) == 0
    assert end_us_of(pod_with_volume(3), five._replace(leader=None)) == TIMEOUT_US
    assert end_us_of(pod_with_volume(4), five) == TIMEOUT_US
    assert end_us_of(pod_with_volume(3), following) == TIMEOUT_US
    assert end_us_of(settings.shutdown_for(RETURNS, 0, has_disk=True), five) == TIMEOUT_US
