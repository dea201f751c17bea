"""Runs an HTTP/2 connection on a socket: when to read and write, and a call for each stream."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final

from raftudp.gateways.etcd.calls.call_limits import SOME_CALLS, CallLimits
from raftudp.gateways.etcd.context.unsent_events import ConnectionEvents
from raftudp.gateways.etcd.transport.http2.connection import Http2Connection
from raftudp.gateways.etcd.transport.http2.frames import DEFAULT_WINDOW_BYTES, Reason
from raftudp.gateways.etcd.transport.http2.sender import OUTPUT_BYTES
from raftudp.gateways.etcd.transport.http2.stream import Stream
from raftudp.gateways.shared.closed_connections import CloseReason
from raftudp.gateways.shared.connections import Connection
from raftudp.gateways.shared.stall_timer import StallTimer
from raftudp.gateways.shared.turns import CALL_WORK, work_of
from raftudp.limits import (
    ETCD_CALLS_MAXIMUM,
    ETCD_HEAD_BYTES_MAXIMUM,
    HTTP_SMALL_BYTES,
    HTTP_TRANSFER_TIMEOUT_S,
)

GO_PING_DELAY_S: Final = 0.5
"""Maximum delay before the bandwidth-measuring ping of Go's client (`GO_PING`) is acknowledged. A
large response ends the delay, because that client widens its flow-control windows only after the
acknowledgement.
"""
LINGER_S: Final = 1.0
"""How long a socket stays open after its last frame. To close a socket with unread data resets it,
and the caller could lose the last frames.
"""
MANY_CALLS: Final = 128
"""Number of calls on one connection at which its parsing is throttled."""
CROWD_CALLS: Final = 1_024
"""Number of open calls at which the whole gateway counts as crowded. A crowded gateway throttles
the parsing of a connection that has only `SOME_CALLS` calls.
"""
UNPAID_S: Final = 2.0
"""How long the cost of a connection's last parsing step is remembered. The scheduler charges that
cost before the next step, unless this time has passed or the connection has long-lived calls.
"""
LARGE_CALLS_MAXIMUM: Final = 16
"""Maximum number of calls per connection that read many keys or run a large transaction at the same
time.
"""
WRITE_WORK: Final = work_of(OUTPUT_BYTES, 16)
"""The cost of one write to the socket, in the scheduler's units of work."""


class StreamCall(ABC):
    """The base class of a call on one HTTP/2 stream. Subclasses implement gRPC or plain HTTP."""

    def __init__(self, socket: Http2Socket, stream: Stream) -> None:
        self._socket = socket
        self._http2 = socket.http2
        self._stream = stream
        self.task: asyncio.Task[None] | None = None
        self.earlier_calls = len(socket.calls) - socket.lasting_calls
        """Number of short calls that were running on the connection when this one began."""
        self.large_calls = socket.large_calls
        self.is_lasting = False
        """Whether the call may stay open for ever, such as a watch."""
        self._arrival: asyncio.Future[None] | None = None
        """The future on which the call waits for more of its request."""
        self._departure: asyncio.Future[None] | None = None
        """The future on which the call waits until its queued data is sent."""

    @abstractmethod
    async def answer(self) -> None:
        """Read the request, and end the stream with an answer."""

    def start(self) -> None:
        """Start to answer the call, whose headers have arrived."""
        self.task = self._socket.loop.create_task(self.run())

    async def run(self) -> None:
        """The body of the call's task: run `answer`, and reset the stream if the response is left
        incomplete.
        """
        try:
            await self.answer()
        except asyncio.CancelledError:
            pass  # the task would keep its traceback, and so a half-built answer, in a cycle
        finally:
            self._http2.reset(self._stream, Reason.CANCEL)
            self._socket.remove(self._stream)

    def keep(self) -> None:
        """Mark the call as one that may stay open for ever. See `Http2Socket.add_lasting_call`."""
        if not self.is_lasting and self._stream in self._socket.calls:
            self.is_lasting = True
            self._socket.add_lasting_call()

    def abandon(self) -> None:
        """Cancel the call's task, because its stream was reset or its caller has gone."""
        assert self.task is not None, "it is created with the call"
        self.task.cancel()

    def wake(self) -> None:
        """Wake the tasks that wait for more of the request, or for queued data that is now sent."""
        if self._arrival is not None and not self._arrival.done():
            self._arrival.set_result(None)
        if not (self._departure is None or self._departure.done() or self._stream.unsent_bytes):
            self._departure.set_result(None)

    def _acknowledge(self, buffer_bytes: int = DEFAULT_WINDOW_BYTES) -> None:
        self._http2.acknowledge(self._stream, buffer_bytes)
        self._socket.flush_soon()

    async def _wait_for_bytes(self, buffer_bytes: int = DEFAULT_WINDOW_BYTES) -> None:
        self._acknowledge(buffer_bytes)
        self._arrival = self._socket.loop.create_future()
        await self._arrival

    async def _wait_until_sent(self) -> None:
        """Wait until the stream's data is sent.

        If the caller reads nothing for a long time, the stream is reset to free its memory. A
        long-lived call, such as a watch, is spared while its connection has memory left for events.
        """
        stream = self._stream
        sender = self._http2.sender
        while stream.unsent_bytes:
            unsent_bytes = stream.unsent_bytes
            sent_bytes = sender.sent_bytes

            self._departure = self._socket.loop.create_future()
            try:
                async with StallTimer(HTTP_TRANSFER_TIMEOUT_S):
                    await self._departure
            except TimeoutError:
                # A full socket has its own limit, and other streams may have had their turns.
                is_others_turn = (
                    self._socket.is_write_buffer_full or sender.sent_bytes != sent_bytes
                )
                is_waiting = stream.send_window > 0 and is_others_turn
                if stream.unsent_bytes == unsent_bytes and not is_waiting:
                    self._socket.end_stalled(stream, with_others=not is_others_turn)


class Http2Socket:
    """Connects a socket with its calls in HTTP/2. `new_call` makes the call for each new stream.
    `on_stall` is called when streams are reset because the caller does not read them.

    `http2` holds the protocol's state and buffers, and does no I/O. This class decides when it
    parses and when its output is written. Work that does not fit into this event-loop iteration
    continues in a task, in steps that the fair scheduler (`Turns`) allows.

    A connection ends in these steps:

    1. Either side announces the end with GOAWAY, the gateway in `stop`. Running calls go on.
    2. When no call is left, `_flush` closes `http2`. A protocol error closes it at once.
    3. `_flush` writes the last frames, and `_end` closes the socket, after `LINGER_S` at most.
    4. The transport reports `connection_lost`. This can also happen at any earlier time.
    """

    def __init__(
        self,
        connection: Connection,
        new_call: Callable[[Stream], StreamCall],
        events: ConnectionEvents,
        limits: CallLimits,
        on_stall: Callable[[], None],
    ) -> None:
        self._connection = connection
        self._transport = connection.transport
        self._new_call = new_call
        self._events = events
        self._limits = limits
        self._on_stall = on_stall
        self.loop = asyncio.get_running_loop()
        self.http2 = Http2Connection(ETCD_CALLS_MAXIMUM, ETCD_HEAD_BYTES_MAXIMUM)

        # Calls
        self.calls: dict[Stream, StreamCall] = {}
        self.lasting_calls = 0
        """Number of long-lived calls among `calls`."""
        self.large_calls = asyncio.Semaphore(LARGE_CALLS_MAXIMUM)

        # Reading
        self._is_reading = True
        """Whether the transport reads from the socket. It pauses while too much is unparsed."""
        self._parsing: asyncio.Task[None] | None = None
        """The task that parses frames which had to wait for the scheduler. None otherwise."""
        self._unpaid_work = 0
        """The cost of that task's last parsing step, which is charged before its next step."""
        self._unpaid_until_s = 0.0
        """The event-loop time after which `_unpaid_work` is no longer charged."""

        # Writing
        self.is_write_buffer_full = False
        """Whether the transport has called `pause`, and not yet `resume`. No frames are parsed
        meanwhile, because each new request would add an answer.
        """
        self._is_flush_scheduled = False
        self._writing: asyncio.Task[None] | None = None
        """The task that writes the remaining data when one write was not enough. None otherwise."""

        # The delayed acknowledgement of `GO_PING`
        self._ping_timer: asyncio.TimerHandle | None = None
        """The timer that acknowledges the ping after `GO_PING_DELAY_S`."""
        self._sent_bytes_at_ping = 0
        """The value of `Sender.sent_bytes` when `GO_PING` was last acknowledged before its delay
        ended. If that counter has grown since, a pending ping is acknowledged with the next write.
        """

        # The end
        self._has_announced_end = False
        """Whether `stop` was called. The client's GOAWAY sets only `http2.is_ending`."""
        self._has_stopped_writing = False
        """Whether the last frame was written, or the connection was lost."""
        self._linger_timer: asyncio.TimerHandle | None = None
        """The timer that closes the socket `LINGER_S` after the last frame."""

        self.flush_soon()

    # -- reading ----------------------------------------------------------------------------------

    def receive(self, data: bytes) -> None:
        """Buffer bytes from the socket, and parse them as soon as the scheduler allows."""
        self.http2.receive(data)
        self._parse_or_wait()

    def _parse_or_wait(self) -> None:
        turns = self._connection.urgent_share.turns
        while self._parsing is None and self._can_parse():
            if turns.take_now(0):  # this only asks, because the cost is not known yet
                work = self._parse()
                turns.take_now(work)
            else:
                self._parsing = self.loop.create_task(self._parse_in_turns())
        self._control_reading()

    async def _parse_in_turns(self) -> None:
        """Parse the received frames in steps, as the connection's share of the event loop
        allows.
        """
        # The cost of a parsing step is known only afterwards, so it is charged before the next
        # step.
        if self.lasting_calls or self.loop.time() > self._unpaid_until_s:
            self._unpaid_work = 0  # a renewal must not wait because of earlier calls
        while self._can_parse():
            await self._connection.urgent_share.take(max(self._unpaid_work, CALL_WORK))
            self._unpaid_work = self._parse() if self._can_parse() else 0
        self._unpaid_until_s = self.loop.time() + UNPAID_S
        self._parsing = None
        self._control_reading()

    def _can_parse(self) -> bool:
        return self.http2.has_frames and not (
            self.is_write_buffer_full or self._transport.is_closing()
        )

    def _parse(self) -> int:
        """Parse some frames, and return their cost in the scheduler's units of work.

        If the connection has many calls, each new call adds to the cost. This delays the next
        parsing step, so further calls wait in the socket. Connections with long-lived calls are
        exempt, because lease renewals must not wait.
        """
        http2 = self.http2
        calls = len(self.calls)
        work = http2.parse(self.loop.time())
        self._handle_changes()

        is_crowd = len(self.calls) >= SOME_CALLS and self._limits.open_calls >= CROWD_CALLS
        if (calls >= MANY_CALLS or is_crowd) and not self.lasting_calls:
            work += CALL_WORK * max(len(self.calls) - calls, 0)

        if http2.owes_ping and self._ping_timer is None:
            self._ping_timer = self.loop.call_later(GO_PING_DELAY_S, self._answer_ping)
        if http2.sender.has_output or http2.is_ending:
            self.flush_soon()
        return work

    def _handle_changes(self) -> None:
        for stream in self.http2.take_changed():
            call = self.calls.get(stream)
            if call is None:
                if not stream.is_closed:
                    call = self.calls[stream] = self._new_call(stream)
                    call.start()
            elif stream.is_closed:
                self.remove(stream)  # a task that is cancelled before its start runs nothing
                call.abandon()
            else:
                call.wake()

    def _answer_ping(self) -> None:
        self._ping_timer = None
        self.http2.answer_ping()
        self.flush_soon()

    def _control_reading(self) -> None:
        """Pause reading from the socket while more than `HTTP_SMALL_BYTES` are unparsed. Otherwise
        resume it.
        """
        # A little is read also while the socket is full. Otherwise a long answer, which fills it
        # again at once, would keep all further requests out.
        is_wanted = self.http2.unparsed_bytes <= HTTP_SMALL_BYTES
        if is_wanted != self._is_reading and not self._transport.is_closing():
            self._is_reading = is_wanted
            if is_wanted:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    # -- calls ------------------------------------------------------------------------------------

    def add_lasting_call(self) -> None:
        """Count a call as long-lived, and raise the connection's HTTP/2 stream limit if needed.

        Long-lived calls are limited per gateway and not per connection, because Java's client opens
        a separate call for each watch.
        """
        self.lasting_calls += 1
        if self.http2.streams_maximum - self.lasting_calls < ETCD_CALLS_MAXIMUM // 2:
            self.http2.allow_streams(self.lasting_calls + ETCD_CALLS_MAXIMUM)
            self.flush_soon()

    def end_stalled(self, stream: Stream, *, with_others: bool) -> None:
        """Reset a stream that the caller has not read for a long time. A long-lived call is spared
        while its connection has memory left for events.

        `with_others` says that the caller has read no other stream either. If the stalled call is
        not long-lived, the connection's other overdue short calls are then reset too. Otherwise
        each of them would in turn take the freed memory and stall.
        """
        call = self.calls.get(stream)
        if call is None:
            return
        if call.is_lasting and self._events.has_room():
            return

        stalled = {stream: call}
        since_s = self.loop.time() - HTTP_TRANSFER_TIMEOUT_S
        if with_others and not call.is_lasting:
            stalled |= {
                other: each
                for other, each in self.calls.items()
                if other.has_all and other.opened_s <= since_s and not each.is_lasting
            }

        for other, each in stalled.items():
            # Go's client resumes its watches after an internal error, but not after a cancel.
            reason = Reason.INTERNAL_ERROR if each.is_lasting else Reason.CANCEL
            self.http2.reset(other, reason)
            self.remove(other)
            each.abandon()
        self._on_stall()

    def remove(self, stream: Stream) -> None:
        """Remove the call of a stream, when that call has ended."""
        if (call := self.calls.pop(stream, None)) is not None:
            if call.is_lasting:
                self.lasting_calls -= 1
            self.flush_soon()

    # -- writing ----------------------------------------------------------------------------------

    def flush_soon(self) -> None:
        """Write after this event-loop iteration, so that its answers share a system call."""
        if not self._is_flush_scheduled:
            self._is_flush_scheduled = True
            self.loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flush_scheduled = False
        http2 = self.http2
        if http2.is_ending and not (self.calls or http2.has_frames):
            http2.close()
        if self._has_stopped_writing or self._transport.is_closing():
            return

        if http2.is_closed or not self.is_write_buffer_full:
            self._write()

        if http2.is_closed:
            self._end()
        elif self._writing is None and self._can_write():
            self._writing = self.loop.create_task(self._write_in_turns())

    def _write(self) -> None:
        if self.http2.owes_ping and self.http2.sender.sent_bytes != self._sent_bytes_at_ping:
            self._sent_bytes_at_ping = self.http2.sender.sent_bytes
            self.http2.answer_ping()
        if data := self.http2.sender.take():
            self._transport.write(data)
        if self.http2.changed:
            self._handle_changes()

    async def _write_in_turns(self) -> None:
        while self._can_write():
            await self._connection.share.take(WRITE_WORK)
            if self._can_write():
                self._write()
        self._writing = None

    def _can_write(self) -> bool:
        return self.http2.sender.has_data and not (
            self.is_write_buffer_full or self._transport.is_closing()
        )

    def pause(self) -> None:
        """Stop parsing and writing frames, because the socket's write buffer is full."""
        self.is_write_buffer_full = True

    def resume(self) -> None:
        """Resume parsing and writing frames, because the socket's write buffer has room again."""
        self.is_write_buffer_full = False
        self._parse_or_wait()
        self.flush_soon()

    # -- the end ----------------------------------------------------------------------------------

    def stop(self) -> None:
        """Tell the client with GOAWAY to start no more calls on this connection, and close the
        connection when its running calls have ended.
        """
        if not self._has_announced_end:
            self._has_announced_end = True
            self.http2.announce_end()
            self.flush_soon()

    def _end(self) -> None:
        """Report a faulty client, and begin to close the socket. The last frame is written."""
        self._has_stopped_writing = True
        reason, text = self.http2.closed_for
        if reason is not Reason.NO_ERROR:
            is_flood = reason is Reason.ENHANCE_YOUR_CALM
            close_reason = CloseReason.FLOOD if is_flood else CloseReason.PROTOCOL
            self._connection.report_end(close_reason, f"HTTP/2 {reason.name}: {text}")

        self._control_reading()  # what still arrives is read and discarded
        if self._ping_timer is not None:
            self._ping_timer.cancel()
        self._linger_timer = self.loop.call_later(LINGER_S, self._transport.close)

        if not self._transport.can_write_eof():
            self._transport.close()  # TLS waits for the caller's last message itself
        elif not self._transport.is_closing():
            try:
                self._transport.write_eof()
            except OSError:  # the caller has gone
                self._transport.abort()

    def connection_lost(self) -> None:
        """End all calls."""
        self._has_stopped_writing = True
        self.http2.close()
        self._handle_changes()
        for work in (self._parsing, self._writing, self._ping_timer, self._linger_timer):
            if work is not None:
                work.cancel()
