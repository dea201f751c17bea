"""Keeps a new replica from becoming Ready if its memory is too small for the store.

Such a replica may hold one copy of the data, but runs out of memory when it sends a snapshot. A
rollout would make it send one to the next new replica, and two members would be down at once.
A failing readiness probe stops the rollout before that. The replica still votes and serves.
"""

import logging
from typing import Final

from raftudp.common.sizes import size_text
from raftudp.formats.wire.replica_states import READY, ReplicaState
from raftudp.server.runtime.log.telemetry import Telemetry

FITTING_PERCENT: Final = 125
"""The size of the largest store that fits into the memory twice, as a percentage of the default
data limit. It follows from `machine_memory.SHARE_PERCENT`. A full store, which may exceed its limit
a little, stays below it.
"""
WHAT_TO_DO: Final = (
    "restart it with a higher memory limit (on Kubernetes, raise the limit in the chart's values or"
    " the StatefulSet), or delete keys"
)


class MemoryCheck:
    """Compares the store with the data limit until the replica has been Ready once.

    A later failure would not stop a rollout in time, and could hit all replicas together.
    """

    def __init__(self, telemetry: Telemetry, *, is_data_limit_given: bool) -> None:
        self._telemetry = telemetry
        # A limit that the user has set says nothing about the memory.
        self._has_passed = is_data_limit_given
        self._is_logged = False

    def shortage(self, state: ReplicaState, store_bytes: int, limit_bytes: int) -> str | None:
        """Return why a replica in the state `ready` must fail its readiness probe, and what to do.
        Return None in all other cases. The first failure is logged.
        """
        if self._has_passed or state != READY:
            return None
        if store_bytes * 100 <= limit_bytes * FITTING_PERCENT:
            self._has_passed = True
            return None

        message = (
            f"{self._telemetry.subject} has too little memory, so its readiness probe fails. The"
            f" store takes {size_text(store_bytes)}, but its memory allows a data limit of only"
            f" {size_text(limit_bytes)}."
        )
        if not self._is_logged:
            self._is_logged = True
            self._telemetry.log_event(
                logging.ERROR,
                "too_little_memory",
                message=message,
                what_to_do=WHAT_TO_DO,
                data_memory_bytes=store_bytes,
                data_bytes_maximum=limit_bytes,
            )

        return f"{message} To repair this, {WHAT_TO_DO}."
