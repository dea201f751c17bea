"""Checks each linearizable read of keys at the moment when its client gets the result.

The check knows nothing of how the leader was confirmed. So it also covers a read for which the
core grants no read index, because the client asks the confirmers itself.
"""

from typing import NamedTuple

from raftudp.client.requests import ClientOperation, Get, ListKeys, ReadRange
from raftudp.client.results import Found, Listing, RangeKeys, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import ClientError
from raftudp.limits import LOCK_PREFIX, RIGHTS_PREFIXES
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.epoch_record import is_before
from raftudp.simulation.checks.violations import Violation


class _BegunRead(NamedTuple):
    operation: ClientOperation
    cluster: Cluster
    """The newest recovery epoch that was open when the read began."""
    revision: int
    """The revision of that epoch that the read must see."""


class CurrentReads:
    """Checks that the reads of one session see all that any replica had applied when they began.
    That includes every acknowledged write.
    """

    def __init__(self, client: str, checks: Checks) -> None:
        self._client = client
        self._checks = checks
        self._begun: dict[int, _BegunRead] = {}

    def begin(self, handle: int, operation: ClientOperation) -> None:
        """Record what an operation must see, if it is a linearizable read of the present keys."""
        newest = self._checks.newest
        if newest is None or not _reads_present_keys(operation):
            return

        revision = newest.applied_revision
        if isinstance(operation, Get) and operation.key.startswith((LOCK_PREFIX, *RIGHTS_PREFIXES)):
            # While it applies a restore, the leader answers for those of these keys that stay as
            # they are (`SwitchLookahead`). A follower may have a higher revision by then.
            revision = newest.leader_revision
        self._begun[handle] = _BegunRead(operation, newest.cluster, revision)

    def complete(self, handle: int, value: Value | ClientError, cluster: Cluster | None) -> None:
        """Raise Violation if a read ends with old data. `cluster` is the epoch that answered."""
        begun = self._begun.pop(handle, None)
        if begun is None or not isinstance(value, Found | Listing | RangeKeys):
            return

        read = f"{begun.operation} of {self._client}"
        if is_before(self._checks.epoch_records, cluster, begun.cluster):
            raise Violation(
                "old epoch",
                f"{cluster} answers {read}, which began after {begun.cluster} had opened",
            )

        revision = value.current if isinstance(value, RangeKeys) else value.applied_index
        if cluster in (begun.cluster, None) and revision < begun.revision:
            raise Violation(
                "stale read",
                f"{read} saw the revision {revision}, but {begun.revision} was applied before it"
                " began",
            )


def _reads_present_keys(operation: ClientOperation) -> bool:
    if isinstance(operation, ListKeys | ReadRange):
        return not (operation.stale or operation.revision)
    return isinstance(operation, Get) and not operation.stale
