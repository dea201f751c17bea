"""Deletes claims that can't expire, such as imported ones. Their jobs would never run again."""

from __future__ import annotations

from math import inf
from typing import Any, Final

from raftudp.client.queues.queue_keys import QueueKeys

CHECK_INTERVAL_S: Final = 10.0
"""Seconds between two checks for claims that can't expire. A check lists all claims, so it is rarer
than a survey.
"""


class EndlessClaims:
    """The checks of one call of `work`."""

    def __init__(self) -> None:
        self.due_s = -inf
        self._checked = 0
        """The revision up to which all claims were checked, and are known to expire."""

    async def drop(self, queue: QueueKeys[Any]) -> None:
        self.due_s = queue.surroundings.monotonic_s() + CHECK_INTERVAL_S
        self._checked = await queue.drop_endless_claims(self._checked)
