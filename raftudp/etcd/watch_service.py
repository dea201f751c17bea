"""The service Watch: many watches on one stream.

A watch reads by itself until it has caught up, and then joins the server's feed. If its caller
reads too slowly, it leaves the feed. So the memory for a caller is limited.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

from raftudp.client.keyspace import Compacted, Event, KeyValue
from raftudp.errors import ClientError, InvalidRequest
from raftudp.etcd import failures
from raftudp.etcd.change_feed import ChangeFeed
from raftudp.etcd.etcd_caller import EtcdCaller
from raftudp.etcd.failures import EtcdError, etcd_error
from raftudp.etcd.key_ranges import NO_END
from raftudp.etcd.kv_service import fill_item
from raftudp.etcd.messages import Proto, pb
from raftudp.etcd.streams import MessageStream, until_first_ends
from raftudp.gateway.responses import HttpError
from raftudp.limits import KEY_BYTES_MAXIMUM, KIB, MIB

NO_WATCH: Final = -1
"""The ID in a response that is about no single watch."""
UNSENT_BYTES_MAXIMUM: Final = 256 * KIB
FRAGMENT_BYTES: Final = MIB
PROGRESS_INTERVAL_S: Final = 10.0
"""How often a quiet watch gets its revision, if it has asked for that."""
CHECK_INTERVAL_S: Final = 2.0
RETRY_S: Final = 0.2


async def watch(caller: EtcdCaller, stream: MessageStream) -> None:
    """Serve one stream of etcd's `Watch.Watch`, which can carry many watches."""
    await _Watches(caller, stream).run()


class _Watch:
    """One watch of a stream."""

    def __init__(self, watches: _Watches, watch_id: int, request: Proto, current: int) -> None:
        self.id = watch_id
        self.key: bytes = request.key
        self.end: bytes = request.range_end
        self.request = request
        self._watches = watches
        self._feed = watches.feed
        self._revision: int = request.start_revision - 1 if request.start_revision else current
        """The events up to here were sent. In the feed, so were those up to the feed's revision."""
        self.is_in_feed = False
        self.was_quiet = True
        self._has_left = asyncio.Event()

    @property
    def is_current(self) -> bool:
        """Whether it has sent exactly the events up to the feed's revision."""
        return self.is_in_feed and self._revision <= self._feed.revision

    async def run(self, current: int) -> None:
        """Send events until this is cancelled. Raises Compacted."""
        # Only the store knows whether an earlier revision is compacted.
        may_join = self._revision >= current
        try:
            while True:
                if not (may_join and self._feed.join(self, self._revision, current)):
                    await self._catch_up()
                self.is_in_feed, may_join = True, False
                await self._has_left.wait()
                self._has_left.clear()
        finally:
            self.leave_feed()

    async def _catch_up(self) -> None:
        """Read without the feed, and then join it."""
        watch = self._watches.caller.space.watch(
            self.key, self.end, after=max(self._revision, 0), with_previous=self.request.prev_kv
        )
        waits = False
        while True:
            await self._watches.wait_for_room()
            try:
                batch = await watch.read(wait=waits)
            except (Compacted, InvalidRequest):
                raise
            except ClientError:
                await asyncio.sleep(RETRY_S)  # a watch outlasts the failures of the cluster
                continue
            self._send(batch.events, batch.revision)
            waits = batch.is_current
            current = batch.revision if batch.is_current else None
            if self._feed.join(self, self._revision, current):
                return

    def take(self, events: Sequence[Event], revision: int) -> None:
        """Send events of the feed, or leave it if the caller is too slow."""
        if self._watches.has_room:
            self._send(events, revision)
        else:
            self.leave_feed()

    def leave_feed(self) -> None:
        """Go on without the feed."""
        if self.is_in_feed:
            self.is_in_feed = False
            self._revision = max(self._revision, self._feed.revision)
            self._feed.remove(self)
            self._has_left.set()

    def _send(self, events: Sequence[Event], revision: int) -> None:
        request, response, size = self.request, None, 0
        for event in events:
            # The filters NOPUT and NODELETE have the numbers of the types that they remove.
            if event.item.mod_revision <= self._revision or event.is_deletion in request.filters:
                continue
            if response is not None and request.fragment and size >= FRAGMENT_BYTES:
                response.fragment = True
                self._watches.post(response)
                response, size = None, 0
            if response is None:
                response = self._watches.response(self.id, revision)
            message = response.events.add(type=int(event.is_deletion))
            fill_item(message.kv, event.item)
            if request.prev_kv and (previous := _before_revision(event, events)):
                fill_item(message.prev_kv, previous)
            size += message.ByteSize() if request.fragment else 0
        if response is not None:
            self.was_quiet = False
            self._watches.post(response)
        self._revision = max(self._revision, revision)


def _before_revision(event: Event, events: Sequence[Event]) -> KeyValue | None:
    """The key before the event's revision. One transaction may have put it and then deleted it."""
    key, revision = event.item.key, event.item.mod_revision
    if event.previous is None or event.previous.mod_revision < revision:
        return event.previous
    same = (one for one in events if (one.item.key, one.item.mod_revision) == (key, revision))
    return next(same).previous


class _Watches:
    """All watches of one stream."""

    def __init__(self, caller: EtcdCaller, stream: MessageStream) -> None:
        self.caller = caller
        self.feed: ChangeFeed = caller.feed
        self._stream = stream
        self._running: dict[int, tuple[_Watch, asyncio.Task[None]]] = {}
        self._next_id = 0
        self._unsent: deque[tuple[Proto, int]] = deque()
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
        size = response.ByteSize()
        self._unsent.append((response, size))
        self._unsent_bytes += size
        self._posted.set()

    @property
    def has_room(self) -> bool:
        """Whether the caller reads fast enough for more responses."""
        return self._unsent_bytes < UNSENT_BYTES_MAXIMUM

    async def wait_for_room(self) -> None:
        """Wait until `has_room`."""
        while not self.has_room:
            self._sent.clear()
            await self._sent.wait()

    async def _send_all(self) -> None:
        while await self._posted.wait():
            self._posted.clear()
            while self._unsent:
                response, size = self._unsent.popleft()
                await self.caller.confirm()
                await self._stream.send(response)
                self._unsent_bytes -= size
                self._sent.set()

    # -- requests ---------------------------------------------------------------------------------

    async def _receive_all(self) -> None:
        while requests := await self._stream.receive():
            current = await self.caller.space.revision()
            for request in requests:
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
        quota = ExitStack()
        if (reason := self._refusal(request, quota)) is not None:
            fields = {"created": True, "canceled": True, "cancel_reason": reason}
            self.post(self.response(NO_WATCH, current, **fields))
            return
        watch_id = request.watch_id
        if not watch_id:
            while self._next_id in self._running:
                self._next_id += 1
            watch_id, self._next_id = self._next_id, self._next_id + 1
        self.post(self.response(watch_id, current, created=True))
        new = _Watch(self, watch_id, request, current)
        task = asyncio.create_task(self._run_watch(new, current))
        task.add_done_callback(lambda _: quota.close())
        self._running[watch_id] = new, task

    def _refusal(self, request: Proto, quota: ExitStack) -> str | None:
        """Why a watch is not created. Otherwise it takes its part of the server's limit."""
        key, end = request.key, request.range_end
        try:
            self.caller.may_read(key, end)
            if max(len(key), len(end)) > KEY_BYTES_MAXIMUM:
                return EtcdError(*failures.TOO_LARGE).cancel_reason
            if end not in (b"", NO_END) and end <= key:
                return "mvcc: watcher range is empty"
            if request.watch_id and request.watch_id in self._running:
                return "mvcc: duplicate watch ID provided on the WatchStream"
            quota.enter_context(self.caller.gateway.watch_quota.use(1, self.caller.token.name))
        except EtcdError as error:
            return error.cancel_reason
        except HttpError as error:
            return etcd_error(error).cancel_reason
        return None

    async def _run_watch(self, running: _Watch, current: int) -> None:
        try:
            await running.run(current)
        except Compacted as error:
            self._cancel(running.id, 0, compact_revision=error.revision)
        except Exception as error:
            self._failures.put_nowait(error)

    async def _raise_failure(self) -> None:
        raise await self._failures.get()

    def _cancel(self, watch_id: int, revision: int, **fields: object) -> None:
        if watch_id in self._running:
            self._stop(watch_id)
            self.post(self.response(watch_id, revision, canceled=True, **fields))

    def _stop(self, watch_id: int) -> None:
        running, task = self._running.pop(watch_id)
        running.leave_feed()  # the feed may run before the task has ended
        task.cancel()

    # -- progress and health ----------------------------------------------------------------------

    async def _answer_progress_requests(self) -> None:
        """The answer is for all watches: each must have sent all events up to its revision, and no
        later one. Otherwise a caller that connects again would miss or repeat events.
        """
        while True:
            wanted = await self._progress_requests.get()
            while self._running:
                watches = (each for each, _ in self._running.values())
                if self.feed.revision >= wanted and all(each.is_current for each in watches):
                    self.post(self.response(NO_WATCH, self.feed.revision))
                    break
                await self.feed.advanced.wait()

    async def _notify_of_progress(self) -> None:
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)
            await self.wait_for_room()
            for each, _ in self._running.values():
                if each.request.progress_notify and each.was_quiet and each.is_current:
                    self.post(self.response(each.id, self.feed.revision))
                each.was_quiet = True

    async def _check_cluster(self) -> None:
        client, known = self.caller.gateway.client, None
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
