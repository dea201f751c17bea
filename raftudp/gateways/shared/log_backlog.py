"""Writes a gateway's log, and buffers its lines while the output is blocked."""

import asyncio
import fcntl
import select
import threading
from collections import deque
from contextlib import suppress
from time import monotonic
from typing import Final

from raftudp.common.system import IS_LINUX
from raftudp.limits import MIB
from raftudp.server.runtime.log.line_writer import encoded
from raftudp.server.runtime.log.loggers import line_writer
from raftudp.server.runtime.setting import LogFormat

POLL_MS: Final = 50
"""Interval at which the writing thread, while the output is blocked, checks whether `finish` was
called.
"""
END_S: Final = 1.0
LAST_BUFFER_BYTES: Final = MIB
"""The size to which the output pipe is enlarged at exit, to make room for the unwritten log lines.
It is the largest that Linux allows by default.
"""


class LogBacklog:
    """A file-like object for structlog that does not block the event loop.

    While the output has room, each line is written at once, so a request is logged before it is
    answered. Otherwise the lines wait in memory, and a thread writes them.
    """

    def __init__(self, descriptor: int, log_format: LogFormat) -> None:
        self._descriptor = descriptor
        self._output = line_writer(log_format, descriptor)
        # Other processes share the file, so it can't be made non-blocking.
        self._room = self._output.room

        self._lock = threading.Lock()
        self._waiting: deque[tuple[bytes, float, int]] = deque()
        """The log lines that are not written yet, each with the monotonic time at which it was
        queued, and the number of lines that were dropped just before it.
        """
        self._dropped_lines = 0
        self._position = 0
        """How many bytes have left the backlog since the start."""
        self._events: dict[int, tuple[asyncio.AbstractEventLoop, asyncio.Event]] = {}
        """The events that `drain` waits for, each with its event loop, by the value of `_position`
        at which the event is set.
        """
        self._is_finishing = False
        self._writer: threading.Thread | None = None
        self.size_bytes = 0
        """Total size of the log lines that are not written yet."""

    def write(self, text: str) -> None:
        data = encoded(text)
        with self._lock:
            dropped_lines = self._dropped_lines
            self._dropped_lines = 0
            if not self._waiting:
                self._output.count_dropped(dropped_lines)
                dropped_lines = 0

            while data and not self._waiting and self._room.poll(0):
                data = self._write_some(data)
            if data:
                self._waiting.append((data, monotonic(), dropped_lines))
                self.size_bytes += len(data)
                if len(self._waiting) == 1:
                    self._writer = threading.Thread(target=self._write_waiting, daemon=True)
                    self._writer.start()

    def drop(self, text: str) -> None:
        """Count lines as lost, without writing them."""
        with self._lock:
            self._dropped_lines += text.count("\n")

    def flush(self) -> None:
        """Do nothing: structlog calls this after each line, and must not wait."""

    def delay_s(self) -> float:
        """How long the oldest line has waited; 0 if none waits."""
        with self._lock:
            if not self._waiting:
                return 0.0

            _, queued_s, _ = self._waiting[0]
            return monotonic() - queued_s

    async def drain(self) -> None:
        """Wait until the lines that are currently in the backlog are written."""
        # Later lines don't count, because a slow reader may never empty the backlog.
        with self._lock:
            if not self.size_bytes:
                return
            _, written = self._events.setdefault(
                self._position + self.size_bytes, (asyncio.get_running_loop(), asyncio.Event())
            )
        await written.wait()

    def _write_some(self, data: bytes) -> bytes:
        """Write the start of `data`, and return the rest. A pipe with any room takes PIPE_BUF bytes
        without blocking.
        """
        return self._output.write_some(data, select.PIPE_BUF)

    def _write_waiting(self) -> None:
        while True:
            data, _, dropped_lines = self._waiting[0]
            self._output.count_dropped(dropped_lines)

            rest = data
            while rest:
                # `poll` reports no room once a quarter of a Unix socket's buffer is used, as that
                # of systemd's journal. The other three quarters take the last lines.
                if self._is_finishing or self._room.poll(POLL_MS):
                    rest = self._write_some(rest)

            with self._lock:
                self._waiting.popleft()
                self.size_bytes -= len(data)
                self._position += len(data)
                if self._position in self._events:
                    loop, written = self._events.pop(self._position)
                    with suppress(RuntimeError):  # the event loop has ended
                        loop.call_soon_threadsafe(written.set)
                if not self._waiting:
                    return

    def finish(self) -> None:
        """Before the process ends, try for up to `END_S` to write the backlog into the kernel's
        buffer, where a late reader still finds it. On Linux, a pipe is enlarged first.
        """
        if self._writer is None or not self._waiting:
            return
        if IS_LINUX:
            with suppress(OSError):
                fcntl.fcntl(self._descriptor, fcntl.F_SETPIPE_SZ, LAST_BUFFER_BYTES)
        self._is_finishing = True
        self._writer.join(END_S)
