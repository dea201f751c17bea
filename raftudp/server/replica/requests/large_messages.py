"""Sends and receives client messages that are too large for one datagram, in parts.

If the memory for answers is used up, new ones are dropped. Their clients ask again.
"""

import heapq
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, cast

from raftudp.core.congestion.path import NEVER
from raftudp.core.congestion.runs import Run, piece_of
from raftudp.core.congestion.shared_uplink import SharedUplink
from raftudp.core.store.work import BYTES_PER_KEY, work_of
from raftudp.errors import EncodeError
from raftudp.formats.wire.client_messages import (
    Called,
    CalledBatch,
    Part,
    PartsArrived,
    WriteAnswer,
)
from raftudp.formats.wire.codec import encode_message
from raftudp.formats.wire.part_sender import PartSender
from raftudp.formats.wire.parts import (
    DEFERRAL_US,
    FIRST_DEFERRABLE,
    FIRST_TRANSFER,
    PartReceiver,
    Unacknowledged,
    first_part,
)
from raftudp.limits import (
    MESSAGE_BYTES_MAXIMUM,
    TRANSFER_BYTES_MAXIMUM,
    TRANSFER_BYTES_PER_PEER_MAXIMUM,
    TRANSFERS_MAXIMUM,
)
from raftudp.server.replica.received import AnswerTo, Origin
from raftudp.server.replica.requests.range_requests import Series
from raftudp.server.replica.response_batcher import ResponseBatcher, encoding_work
from raftudp.server.replica.scheduling.alarms import Alarm
from raftudp.server.replica.scheduling.budget import WorkBudget

ANSWERED_US: Final = 1_000_000
"""How long a repeated request is ignored after its client has acknowledged a large answer to it.
The client has probably repeated the request while the answer was on its way.
"""
RUN_WORK: Final = 12
"""The fixed units of work to send or receive one `Part` of a large message, or one `Run` of
consecutive parts. The work for each datagram and for the bytes is added.
"""
DATAGRAM_WORK: Final = 1
"""The units of work for each datagram with a part of a large message, not counting its bytes."""
LISTS_PER_CLIENT_MAXIMUM: Final = 64
"""The maximum number of range reads whose pages are sent to one client at a time. Further ones are
dropped, and the client asks again.
"""
_WRITE_RESULTS: Final = frozenset({WriteAnswer, Called, CalledBatch})


class DeferredAcknowledgement(NamedTuple):
    """The acknowledgement of a complete write, which is sent if its answer is not in time."""

    transfer: int
    due_us: int


def parts_work(parts: Part | Run) -> int:
    """The units of work to send or receive a part or a run."""
    part, _, numbers = piece_of(parts)
    return work_of(RUN_WORK + DATAGRAM_WORK * len(numbers), len(part.data))


class _Client:
    """The large answers on their way to one client process. The object is kept while it is idle,
    because its sender has measured the network path.
    """

    def __init__(self, origin: Origin, body_bytes: int) -> None:
        self.origin = origin
        self.sender = PartSender(body_bytes)
        self.lists: OrderedDict[int, Series] = OrderedDict()
        """The iterator over the remaining pages of each range read, by request number. It reads
        them from the store on demand.
        """
        self.requests_of: dict[int, Sequence[int]] = {}
        """The numbers of the requests that each unfinished transfer (one message sent in parts)
        answers, by transfer number.
        """
        self.latest_transfer: dict[int, int] = {}
        """The number of the latest transfer (one message sent in parts) that answers each request,
        by request number. `LargeMessages.note_request` returns True for these requests.
        """
        self.answered: deque[tuple[int, Sequence[int], int]] = deque()
        """The large answers that the client has recently acknowledged in full, oldest first.
        Each item has the time of completion, the request numbers and the transfer number."""
        self.due_us = NEVER

    def is_answered(self, request: int, now_us: int) -> bool:
        """Whether an answer to this request is on its way, or has just arrived."""
        while self.answered and now_us - self.answered[0][0] >= ANSWERED_US:
            _, old_requests, transfer = self.answered.popleft()
            for old_request in old_requests:
                if self.latest_transfer.get(old_request) == transfer:
                    del self.latest_transfer[old_request]
        return request in self.latest_transfer or request in self.lists

    def note_transfer(self, transfer: int, requests: Sequence[int]) -> None:
        """Record which requests a transfer answers."""
        self.requests_of[transfer] = requests
        self.latest_transfer.update(dict.fromkeys(requests, transfer))

    @property
    def wants_page(self) -> bool:
        """Whether the next page of a list is needed to keep the link busy."""
        return bool(self.lists) and not self.sender.unsent_bytes


class LargeMessages:
    """All messages that one replica sends and receives in parts."""

    def __init__(
        self, responses: ResponseBatcher, body_bytes: Callable[[Origin], int], budget: WorkBudget
    ) -> None:
        """`body_bytes` returns the maximum size of an encoded message in one datagram to a
        client.
        """
        self._responses = responses
        self._budget = budget
        self._body_bytes = body_bytes
        self._receiver = PartReceiver()
        self._unacknowledged: Unacknowledged[Origin] = Unacknowledged()
        self.deferred: Final[OrderedDict[Origin, DeferredAcknowledgement]] = OrderedDict()
        """The acknowledgements that wait for the answer to a write, the earliest first."""

        self._clients: OrderedDict[bytes, _Client] = OrderedDict()
        """The state of each client, by process, the least recently used first."""
        self._timers: list[tuple[int, bytes]] = []
        """A heap of (time at which a client must be served, its process ID). An entry is obsolete
        if its time differs from the client's `due_us`.
        """
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `acknowledge` and `take_parts` must be called."""
        self._uplink = SharedUplink()
        self._transfer = 0
        self._outgoing_count = 0
        self.outgoing_bytes = 0
        """The total size of the large answers that are still being sent."""

    def _deadline_us(self) -> int:
        due_us = self._unacknowledged.due_us
        if self._timers:
            due_us = min(due_us, self._timers[0][0])
        if self.deferred:
            earliest = next(iter(self.deferred.values()))
            due_us = min(due_us, earliest.due_us)
        return due_us

    def is_due(self, now_us: int) -> bool:
        """Whether `take_parts` may have something to do."""
        return now_us >= self.alarm.due_us

    # ---- requests

    def receive_part(self, origin: Origin, parts: Part | Run, now_us: int) -> bytes | None:
        """Receive one part of a large request, or a `Run` of consecutive parts. Returns the whole
        message if this call completes it, and otherwise None. Raises DecodeError if the parts
        contradict earlier ones.
        """
        body = self._receiver.receive(origin.process, parts, now_us)
        part = first_part(parts)
        if origin in self.deferred:  # its parts would count as lost once later ones have arrived
            self._end_deferral(origin, now_us)

        if body is not None and part.transfer >= FIRST_DEFERRABLE:
            self._unacknowledged.discard(origin, part.transfer)
            self.deferred[origin] = DeferredAcknowledgement(part.transfer, now_us + DEFERRAL_US)
            self.alarm.reset()
            return body

        self._unacknowledged.add(origin, part.transfer, len(part.data), now_us)
        if body is not None:  # the result may follow at once, and would end the client's transfer
            self._unacknowledged.make_due(now_us)
        self.alarm.set(self._unacknowledged.due_us)
        return body

    def _end_deferral(self, origin: Origin, now_us: int) -> None:
        transfer, _ = self.deferred.pop(origin)
        self._unacknowledged.add(origin, transfer, 0, now_us)
        self._unacknowledged.make_due(now_us)

    def note_answers(self, answers: Sequence[AnswerTo]) -> None:
        """Drop the deferred acknowledgements that these answers replace."""
        for origin, answer in answers:
            if type(answer) in _WRITE_RESULTS:
                self.deferred.pop(origin, None)
        self.alarm.reset()

    def acknowledge(self, now_us: int) -> None:
        """Acknowledge the parts that have arrived, if that is due."""
        while self.deferred:
            origin, deferred = next(iter(self.deferred.items()))
            if now_us < deferred.due_us:
                break
            self._end_deferral(origin, now_us)

        if now_us < self._unacknowledged.due_us:
            return
        for origin, transfers in self._unacknowledged.take().items():
            for acknowledgement in self._receiver.acknowledgements(origin.process, transfers):
                self._responses.add(origin, acknowledgement)

    # ---- answers

    def send(self, origin: Origin, requests: Sequence[int], body: bytes, now_us: int) -> None:
        """Send an encoded answer to requests for which `note_request` has returned False."""
        client = self._client_for(origin)
        if client is not None and self._has_room(client, len(body)):
            self._add(client, requests, body, now_us)
            self._wake(client, now_us)

    def note_request(self, origin: Origin, request: int, now_us: int) -> bool:
        """Send further parts to the address of this request. Returns whether it has a large answer
        already, which is on its way or has just arrived.
        """
        client = self._clients.get(origin.process)
        if client is None:
            return False
        client.origin = origin  # it may have another address now
        return client.is_answered(request, now_us)

    def is_under_way(self, origin: Origin, request: int) -> bool:
        """Whether a large answer to this request is not acknowledged yet."""
        client = self._clients.get(origin.process)
        return client is not None and client.latest_transfer.get(request) in client.requests_of

    def accepts(self, origin: Origin, request: int, now_us: int) -> bool:
        """Whether a large answer to this request would be accepted for sending now. If not, the
        caller need not read the data from the store.
        """
        if self.note_request(origin, request, now_us):
            return False
        has_room = self._has_room(self._clients.get(origin.process), MESSAGE_BYTES_MAXIMUM)
        if not has_room:
            self._budget.count_dropped()
        return has_room

    def send_pages(self, origin: Origin, request: int, pages: Series, now_us: int) -> None:
        """Send the pages of a list. Each is taken from `pages` when the link has room for it."""
        is_answered = self.note_request(origin, request, now_us)
        if is_answered:
            return

        client = self._client_for(origin)
        if client is not None and len(client.lists) < LISTS_PER_CLIENT_MAXIMUM:
            client.lists[request] = pages
            self._wake(client, now_us)

    def drop_pages(self) -> None:
        """Abandon the unread pages of all range reads. Their clients will ask again."""
        for client in self._clients.values():
            client.lists.clear()

    def receive_acknowledgement(
        self, origin: Origin, acknowledgement: PartsArrived, now_us: int
    ) -> None:
        """Record which parts of large answers a client has received, and schedule further
        sending.
        """
        client = self._clients.get(origin.process)
        if client is not None:
            client.origin = origin
            client.sender.acknowledge(acknowledgement, now_us)
            self._wake(client, now_us)

    def take_parts(
        self, allowance: int, now_us: int, *, may_read: bool
    ) -> tuple[list[AnswerTo], int]:
        """Returns the parts to send now, and the units of work used. Pages of lists are read
        from the store only if `may_read`."""
        taken: list[AnswerTo] = []
        served: list[_Client] = []
        timers = self._timers
        room = allowance

        while timers and timers[0][0] <= now_us and room > 0:
            due_us, process = heapq.heappop(timers)
            client = self._clients.get(process)
            if client is None or client.due_us != due_us:
                continue

            client.due_us = NEVER
            served.append(client)
            self._note_ended(client, now_us)
            room -= RUN_WORK

            self._resize(client, now_us)
            if client.wants_page and may_read:
                room -= self._add_page(client, room, now_us)
            if client.sender:
                client.sender.ask_for_turn(self._uplink, now_us)

            size = client.sender.body_bytes
            bytes_maximum = room * BYTES_PER_KEY * size // (size + DATAGRAM_WORK * BYTES_PER_KEY)
            runs_maximum = max(room // RUN_WORK, 1)
            parts = client.sender.take_parts(now_us, max(bytes_maximum, 1), runs_maximum)
            self._note_ended(client, now_us)
            if not client.sender:
                self._uplink.release(client.sender.path)

            # A run stands for its parts.
            taken += [AnswerTo(client.origin, cast("Part", one)) for one in parts]
            room -= sum(map(parts_work, parts))

        self.alarm.reset()
        for client in served:
            due_us = now_us if client.wants_page else client.sender.next_deadline_us()
            self._wake(client, max(due_us, now_us + 1))
        return taken, allowance - room

    def _resize(self, client: _Client, now_us: int) -> None:
        """Adapt the size of the parts to the current datagram size of the client's path."""
        body_bytes = self._body_bytes(client.origin)
        if body_bytes != client.sender.body_bytes:
            renumbered = client.sender.resize(body_bytes, lambda: self._number(now_us), now_us)
            for old, new in renumbered.items():
                client.note_transfer(new, client.requests_of.pop(old))

    def _client_for(self, origin: Origin) -> _Client | None:
        """The state of a client; None if there is no room for another one."""
        client = self._clients.get(origin.process)
        if client is None:
            if len(self._clients) >= TRANSFERS_MAXIMUM:
                idle = (key for key, one in self._clients.items() if one.due_us == NEVER)
                dropped = self._clients.pop(next(idle, b""), None)
                if dropped is None:
                    return None
            client = self._clients[origin.process] = _Client(origin, self._body_bytes(origin))

        self._clients.move_to_end(origin.process)
        client.origin = origin
        return client

    def _has_room(self, client: _Client | None, size_bytes: int) -> bool:
        own_bytes = 0 if client is None else client.sender.size_bytes
        return (
            self._outgoing_count < TRANSFERS_MAXIMUM
            and self.outgoing_bytes + size_bytes <= TRANSFER_BYTES_MAXIMUM
            and own_bytes + size_bytes <= TRANSFER_BYTES_PER_PEER_MAXIMUM
        )

    def _number(self, now_us: int) -> int:
        """Allocate the number of a new transfer. The number is based on the current time, so that
        it stays unique when this process starts another instance.
        """
        self._transfer = max(self._transfer + 1, FIRST_TRANSFER + now_us)
        return self._transfer

    def _add(self, client: _Client, requests: Sequence[int], body: bytes, now_us: int) -> None:
        self._resize(client, now_us)
        message = client.sender.add(self._number(now_us), body, now_us)
        client.note_transfer(message.transfer, requests)
        self._outgoing_count += 1
        self.outgoing_bytes += len(body)

    def _add_page(self, client: _Client, allowance: int, now_us: int) -> int:
        """Read and send the next page of one of this client's range reads, in round-robin order. If
        the memory for large answers is used up, that range read is dropped. Returns the units of
        work used.
        """
        request, pages = client.lists.popitem(last=False)
        if not self._has_room(client, MESSAGE_BYTES_MAXIMUM):
            return 0

        work = 0
        for step in pages:
            if not isinstance(step, int):
                try:
                    self._add(client, (request,), encode_message(step), now_us)
                except EncodeError as error:
                    self._responses.add_failure(client.origin, step, error)
                    return work
                if not step.is_last:
                    client.lists[request] = pages
                return work + encoding_work(step)
            work += step
            if work >= allowance:
                client.lists[request] = pages
                break
        return work

    def _note_ended(self, client: _Client, now_us: int) -> None:
        for message in client.sender.take_ended():
            self._outgoing_count -= 1
            self.outgoing_bytes -= message.size_bytes
            requests = client.requests_of.pop(message.transfer)
            if message.is_complete:
                client.answered.append((now_us, requests, message.transfer))
            else:  # the client is silent
                for request in requests:
                    client.latest_transfer.pop(request, None)
                client.lists.clear()

    def _wake(self, client: _Client, when_us: int) -> None:
        if when_us < client.due_us:
            client.due_us = when_us
            heapq.heappush(self._timers, (when_us, client.origin.process))
            self.alarm.set(when_us)
