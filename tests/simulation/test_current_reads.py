"""The check of a read at its completion finds old data, and accepts what a read may return."""

from unittest.mock import Mock

import pytest

from raftudp.client.requests import ClientOperation, Get, ListKeys, ReadRange
from raftudp.client.results import Found, Listing, RangeKeys, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys.commands import GetRange
from raftudp.limits import LOCK_PREFIX
from raftudp.simulation.checks.current_reads import CurrentReads
from raftudp.simulation.checks.epoch_record import EpochRecord
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.schedules.scripted_cluster import CLUSTER

OLD_EPOCH = CLUSTER
EPOCH = CLUSTER._replace(epoch=CLUSTER.epoch + 1)
APPLIED = 7
RANGE = GetRange(b"key", b"")


def complete(operation: ClientOperation, value: Value, cluster: Cluster = EPOCH) -> None:
    """Check a read that begins at the revision `APPLIED`, and ends after further writes."""
    newest = EpochRecord(EPOCH, applied_revision=APPLIED, leader_revision=APPLIED - 2)
    checks = Mock(newest=newest, epoch_records=(EpochRecord(OLD_EPOCH), newest))
    reads = CurrentReads("client", checks)

    reads.begin(1, operation)
    newest.applied_revision += 10
    reads.complete(1, value, cluster)


def result_at(operation: ClientOperation, revision: int) -> Value:
    if isinstance(operation, Get):
        return Found(None, revision)
    if isinstance(operation, ListKeys):
        return Listing((), revision, revision, EPOCH)
    return RangeKeys(Mock(), revision, revision, (), 0)


@pytest.mark.parametrize("read", [Get(b"key"), ListKeys(), ReadRange(RANGE)])
def test_a_read_must_see_what_was_applied_when_it_began(read: ClientOperation) -> None:
    complete(read, result_at(read, APPLIED))

    with pytest.raises(Violation, match="stale read"):
        complete(read, result_at(read, APPLIED - 1))
    with pytest.raises(Violation, match="old epoch"):
        complete(read, result_at(read, APPLIED), OLD_EPOCH)


@pytest.mark.parametrize(
    "read", [Get(b"key", stale=True), ListKeys(stale=True), ListKeys(revision=1)]
)
def test_a_read_may_ask_for_old_data(read: ClientOperation) -> None:
    complete(read, result_at(read, 1))


def test_the_read_of_a_lock_must_see_what_a_leader_had_applied() -> None:
    read = Get(LOCK_PREFIX + b"name")
    complete(read, result_at(read, APPLIED - 2))

    with pytest.raises(Violation, match="stale read"):
        complete(read, result_at(read, APPLIED - 3))
