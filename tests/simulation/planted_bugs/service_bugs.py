"""Planted bugs in the job queue, in `increment` and in `update`."""

from contextlib import suppress
from typing import Any

from raftudp.client import calls, counting
from raftudp.client.client_base import ClientState
from raftudp.client.queues.job_search import JobSearch
from raftudp.client.queues.queue_keys import JobClaim, JobOffer, QueueKeys, _claim_of
from raftudp.client.results import Executed
from raftudp.client.session import fast_path
from raftudp.client.session.writes import WriteSession
from raftudp.core.store.keys.commands import Compare, Increment, Txn
from raftudp.core.store.keys.counters import from_receipt
from raftudp.errors import LeaseNotFound
from raftudp.formats.wire.client_messages import Answer, Called, CalledBatch
from raftudp.simulation.applications.records import COUNTER
from raftudp.simulation.planted_bugs.planting import STUCK, bug, replaces
from tests.simulation.schedules.service_schedules import (
    disturbed_answers,
    failing_workers,
    late_removal,
    restore_of_claims,
)

_compare_and_set = calls.compare_and_set
_called = fast_path._called
_remove = QueueKeys.remove


@bug("claim-outlives-its-job", [STUCK], script=restore_of_claims)
@replaces(JobSearch, "_check_lease")
async def _trust_the_lease(_search: JobSearch) -> None:
    """An idle worker keeps renewing a lease to which a restore has attached a job's claim, so no
    worker runs that job.
    """


@bug("lost-job-is-finished", ["finish"], script=failing_workers)
@replaces(QueueKeys, "_is_valid")
def _without_conditions(_queue: QueueKeys[Any], _claim: JobClaim) -> tuple[Compare, ...]:
    """A worker finishes a job without checking that it still has the claim, even after a long
    pause.
    """
    return ()


@bug("update-overwrites", ["counter"], script=failing_workers)
@replaces(calls, "compare_and_set")
def _set(key: bytes, expected: calls.Expected, value: bytes, ttl: float | None = None) -> object:
    """The write of `update` does not compare the value that was read."""
    if key == COUNTER:
        return calls.transact(put={key: value})
    return _compare_and_set(key, expected, value, ttl)


@bug("increment-takes-any-answer", ["counter"], script=disturbed_answers)
@replaces(fast_path, "_called")
def _with_any_sequence(answer: Answer, writes: WriteSession, write: Any, sequence: int) -> object:
    """The client's fast path mistakes a late answer to an earlier command for the answer to the
    current `increment`.
    """
    first = answer.answers[0] if isinstance(answer, CalledBatch) else answer
    if isinstance(first, Called) and isinstance(write, Increment):
        sequence = first.sequence
    return _called(answer, writes, write, sequence)


@bug("forgotten-increment-repeated", ["counter"], script=disturbed_answers)
@replaces(counting, "_by_command")
async def _loop_after_failure(state: ClientState, command: Increment, timeout_s: float) -> object:
    """`increment` adds again if the replicas no longer have the result of its command."""
    receipt = (await calls.run(state, command, Executed, timeout_s)).receipt
    return None if receipt.failure else from_receipt(receipt.numbers[0])


@bug("removal-ignores-the-claim", ["claim"], script=late_removal)
@replaces(QueueKeys, "remove")
async def _remove_and_claim(
    queue: QueueKeys[Any], claim: JobClaim, offer: JobOffer | None, idle_lease: int | None
) -> tuple[bool, JobClaim | None]:
    """A worker that claims its next job removes its finished job without checking that it still has
    that job's claim.
    """
    if offer is not None:
        with suppress(LeaseNotFound):
            txn = Txn((), (*queue._deletions(claim), offer.txn))
            return True, _claim_of(offer, await queue.state.keyspace.execute(txn, None))
    return await _remove(queue, claim, None, idle_lease)
