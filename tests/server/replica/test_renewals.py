"""Renewals of leases without a log entry, on replicas in memory."""

import pytest

from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.leases import lease_name
from raftudp.errors import DecodeError
from raftudp.formats.wire import admin_messages as admin_wire
from raftudp.formats.wire import client_messages as w
from raftudp.formats.wire.codec import decode_request, encode_message
from raftudp.limits import (
    BODY_BYTES_MINIMUM,
    INTEGER_MAXIMUM,
    LEASE_MARGIN_US,
    LEASE_TTL_MS_MAXIMUM,
)
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry
from raftudp.server.replica.received import ReceivedRequest
from raftudp.server.replica.requests import read_requests
from raftudp.server.replica.scheduling.log_work import LogWork
from tests.core.store.applying import execute
from tests.core.store.keyspace_programs import enabled
from tests.in_memory_cluster import InMemoryClient, InMemoryCluster, Node, only
from tests.server.replica.leader_proposals import proposals
from tests.server.replica.leased_keys import GRANT, LEASED, SECOND, keys_count

RENEWAL = w.renewal_of(lease_name(7))
END_US = 10 * SECOND + LEASE_MARGIN_US


@pytest.fixture(autouse=True)
def lease(client: InMemoryClient, leader: Node) -> None:
    client.command(leader, admin_wire.RaiseLevel(KEYSPACE))
    client.execute(GRANT, LEASED)


def test_a_renewal_needs_no_log_entry(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """The lease lasts its time to live from then on. An unknown lease gets 0."""
    cluster.run(6 * SECOND)
    applied = leader.replica.last_applied
    renewal = w.renewal_of(lease_name(8) + lease_name(7))
    assert client.ask(leader, renewal, w.RenewalAnswer).ttls_ms == (0, 10_000)
    cluster.run(10 * SECOND)
    assert (keys_count(cluster), leader.replica.last_applied) == (2, applied)
    cluster.run(SECOND // 2)
    assert keys_count(cluster) == 0


def test_only_a_leader_with_a_majority_renews(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """Another leader may already be counting."""
    refused = client.ask(cluster.follower(), RENEWAL, w.RequestRefused)
    assert refused.reason is w.RefusalReason.NOT_LEADER
    cluster.cut_off.add(leader.identity.name)
    assert not client.send(leader, RENEWAL)
    cluster.run(5 * SECOND)
    assert only(client.take(leader), w.RequestRefused).reason is w.RefusalReason.NOT_LEADER


def test_a_lease_does_not_end_while_its_renewal_waits(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """The time starts again when the request arrives."""
    cluster.run(END_US - 1)
    leader.replica.handle(
        [], [ReceivedRequest(client.origin, RENEWAL, client.cluster)], cluster.now_us
    )
    cluster.now_us += 2
    leader.replica.handle([], [], cluster.now_us)
    cluster.deliver()
    assert only(client.take(leader), w.RenewalAnswer).ttls_ms == (10_000,)
    assert keys_count(cluster) == 2


def test_a_proposed_expiry_leaves_the_renewal_to_the_log() -> None:
    """The expiry may still be committed. After a renewal in the log it would change nothing."""
    state = enabled()
    expiry = LeaseExpiry(state, LogWork(1))
    expiry.lead()
    execute(state, GRANT)
    proposals(expiry, 0)
    assert proposals(expiry, 2 * END_US)
    renewal = expiry.begin_renewal(RENEWAL, 2 * END_US)
    assert expiry.finish_renewal(renewal, 2 * END_US) == (0, state.store.revision, (None,))
    execute(state, k.KeepLease(7))
    assert expiry.finish_renewal(renewal, 2 * END_US) == (0, state.store.revision, (10_000,))


def test_a_renewal_is_not_answered_in_a_later_term() -> None:
    """The replica no longer knows which expiries it has proposed."""
    expiry = LeaseExpiry(enabled(), LogWork(1))
    expiry.lead()
    renewal = expiry.begin_renewal(RENEWAL, 0)
    expiry.stop()
    assert expiry.finish_renewal(renewal, 0) is None
    expiry.lead()
    assert expiry.finish_renewal(renewal, 0) is None


def test_a_renewal_is_accepted_when_other_reads_are_refused(
    client: InMemoryClient, leader: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Overload must not end leases."""
    monkeypatch.setattr(read_requests, "PENDING_READS_MAXIMUM", 0)
    refused = client.ask(leader, w.LeaseRequest(1, 7, None), w.RequestRefused)
    assert refused.reason is w.RefusalReason.OVERLOADED
    assert client.ask(leader, RENEWAL, w.RenewalAnswer).ttls_ms == (10_000,)


def test_the_largest_renewal_fits_into_a_datagram() -> None:
    """So does its answer. More names, or a part of one, are invalid."""
    names = lease_name(7) * w.RENEWALS_MAXIMUM
    most = INTEGER_MAXIMUM
    request = w.renewal_of(names)._replace(request=most)
    answer = w.RenewalAnswer(most, most, (LEASE_TTL_MS_MAXIMUM,) * w.RENEWALS_MAXIMUM)
    assert decode_request(encode_message(request)) == request
    assert max(len(encode_message(request)), len(encode_message(answer))) <= BODY_BYTES_MINIMUM
    for invalid in (names + lease_name(7), names[1:]):
        with pytest.raises(DecodeError):
            decode_request(encode_message(w.renewal_of(invalid)))
