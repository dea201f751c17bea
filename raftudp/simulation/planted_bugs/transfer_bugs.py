"""Planted bugs in large requests and answers."""

from __future__ import annotations

from raftudp.client.session.range_reads import PendingList
from raftudp.client.session.roster import Source
from raftudp.client.session.writes import PendingWrite, Writes
from raftudp.simulation.planted_bugs.planting import bug, replaces
from raftudp.simulation.schedules import transfer_schedules
from raftudp.wire.client_messages import ListPage


@bug(
    "parts-sent-after-not-done",
    ["not done"],
    script=transfer_schedules.write_given_up_in_a_shared_message,
)
@replaces(Writes, "_forget_attempts_of")
def _keep_sending(self: Writes, write: PendingWrite) -> None:
    """A message in parts is sent on as long as one of its writes is wanted."""
    for attempt in list(write.attempts.values()):
        attempt.drop(write)
        if not attempt.writes:
            self._forget_attempt(attempt)


@bug("pages-in-order-of-arrival", ["list"], script=transfer_schedules.pages_of_two_series)
@replaces(PendingList, "receive")
def _append_each_page(self: PendingList, _: Source, page: ListPage, now_us: int) -> None:
    """A client adds each page to its list, wherever the page begins."""
    if (read := self._page_of(page)) is not None:
        self._add(read, now_us)
