"""Deletes workers' claims on jobs if those claims can't expire, for example after an import. The
claimed jobs would otherwise never run again.
"""

from math import inf
from typing import Any, Final

from raftudp.client.queues.queue_keys import QueueKeys

CHECK_INTERVAL_S: Final = 10.0
"""The shortest time, in seconds, between two checks for job claims that have neither a lease nor a
time to live. A check lists all claims, so it runs less often than a worker counts the queue's keys.
"""


class EndlessClaims:
    """Finds and deletes job claims that can't expire, for one call of `work`."""

    def __init__(self) -> None:
        self.due_s = -inf
        self._checked = 0
        """The revision up to which job claims have been checked for a lease or time to live. The
        next check examines only newer claims.
        """

    async def drop(self, queue: QueueKeys[Any]) -> None:
        self.due_s = queue.surroundings.monotonic_s() + CHECK_INTERVAL_S
        self._checked = await queue.drop_endless_claims(self._checked)
