"""Planted bugs in the job queue and in `update`."""

from __future__ import annotations

from typing import Any

from raftudp.client import calls
from raftudp.client.queues.job_search import JobSearch
from raftudp.client.queues.queue_keys import JobClaim, QueueKeys
from raftudp.core.store.keys.commands import Compare
from raftudp.simulation.applications.records import COUNTER
from raftudp.simulation.planted_bugs.planting import STUCK, bug, replaces
from raftudp.simulation.schedules.service_schedules import failing_workers, restore_of_claims

_compare_and_set = calls.compare_and_set


@bug("claim-outlives-its-job", [STUCK], script=restore_of_claims)
@replaces(JobSearch, "_check_lease")
async def _trust_the_lease(_search: JobSearch) -> None:
    """An idle worker keeps renewing a lease to which a restore has attached a claim."""


@bug("lost-job-is-finished", ["finish"], script=failing_workers)
@replaces(QueueKeys, "_is_valid")
def _without_conditions(_queue: QueueKeys[Any], _claim: JobClaim) -> tuple[Compare, ...]:
    """A worker finishes a job without a comparison, also after a long pause."""
    return ()


@bug("update-overwrites", ["counter"], script=failing_workers)
@replaces(calls, "compare_and_set")
def _set(key: bytes, expected: calls.Expected, value: bytes, ttl: float | None = None) -> object:
    """The write of `update` does not compare the value that was read."""
    if key == COUNTER:
        return calls.transact(put={key: value})
    return _compare_and_set(key, expected, value, ttl)
