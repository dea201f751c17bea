"""Collects the facts for a diagnosis that only the replicas' parent process knows."""

from collections.abc import Callable, Sequence

from raftudp.diagnosis.evidence import LocalProcesses
from raftudp.operations.local.process_failure import ProcessFailure


def process_evidence(
    stopped: Sequence[str],
    failure_of: Callable[[str], ProcessFailure | None],
    set_aside: Sequence[str],
    *,
    has_disks: bool,
) -> LocalProcesses:
    """Which replicas have ended, and why."""
    failures = {}
    for name in stopped:
        if failure := failure_of(name):
            failures[name] = failure

    return LocalProcesses(
        stopped,
        has_disks,
        {name: failure.text for name, failure in failures.items()},
        [name for name, failure in failures.items() if failure.is_permanent],
        set_aside,
    )
