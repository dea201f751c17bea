"""The outcomes that matter for a `BoundWrite`: a conflict, and the refusal of a retry."""

from raftudp.client.results import Executed, Renewed, Swapped, Transacted, Value
from raftudp.errors import ClientError, OutcomeUnknown


def is_conflict(outcome: Value | ClientError) -> bool:
    """Whether the store has executed a write, and refused it because of what it holds."""
    if isinstance(outcome, Executed):
        return bool(outcome.receipt.failure) or not all(outcome.receipt.succeeded)
    return isinstance(outcome, Swapped | Transacted | Renewed) and not outcome


def conflict_lost(subject: str = "a key") -> OutcomeUnknown:
    """Build the error for a change that had a conflict in an earlier recovery epoch."""
    return OutcomeUnknown(
        f"result unknown: the cluster was recovered or replaced while {subject} was being changed,"
        " so an earlier attempt may have been done. Read the key to check",
        "",
    )
