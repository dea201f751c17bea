"""The service Watch: many watches on one stream. Each is a reader of the server's feed."""

from __future__ import annotations

import asyncio
from collections import deque
from typing import Final, NamedTuple

from raftudp.client.keys import Compacted, KeyValue, RangeWatch
from raftudp.common.quick import new_tuple
from raftudp.errors import ClientError, InvalidRequest
from raftudp.etcd import failures
from raftudp.etcd.answer_formats import fill_item
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import EtcdError, etcd_error
from raftudp.etcd.messages import Proto, pb
from raftudp.etcd.streams import MessageStream, until_first_ends
from raftudp.limits import HTTP_SMALL_BYTES, KEY_BYTES_MAXIMUM, KIB, MIB
from raftudp.serving.change_feed import OVERHEAD_BYTES, Batch, ChangeFeed, FeedReader, bytes_of
from raftudp.serving.responses import HttpError
from raftudp.serving.turns import CALL_WORK, MESSAGE_WORK, pieces, work_of
from raftudp.store.keys.changes import KeyChange
from raftudp.store.keys.intervals import NO_END

NO_WATCH: Final = -1
"""The ID in a response that is about no single watch."""
UNSENT_BYTES_MAXIMUM: Final = 256 * KIB
UNSENT_BYTES_PER_WATCH: Final = 2 * KIB
"""A stream may have this much more for each watch, so that an event for all of them fits."""
RESPONSES_MAXIMUM: Final = 128
"""So many are sent together."""
READERS_MAXIMUM: Final = 64
"""So many watches of one stream read by themselves at a time."""
FRAGMENT_BYTES: Final = MIB
PROGRESS_INTERVAL_S: Final = 10.0
"""How often a quiet watch gets its revision, if it has asked for that."""
CHECK_INTERVAL_S: Final = 2.0
RETRY_S: Final = 0.2
JOIN_RETRY_S: Final = 0.005
"""The pause of a watch that has all events of its replica, if the feed is further already."""


async def watch(caller: EtcdCaller, stream: MessageStream) -> None:
    """Serve one stream of etcd's `Watch.Watch`, which can carry many watches."""
    await _Watches(caller, stream).run()


class _Watch(FeedReader):
    """One watch of a stream. It is in the feed, or waits for its turn to read by itself."""

    may_change_numbers = False  # so one that starts far in the future can wait in the feed

    def __init__(self, watches: _Watches, watch_id: int, request: Proto, current: int) -> None:
        after = request.start_revision - 1 if request.start_revision else current
        super().__init__(watches.feed, (request.key, request.range_end), after)
        self.id = watch_id
        self.request = request
        self._watches = watches
        # Only the store knows whether an earlier revision is compacted.
        self._is_new = after < current
        self.was_quiet = True

    def start(self, current: int) -> None:
        """Join the feed, or begin to catch up."""
        if self._is_new or not self.join(current):
            self.catch_up()

    def open_source(self) -> RangeWatch:
        is_new, self._is_new = self._is_new, False
        return self._watches.caller.space.watch(
            *self.key_range, after=self.revision, with_previous=self.request.prev_kv, is_new=is_new
        )

    def has_room_for(self, batch: Batch) -> bool:
        return self._watches.has_room_for(batch)

    def post(self, batch: Batch, after: int) -> None:
        self._watches.post_events(_Delivery(self, batch, after))

    def catch_up(self) -> None:
        self._watches.catch_up(self)


class _Delivery(NamedTuple):
    """Events for one watch. They are encoded when they are sent."""

    watch: _Watch
    batch: Batch
    after: int
    """The watch has the events up to this revision already."""


def _work_of_change(change: KeyChange) -> int:
    return work_of(bytes_of(change), 2)


class _Watches:
    """All watches of one stream."""

    def __init__(self, caller: EtcdCaller, stream: MessageStream) -> None:
        self.caller = caller
        self.feed: ChangeFeed = caller.shared.feed
        self._stream = stream
        self._running: dict[int, _Watch] = {}
        self._behind: deque[_Watch] = deque()
        self._readers: set[asyncio.Task[None]] = set()
        self._quota = caller.shared.watch_quota
        self._next_id = 0
        self._unsent: deque[tuple[Proto | _Delivery, int]] = deque()
        self._posted_batch: Batch | None = None
        self._unsent_bytes = 0
        self._posted = asyncio.Event()
        self._sent = asyncio.Event()
        self._progress_requests: asyncio.Queue[int] = asyncio.Queue(1)
        self._failures: asyncio.Queue[Exception] = asyncio.Queue()

    async def run(self) -> None:
        """Serve the stream until the caller ends it."""
        try:
            await until_first_ends(
                self._send_all(),
                self._receive_all(),
                self._answer_progress_requests(),
                self._notify_of_progress(),
                self._check_cluster(),
                self._raise_failure(),
                self.caller.wait_for_end(),
            )
        finally:
            for reader in self._readers:
                reader.cancel()
            for watch_id in [*self._running]:
                self._stop(watch_id)

    # -- responses --------------------------------------------------------------------------------

    def response(self, watch_id: int, revision: int, **fields: object) -> Proto:
        """A new response."""
        response = self.caller.response(pb.WatchResponse, revision)
        response.watch_id = watch_id
        for name, value in fields.items():
            setattr(response, name, value)
        return response

    def post(self, response: Proto) -> None:
        """Send a response after all that were posted before."""
        self._add_unsent(response, OVERHEAD_BYTES)

    def post_events(self, delivery: _Delivery) -> None:
        """The same for events. Those that the previous delivery has too take no more memory."""
        is_shared, self._posted_batch = delivery.batch is self._posted_batch, delivery.batch
        size = 0 if is_shared else delivery.batch.size_bytes
        self._add_unsent(delivery, OVERHEAD_BYTES + size)

    def _add_unsent(self, unsent: Proto | _Delivery, size: int) -> None:
        self._unsent.append((unsent, size))
        self._unsent_bytes += size
        self._posted.set()

    def has_room_for(self, batch: Batch) -> bool:
        """Whether the caller reads fast enough for these events too."""
        return batch is self._posted_batch or self._has_room

    @property
    def _has_room(self) -> bool:
        room = UNSENT_BYTES_MAXIMUM + UNSENT_BYTES_PER_WATCH * len(self._running)
        return self._unsent_bytes < room

    async def wait_for_room(self) -> None:
        """Wait until the caller has read enough for more responses."""
        while not self._has_room:
            self._sent.clear()
            await self._sent.wait()

    async def _send_all(self) -> None:
        while await self._posted.wait():
            self._posted.clear()
            while self._unsent:
                await self._send_some()
            self._posted_batch = None

    async def _send_some(self) -> None:
        """Send small responses together, or one that has many or large events."""
        share, count = self.caller.share, min(len(self._unsent), RESPONSES_MAXIMUM)
        await share.take(MESSAGE_WORK * count)
        responses: list[Proto] = []
        freed_bytes = made_bytes = 0
        while count and made_bytes < HTTP_SMALL_BYTES:
            unsent, size = self._unsent.popleft()
            made = await self._encode(unsent) if isinstance(unsent, _Delivery) else [unsent]
            responses += made
            made_bytes += sum([each.ByteSize() for each in made])
            freed_bytes, count = freed_bytes + size, count - 1
        if responses:
            await self.caller.confirm()
            await self._stream.send(*responses)
        self._unsent_bytes -= freed_bytes
        self._sent.set()

    async def _encode(self, delivery: _Delivery) -> list[Proto]:
        """One response, its fragments, or none if the filters leave no event."""
        running, batch, after = delivery
        request, size = running.request, 0
        responses: list[Proto] = []
        # One transaction may have put a key and then deleted it. Both name the key before it.
        before_revision: dict[tuple[bytes, int], KeyValue | None] = {}
        for piece, work in pieces(batch.changes, _work_of_change):
            if work > MESSAGE_WORK:
                await self.caller.share.take(work)
            for key, value, revision, created, version, lease, previous in piece:
                before, is_deletion = None, value is None
                if request.prev_kv:
                    before = before_revision.setdefault((key, revision), previous)
                # The filters NOPUT and NODELETE have the numbers of the types that they remove.
                if revision <= after or is_deletion in request.filters:
                    continue
                if size >= FRAGMENT_BYTES:
                    responses[-1].fragment, size = True, 0
                if not responses or responses[-1].fragment:
                    responses.append(self.response(running.id, batch.revision))
                message = responses[-1].events.add(type=int(is_deletion))
                item = new_tuple(KeyValue, (key, value or b"", created, revision, version, lease))
                fill_item(message.kv, item)
                if before is not None and previous is not None:
                    fill_item(message.prev_kv, before)
                size += message.ByteSize() if request.fragment else 0
        running.was_quiet &= not responses
        return responses

    # -- watches that are behind ------------------------------------------------------------------

    def catch_up(self, behind: _Watch) -> None:
        """Let a watch read by itself until it can join the feed. Such watches take turns."""
        self._behind.append(behind)
        if len(self._readers) < READERS_MAXIMUM:
            self._readers.add(asyncio.create_task(self._read_for_all()))

    async def _read_for_all(self) -> None:
        try:
            while self._behind:
                await self._read_for(self._behind.popleft())
        except Exception as error:
            self._failures.put_nowait(error)
        finally:
            self._readers.discard(asyncio.current_task())

    async def _read_for(self, behind: _Watch) -> None:
        await self.wait_for_room()
        if behind.is_stopped:
            return
        await self.caller.share.take(CALL_WORK)
        try:
            async with self.caller.shared.catch_up_slots:
                pause_s = JOIN_RETRY_S if await behind.read(wait=False) else 0
        except Compacted as error:
            if not behind.is_stopped:
                self._cancel(behind.id, 0, compact_revision=error.revision)
            return
        except InvalidRequest:
            raise
        except ClientError:
            pause_s = RETRY_S  # a watch outlasts the failures of the cluster
        if not behind.is_in_feed:
            await asyncio.sleep(pause_s)
            self._behind.append(behind)

    # -- requests ---------------------------------------------------------------------------------

    async def _receive_all(self) -> None:
        while requests := await self._stream.receive():
            current = await self.caller.space.revision()
            for request in requests:
                await self.caller.share.take(2 * MESSAGE_WORK)
                await self.wait_for_room()
                match request.WhichOneof("choice"):
                    case "create_request":
                        self._create(request.create_request, current)
                    case "cancel_request":
                        self._cancel(request.cancel_request.watch_id, current)
                    case "progress_request":
                        if self._progress_requests.full():
                            self._progress_requests.get_nowait()  # one answer serves both
                        self._progress_requests.put_nowait(current)
                    case _:
                        pass  # etcd ignores it too
        await asyncio.Event().wait()  # the watches go on after the last request

    def _create(self, request: Proto, current: int) -> None:
        request.key = request.key or b"\0"
        if (reason := self._refusal(request)) is not None:
            fields = {"created": True, "canceled": True, "cancel_reason": reason}
            self.post(self.response(NO_WATCH, current, **fields))
            return
        watch_id = request.watch_id
        if not watch_id:
            while self._next_id in self._running:
                self._next_id += 1
            watch_id, self._next_id = self._next_id, self._next_id + 1
        self.post(self.response(watch_id, current, created=True))
        new = self._running[watch_id] = _Watch(self, watch_id, request, current)
        new.start(current)

    def _refusal(self, request: Proto) -> str | None:
        """Why a watch is not created. Otherwise it takes its part of the server's limit."""
        key, end = request.key, request.range_end
        try:
            self.caller.may_read(key, end)
            # A range can begin or end just after the longest key.
            if max(len(key), len(end)) > KEY_BYTES_MAXIMUM + bool(end):
                return EtcdError(*failures.TOO_LARGE).cancel_reason
            if end not in (b"", NO_END) and end <= key:
                return "mvcc: watcher range is empty"
            if request.watch_id and request.watch_id in self._running:
                return "mvcc: duplicate watch ID provided on the WatchStream"
            self._quota.take(1, self.caller.token.name)
        except EtcdError as error:
            return error.cancel_reason
        except HttpError as error:
            return etcd_error(error).cancel_reason
        return None

    async def _raise_failure(self) -> None:
        raise await self._failures.get()

    def _cancel(self, watch_id: int, revision: int, **fields: object) -> None:
        if watch_id in self._running:
            self._stop(watch_id)
            self.post(self.response(watch_id, revision, canceled=True, **fields))

    def _stop(self, watch_id: int) -> None:
        self._running.pop(watch_id).stop()
        self._quota.give_back(1, self.caller.token.name)

    # -- progress and health ----------------------------------------------------------------------

    async def _answer_progress_requests(self) -> None:
        """The answer is for all watches: each must have sent all events up to its revision, and no
        later one. Otherwise a caller that connects again would miss or repeat events.
        """
        while True:
            wanted = await self._progress_requests.get()
            while self._running:
                watches = self._running.values()
                if self.feed.revision >= wanted and all(each.is_current for each in watches):
                    self.post(self.response(NO_WATCH, self.feed.revision))
                    break
                await self.feed.advanced.wait()

    async def _notify_of_progress(self) -> None:
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)
            for each in [*self._running.values()]:
                await self.caller.share.take(MESSAGE_WORK if each.request.progress_notify else 1)
                await self.wait_for_room()
                if each.request.progress_notify and each.was_quiet and each.is_current:
                    self.post(self.response(each.id, self.feed.revision))
                each.was_quiet = True

    async def _check_cluster(self) -> None:
        client, known = self.caller.server.client, None
        while True:
            if known is not None and client.cluster_id not in (None, known):
                # The revisions of a cluster that was created anew may be lower.
                current = await self.caller.space.revision()
                for watch_id in [*self._running]:
                    self._cancel(watch_id, current, compact_revision=max(current, 1))
            known = client.cluster_id or known
            await asyncio.sleep(CHECK_INTERVAL_S)
            if self.caller.origin.requires_leader:
                await self.caller.space.revision()
