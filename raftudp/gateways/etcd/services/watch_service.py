"""etcd's Watch service. One stream carries many watches, which get their events from the gateway's
shared change feed.
"""

import asyncio
import time
from collections import OrderedDict
from typing import Final

from raftudp.core.store.keys.intervals import NO_END
from raftudp.errors import ClientError, Compacted, InvalidRequest
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.context.open_streams import OpenStream
from raftudp.gateways.etcd.context.watch_sources import JOIN_RETRY_S, RETRY_S, Missing
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import EtcdError, etcd_error
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import Arrival, MessageStream
from raftudp.gateways.etcd.services.watch_events import encode_watch_id, form_of
from raftudp.gateways.etcd.services.watch_outbox import Outbox, watch_response
from raftudp.gateways.shared.change_feed import Batch, FeedReader
from raftudp.gateways.shared.key_ranges import KeyRange
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.turns import CALL_WORK, MESSAGE_WORK, pieces
from raftudp.limits import KEY_BYTES_MAXIMUM

NO_WATCH: Final = -1
"""The `watch_id` of a response that belongs to no single watch: the refusal to create one, or the
progress of the whole stream.
"""
BURST_S: Final = 0.02
"""Maximum gap between a stream's requests to create watches that still counts as one burst. Within
a burst, new watches use the gateway's known revision instead of asking the cluster. This saves a
round trip per watch for Go's client, which waits for each watch before it creates the next.
"""
READERS_MAXIMUM: Final = 64
"""Maximum number of tasks per stream that read changes from the replicas for watches that lag
behind the gateway's shared change feed.
"""
PROGRESS_INTERVAL_S: Final = 10.0
"""Interval at which a watch with `progress_notify` is sent the current revision, if it had no
events in that interval and has caught up.
"""


async def watch(caller: EtcdCaller, stream: MessageStream) -> None:
    """Serve one stream of etcd's `Watch.Watch`, which can carry many watches."""
    await _Watches(caller, stream).run()


class _Watch(FeedReader):
    """One watch of a stream. It gets its changes from the gateway's shared feed, or reads them from
    the replicas while it is behind that feed.
    """

    __slots__ = (
        "_outbox",
        "_was_quiet",
        "_watches",
        "encoded_id",
        "form",
        "id",
        "is_new",
        "wants_progress",
    )

    may_change_numbers = False  # lets a watch that starts far in the future wait in the feed

    def __init__(
        self, watches: _Watches, watch_id: int, key_range: KeyRange, request: Proto, current: int
    ) -> None:
        start = request.start_revision
        after = start - 1 if start else current
        super().__init__(watches.feed, key_range, after)
        self._watches = watches
        self._outbox = watches.outbox
        self.id = watch_id
        self.form = form_of(request, is_json=not watches.caller.origin.is_grpc)
        self.encoded_id = encode_watch_id(watch_id, self.form)
        self.is_new: bool = after < current
        """Whether the watch starts at a past revision and has not read from a replica yet. It must
        do so first, because only the replicas know whether that revision is compacted.
        """
        self.wants_progress: bool = request.progress_notify
        self._was_quiet = True

    def note_read(self) -> None:
        """Record that a replica has answered a read for this watch."""
        self.is_new = False

    def note_events_sent(self) -> None:
        """Record that the watch has had events in the present interval of progress reports."""
        self._was_quiet = False

    def end_progress_interval(self) -> bool:
        """Begin the next interval of progress reports. Returns whether the last had no events."""
        was_quiet = self._was_quiet
        self._was_quiet = True
        return was_quiet

    def has_room_for(self, batch: Batch) -> bool:
        outbox = self._outbox
        return outbox.has_room_for(batch) and outbox.of_connection.has_room(batch.reading)

    def post(self, batch: Batch, after: int) -> None:
        self._outbox.post_events(self, batch, after)

    def catch_up(self) -> None:
        self._watches.catch_up(self)


class _Watches:
    """All watches of one stream."""

    def __init__(self, caller: EtcdCaller, stream: MessageStream) -> None:
        self.caller = caller
        self.feed = caller.shared.feed
        self.outbox = Outbox(caller, stream)
        self._stream = stream
        self._open = OpenStream(
            caller.token, caller.origin.address, requires_leader=caller.origin.requires_leader
        )
        self._latest = caller.shared.streams.latest
        self._burst_ends_s = 0.0
        self._settled: int | None = None
        """The revision at which the present batch of requests began to wait for the connection's
        writes. None before that. Later writes get higher revisions, so one wait serves the batch.
        """
        self._running: dict[int, _Watch] = {}
        self._next_id = 0
        self._behind: OrderedDict[_Watch, None] = OrderedDict()
        self._reader_count = 0
        self._progress_requests = 0
        """Number of progress requests that are not answered yet."""
        self._notifies = False
        self._has_all_requests = False

    async def run(self) -> None:
        """Serve the stream until the caller ends it, or until nothing more can happen on it."""
        self._open.start(self.outbox.send_all())
        self._open.start(self._receive_all())
        try:
            await self.caller.shared.streams.serve(self._open, on_new_cluster=self._cancel_all)
        finally:
            for watch_id in list(self._running):
                self._stop(watch_id)
            self.outbox.close()

    # -- requests ---------------------------------------------------------------------------------

    async def _receive_all(self) -> None:
        while not self._has_all_requests:
            self._has_all_requests = not await self._handle(await self._stream.receive())
        self._end_if_unused()

    def _end_if_unused(self) -> None:
        """If the caller has sent its last request and no watch is left, end the stream once its
        responses are sent.
        """
        # Watches go on after the caller's last request. Java's client cancels its watch, sends no
        # more, and never resets the stream.
        if self._has_all_requests and not self._running:
            self._open.start(self.outbox.wait_until_sent(), is_last=True)

    async def _handle(self, requests: list[Proto]) -> bool:
        """Handle requests to create a watch, cancel a watch or report progress. Returns whether
        there were any requests. This is a separate method so that the requests are freed before the
        stream waits for more.
        """
        is_recent = time.monotonic() < self._burst_ends_s
        self._settled = None

        for request in requests:
            await self.caller.share.take(2 * MESSAGE_WORK)
            if self.outbox.room_bytes <= 0:
                await self.outbox.wait_for_room()

            arrival = self._stream.take_arrival()
            match request.WhichOneof("choice"):
                case "create_request":
                    start = await self._start_of(
                        request.create_request, arrival, is_recent=is_recent
                    )
                    is_recent = True
                    self._burst_ends_s = time.monotonic() + BURST_S
                    response = self._create(request.create_request, start)
                    if len(requests) == 1:  # the caller probably waits for this response
                        await self.outbox.send(response)
                    else:
                        self.outbox.post(response)
                case "cancel_request":
                    self._cancel(request.cancel_request.watch_id, self._latest.revision)
                case "progress_request" if self._running:
                    self._progress_requests += 1
                    if self._progress_requests == 1:
                        self._open.start(self._answer_progress_requests())
                case _:
                    pass  # etcd ignores such a request too
        return bool(requests)

    async def _start_of(self, request: Proto, arrival: Arrival, *, is_recent: bool) -> int:
        """Return the revision that counts as current for a new watch, and renew the caller's rights
        for it. With `is_recent`, the cluster is not asked for its revision.
        """
        if not is_recent:
            await self._latest.refresh(requires_leader=self._open.requires_leader)

        start = self._latest.revision
        if not request.start_revision:
            if self._settled is None:
                self._settled = start
                await self.caller.shared.writes.part_of(self.caller.share).wait_for_running()
            start = min(self._settled, arrival.first_change - 1)

        await self.caller.take_new_rights()
        return min(start, self._latest.revision)  # the cluster may have been replaced meanwhile

    def _create(self, request: Proto, current: int) -> Proto:
        """Create a watch, and return the response that confirms or refuses it. The response must be
        sent or queued before any other task runs, so that it precedes the watch's events.
        """
        response = self.caller.response(pb.WatchResponse, current)
        response.created = True
        key_range = (request.key or b"\0", request.range_end)
        watch_id = request.watch_id

        if (reason := self._admit(request, *key_range)) is not None:
            response.watch_id = NO_WATCH
            response.canceled = True
            response.cancel_reason = reason
            return response

        if not watch_id:
            while self._next_id in self._running:
                self._next_id += 1
            watch_id = self._next_id
            self._next_id += 1

        new = self._running[watch_id] = _Watch(self, watch_id, key_range, request, current)
        self.outbox.grow_for_watch()
        if new.is_new or not new.join(current):
            self.catch_up(new)

        if new.wants_progress and not self._notifies:
            self._notifies = True
            self._open.start(self._notify_of_progress())

        response.watch_id = watch_id
        return response

    def _admit(self, request: Proto, key: bytes, end: bytes) -> str | None:
        """Count a new watch in the quota and return None, or return the reason to refuse it."""
        if request.start_revision < 0:
            return failures.COMPACTED[1]

        try:
            self.caller.require_watch_right(key, end)
            # A range can begin or end just after the longest key.
            bytes_maximum = KEY_BYTES_MAXIMUM + 1 if end else KEY_BYTES_MAXIMUM
            if max(len(key), len(end)) > bytes_maximum:
                return EtcdError(*failures.TOO_LARGE).cancel_reason
            if end not in (b"", NO_END) and end <= key:
                return "mvcc: watcher range is empty"
            if request.watch_id and request.watch_id in self._running:
                return "mvcc: duplicate watch ID provided on the WatchStream"
            self.caller.shared.watch_quota.take(1, self.caller.token.name)
        except EtcdError as error:
            return error.cancel_reason
        except HttpError as error:
            return etcd_error(error).cancel_reason
        return None

    def _cancel(self, watch_id: int, revision: int, compact_revision: int = 0) -> None:
        if watch_id in self._running:
            self._stop(watch_id)
            response = watch_response(self.caller, watch_id, revision)
            response.canceled = True
            response.compact_revision = compact_revision
            self.outbox.post(response)
            self._end_if_unused()

    def _cancel_all(self) -> None:
        current = self._latest.revision
        for watch_id in list(self._running):
            self._cancel(watch_id, current, compact_revision=max(current, 1))

    def _stop(self, watch_id: int) -> None:
        stopped = self._running.pop(watch_id)
        stopped.stop()
        self._behind.pop(stopped, None)
        self.outbox.shrink_for_watch()
        self.caller.shared.watch_quota.give_back(1, self.caller.token.name)

    # -- watches that are behind ------------------------------------------------------------------

    def catch_up(self, behind: _Watch) -> None:
        """Queue a lagging watch for direct reads from the replicas, until it can join the shared
        feed. Lagging watches are served round-robin.
        """
        self._behind[behind] = None
        self._add_reader()

    def _add_reader(self) -> None:
        """Start another task that reads changes for lagging watches, if there are any and the limit
        on such tasks allows it.
        """
        # A caller that does not keep up needs only one such task.
        most = READERS_MAXIMUM if self.outbox.room_bytes > 0 else 1
        if self._behind and self._reader_count < most:
            self._reader_count += 1
            self._open.start(self._read_for_all())

    async def _read_for_all(self) -> None:
        while self._behind:
            await self.outbox.wait_for_room()
            await self.caller.share.take(CALL_WORK)
            if not self._behind:
                break

            behind, _ = self._behind.popitem(last=False)
            if pause_s := await self._read_for(behind):
                await asyncio.sleep(pause_s)

            if not (behind.is_in_feed or behind.is_stopped):
                self._behind[behind] = None
            if pause_s is None:
                break
            self._add_reader()
        self._reader_count -= 1

    async def _read_for(self, behind: _Watch) -> float | None:
        """Read changes for a lagging watch, and return the pause in seconds before its next read.
        Returns None if the outbox has filled up meanwhile and other tasks are reading too: the
        events are then dropped, and the calling task should end.
        """
        form = behind.form
        missing = Missing(behind.key_range, behind.revision, form.with_previous, behind.is_new)
        try:
            async with self.outbox.of_connection.turn_to_read() as has_room:
                batch = await self.caller.shared.catch_ups.read(missing)
        except Compacted as error:
            if not behind.is_stopped:
                self._cancel(behind.id, 0, compact_revision=error.revision)
            return 0
        except InvalidRequest:
            raise
        except ClientError:
            return RETRY_S  # a watch outlasts the failures of the cluster

        behind.note_read()
        if batch.changes and self._reader_count > 1 and not self.outbox.has_room_for(batch):
            return None
        if batch.changes and not (has_room or self.outbox.of_connection.has_room(batch.reading)):
            return 0  # its next read waits for room
        behind.take_own(batch)
        return 0 if behind.is_in_feed or batch.reading.has_more else JOIN_RETRY_S

    # -- progress ---------------------------------------------------------------------------------

    async def _answer_progress_requests(self) -> None:
        """Answer the requests for progress."""
        # The answer is for all watches: each must have sent all events up to its revision, and no
        # later one. Otherwise a caller that connects again would miss or repeat events.
        while count := self._progress_requests:  # one answer serves all that have arrived
            await self._latest.refresh(requires_leader=self._open.requires_leader)
            wanted = 0 if self._latest.is_late else self._latest.revision
            await self.outbox.wait_for_room()

            while self._running:
                await self.caller.share.take(1 + len(self._running) // MESSAGE_WORK)
                others = [each for each in self._running.values() if not each.is_current]
                if self._running and not others and self.feed.revision >= wanted:
                    self.outbox.post(watch_response(self.caller, NO_WATCH, self.feed.revision))
                    break

                await self.feed.advanced.wait()
                for each in others:  # each join wakes this task, so check one watch at a time
                    while not (each.is_current or each.is_stopped):
                        await self.feed.advanced.wait()
            self._progress_requests -= count

    async def _notify_of_progress(self) -> None:
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)

            wanting = [each for each in self._running.values() if each.wants_progress]
            for piece, work in pieces(wanting, lambda _: MESSAGE_WORK):
                await self.caller.share.take(work)
                await self.outbox.wait_for_room()
                for each in piece:
                    was_quiet = each.end_progress_interval()
                    if was_quiet and each.is_current:
                        self.outbox.post(watch_response(self.caller, each.id, self.feed.revision))
