"""Limits how many short calls a gateway has open, and how many of them run at a time. Streams and
waits for locks have limits of their own.
"""

import asyncio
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
"""The load up to which calls bypass the fair scheduler (`Turns`), measured as the total estimated
cost of the running calls. Under such a light load, scheduling would only break up batches of calls.
"""
FEW_CALLS: Final = 4
"""Number of calls that a connection may run regardless of the gateway's limit on running calls, so
that other connections can't lock it out.
"""
SOME_CALLS: Final = 32
"""Number of calls that a connection may open even if the gateway is at its limit of open calls."""
CALL_BYTES: Final = 5 * KIB
"""About how much memory a call takes, without its request."""


class CallLimits:
    """Counts and limits a gateway's open and running unary calls.

    The methods' parameter `earlier_calls` is the number of calls that were already running on the
    same connection when the new call arrived.
    """

    def __init__(self) -> None:
        self.work = 0
        """The estimated processor cost of all running calls, in the units of work of `Turns`."""
        self.open_calls = 0
        """Number of unary calls that have passed their token check and not ended, including those
        whose callers are still sending or reading. Streams and waits for locks don't count.
        """
        self.answers = Share(Turns())
        """The share of event-loop time for sending answers. It has its own scheduler, so that new
        calls never delay answers.
        """
        self._slots = Slots(ETCD_GATEWAY_CALLS_MAXIMUM)
        self._waiting = Quota(
            ETCD_WAITING_BYTES_MAXIMUM * 4 // 3,
            "bytes of waiting calls",
            token_maximum=ETCD_WAITING_BYTES_MAXIMUM,
        )

    def open(self, earlier_calls: int) -> None:
        """Count a call in `open_calls`. Raises HttpError if the gateway is at its limit of open
        calls, unless `earlier_calls` is below `SOME_CALLS`.
        """
        if self.open_calls >= ETCD_OPEN_CALLS_MAXIMUM and earlier_calls >= SOME_CALLS:
            text = f"this gateway has reached its limit of {ETCD_OPEN_CALLS_MAXIMUM:,} open calls"
            raise HttpError(429, f"{text}: read the answers to earlier calls first")
        self.open_calls += 1

    def close(self, work: int) -> None:
        """Undo `open` for a call that has ended, and remove its `work` from the gateway's load."""
        self.open_calls -= 1
        self.work -= work

    def take_turn(self, share: Share, work: int) -> asyncio.Future[None] | None:
        """Ask the scheduler for `work` units from a connection's `share`, and add them to the
        gateway's load. Returns a future to await if the call must wait, and otherwise None.

        A waiting call joins the scheduler's queue here, not later in its task. Otherwise a busy
        connection could use up another iteration's budget before that task starts.
        """
        self.work += work
        if self.work <= WORK_WITHOUT_TURNS or share.turns.take_now(work):
            return None
        return share.queue(work)

    def add_work(self, work: int) -> None:
        """Add `work` to the gateway's load, without asking the scheduler."""
        self.work += work

    def remove_work(self, work: int) -> None:
        """Remove `work` from the gateway's load, for a call that stays open but no longer runs."""
        self.work -= work

    def take_slot_now(self, caller: EtcdCaller, earlier_calls: int) -> bool:
        """Try to admit a call without waiting, and return whether it may run. If its connection was
        running at least `FEW_CALLS` calls, it must get one of the gateway's slots for running
        calls.
        """
        if earlier_calls >= FEW_CALLS:
            if not self._slots.acquire_now():
                return False
            caller.hold_slot(self._slots)
        return True

    async def wait_for_slot(
        self, caller: EtcdCaller, request_bytes: int, token_name: str | None
    ) -> None:
        """Wait until a call may run."""
        # Go's client does not repeat a call after `too many requests`. So it waits, if it can.
        with self._waiting.use(CALL_BYTES + request_bytes, token_name):
            await self._slots.acquire()
        caller.hold_slot(self._slots)
