"""Adjusts a client's command with what only the leader knows, before the command is proposed."""

from collections.abc import Callable
from typing import Final

from raftudp.core.store.commands import (
    Operation,
    PutWithTtl,
    Transaction,
)
from raftudp.core.store.keys.commands import (
    AdvanceRevision,
)
from raftudp.core.store.keys.revisions import revision_by_clock
from raftudp.core.store.restores.commands import SwitchRestore
from raftudp.formats.encoding.records import with_operation
from raftudp.limits import (
    INTEGER_MAXIMUM,
    LOCK_PREFIX,
    TOKEN_MINIMUM_MAXIMUM,
)
from raftudp.server.replica.received import Origin
from raftudp.server.replica.requests.lock_queues import LockQueues


class WritePreparation:
    """Brings the time of day and the queues of locks to the commands that are `is_prepared`."""

    def __init__(self, lock_queues: LockQueues, time_of_day_us: Callable[[], int]) -> None:
        self.lock_queues: Final = lock_queues
        self._time_of_day_us = time_of_day_us

    def prepare(self, origin: Origin, data: bytes, operation: Operation, now_us: int) -> bytes:
        """Return the encoded command to propose, with the leader's adjustments.

        Fencing tokens and revision advances get a minimum from the time of day. An attempt to take
        a lock that is reserved for queued clients is changed so that it fails. The lock queues
        learn which keys a transaction deletes.
        """
        if type(operation) is Transaction:
            self.lock_queues.expect_releases(operation.deletes, now_us)
        elif type(operation) is PutWithTtl:
            self.lock_queues.early.confirm(origin, operation.key, now_us)
            is_attempt = operation.expected == 0 and operation.key.startswith(LOCK_PREFIX)
            if is_attempt and self.lock_queues.is_reserved(operation.key, now_us):
                # No key has this revision. So the attempt fails, and its client joins the queue.
                failing = operation._replace(expected=INTEGER_MAXIMUM)
                return with_operation(data, failing)
            return self._with_time(data, operation)
        elif type(operation) is SwitchRestore:
            clock_revision = revision_by_clock(self._time_of_day_us())
            switch = operation._replace(clock_revision=clock_revision)
            return with_operation(data, switch)
        elif type(operation) is AdvanceRevision:
            clock_revision = revision_by_clock(self._time_of_day_us())
            timed = AdvanceRevision(max(operation.minimum, clock_revision))
            return with_operation(data, timed)
        return data

    def _with_time(self, data: bytes, operation: PutWithTtl) -> bytes:
        """Return the encoded command, with the minimum of its fencing token raised to the time of
        day if it asks for a token. Tokens thus keep rising even after a loss of data, or in a new
        cluster.
        """
        if operation.token_minimum is None:
            return data
        minimum = max(operation.token_minimum, self._time_of_day_us())
        minimum = min(minimum, TOKEN_MINIMUM_MAXIMUM)
        operation = operation._replace(token_minimum=minimum)
        return with_operation(data, operation)
