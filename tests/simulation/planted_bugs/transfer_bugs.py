"""Planted bugs in large requests and answers."""

from collections.abc import Callable

from raftudp.client.session.range_reads import PendingRange
from raftudp.client.session.roster import AnswerSource
from raftudp.client.session.writes import PendingWrite, Writes
from raftudp.core.store.keys.visibility import View
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise
from raftudp.formats.wire.client_messages import RangePage, RangePages
from raftudp.formats.wire.part_sender import OutgoingParts, PartSender
from raftudp.server.replica.requests import range_requests
from raftudp.simulation.planted_bugs.planting import SHORT, STUCK, bug, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.schedules import transfer_schedules

_read = range_requests._read
_resize = PartSender.resize


@bug(
    "parts-sent-after-not-done",
    ["not done"],
    script=transfer_schedules.write_given_up_in_a_shared_message,
)
@replaces(Writes, "_forget_attempts_of")
def _keep_sending(self: Writes, write: PendingWrite) -> None:
    """A client keeps sending a multi-part message that contains an abandoned write, as long as
    another write in the message is still wanted.
    """
    for attempt in list(write.attempts.values()):
        attempt.drop(write)
        if not attempt.writes:
            self._forget_attempt(attempt)


@bug(
    "large-parts-forgotten",
    ["not done"],
    script=transfer_schedules.write_sent_again_in_smaller_parts,
)
@replaces(OutgoingParts, "begin_again")
def _forget_earlier_copy(self: OutgoingParts, transfer: int, part_bytes: int) -> None:
    """A client that splits a message again into smaller parts forgets that the larger parts, which
    it has already sent, may still arrive.
    """
    self._cut(transfer, part_bytes)


@bug("parts-not-cut-again", [STUCK], script=transfer_schedules.path_shrinks_within_a_write)
@replaces(PartSender, "resize")
def _resize_only_new_messages(
    self: PartSender, body_bytes: int, next_transfer: Callable[[], int], now_us: int
) -> dict[int, int]:
    """A sender resends lost parts of a message in their original size, although the path now
    carries only smaller datagrams.
    """
    self.body_bytes = body_bytes
    return {}


@bug(
    "parts-of-two-sizes-in-one-transfer",
    [STUCK],
    script=transfer_schedules.path_shrinks_within_a_write,
)
@replaces(PartSender, "resize")
def _keep_the_transfer(
    self: PartSender, body_bytes: int, next_transfer: Callable[[], int], now_us: int
) -> dict[int, int]:
    """A message that is split again into parts of another size keeps its transfer number, so the
    new parts contradict the earlier parts.
    """
    return _resize(self, body_bytes, iter(list(self._messages)).__next__, now_us)


@bug("pages-in-order-of-arrival", ["list"], script=transfer_schedules.pages_of_two_series)
@replaces(PendingRange, "receive")
def _append_each_page(self: PendingRange, _: AnswerSource, page: RangePage, now_us: int) -> None:
    """A client that reads a key range appends each page to its result, without checking that the
    page begins where the previous page ended.
    """
    self._add(page, now_us)


@bug(
    "list-mixes-moments",
    ["list"],
    settings=SHORT._replace(seconds=2, rate=20, faults=(Fault.CROWDS,)),
)
@replaces(range_requests, "_read")
def _read_present_keys(
    state: ReplicatedState, view: View, wanted: RangePages, *, counts: bool
) -> Stepwise[RangePage]:
    """Each page of a `Crowd` client's key listing is read at the current revision, instead of the
    revision of the first page.
    """
    is_affected = not wanted.for_etcd and wanted.fetch.key.startswith(b"c")
    asked = wanted._replace(revision=0) if is_affected else wanted
    page = yield from _read(state, view, asked, counts=counts)
    return page._replace(revision=wanted.revision or page.revision)
