"""Limits the calls of a gateway that are not lasting: how many are open, and how many run."""

from __future__ import annotations

from typing import Final

from raftudp.client.slots import Slots
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.shared.quota import Quota
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.turns import CALL_WORK, Share, Turns
from raftudp.limits import (
    ETCD_GATEWAY_CALLS_MAXIMUM,
    ETCD_OPEN_CALLS_MAXIMUM,
    ETCD_WAITING_BYTES_MAXIMUM,
    KIB,
)

WORK_WITHOUT_TURNS: Final = 96 * CALL_WORK
"""While the running calls have so little work together, turns would only divide their batches."""
FEW_CALLS: Final = 4
"""A connection can always have so many, so that other callers can't lock it out."""
SOME_CALLS: Final = 32
"""A connection with fewer is not refused because others leave their calls open."""
CALL_BYTES: Final = 5 * KIB
"""About how much memory a call takes, without its request."""


class CallLimits:
    """Counts the open and the running calls. `earlier_calls` is how many calls of its connection
    were running when a call arrived.
    """

    def __init__(self) -> None:
        self.work = 0
        """The work of the running calls."""
        self.open_calls = 0
        """Without streams, but with those that wait for their callers."""
        self.answers = Share(Turns())
        """Calls that are done have a budget of their own, so that new ones never delay them."""
        self._slots = Slots(ETCD_GATEWAY_CALLS_MAXIMUM)
        self._waiting = Quota(
            ETCD_WAITING_BYTES_MAXIMUM * 4 // 3,
            "bytes of waiting calls",
            token_maximum=ETCD_WAITING_BYTES_MAXIMUM,
        )

    def open(self, earlier_calls: int) -> None:
        """Count a call in `open_calls`. Raises HttpError."""
        if self.open_calls >= ETCD_OPEN_CALLS_MAXIMUM and earlier_calls >= SOME_CALLS:
            text = f"this gateway has reached its limit of {ETCD_OPEN_CALLS_MAXIMUM:,} open calls"
            raise HttpError(429, f"{text}: read the answers to earlier calls first")
        self.open_calls += 1

    def take_slot_now(self, caller: EtcdCaller, earlier_calls: int) -> bool:
        """Whether a call may run. It gets a slot, if it needs one."""
        if earlier_calls >= FEW_CALLS:
            if not self._slots.acquire_now():
                return False
            caller.slots = self._slots
        return True

    async def wait_for_slot(self, caller: EtcdCaller, request_bytes: int, token_name: str) -> None:
        """Wait until a call may run."""
        # Go's client does not repeat a call after `too many requests`. So it waits, if it can.
        with self._waiting.use(CALL_BYTES + request_bytes, token_name):
            await self._slots.acquire()
        caller.slots = self._slots
