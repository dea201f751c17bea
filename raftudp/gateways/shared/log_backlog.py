"""Writes a gateway's log, and keeps its lines while the reader takes none."""

from __future__ import annotations

import fcntl
import os
import select
import socket
import threading
from collections import deque
from contextlib import suppress
from typing import Final

from raftudp.common.system import IS_LINUX
from raftudp.limits import MIB

WAIT_MS: Final = 250
"""The event loop waits so long for a reader, so that a short pause refuses no change."""
END_S: Final = 1.0
LAST_BUFFER_BYTES: Final = MIB
"""The largest pipe that Linux allows by default."""


class LogBacklog:
    """A file for structlog. Usually the caller writes itself, so a line precedes its answer."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        # Other processes share the file, so it can't be made non-blocking.
        self._room = select.poll()
        self._room.register(descriptor, select.POLLOUT)
        self._lock = threading.Lock()
        self._waiting: deque[bytes] = deque()
        self._writer: threading.Thread | None = None
        self.size_bytes = 0
        """Of the lines that wait."""

    def write(self, text: str) -> None:
        data = text.encode("utf-8", "backslashreplace")
        with self._lock:
            while data and not self._waiting and self._room.poll(WAIT_MS):
                data = self._write_some(data)
            if data:
                self._waiting.append(data)
                self.size_bytes += len(data)
                if len(self._waiting) == 1:
                    self._writer = threading.Thread(target=self._write_waiting, daemon=True)
                    self._writer.start()

    def flush(self) -> None:
        """structlog calls this after each line. It must not wait."""

    def _write_some(self, data: bytes) -> bytes:
        """Returns the rest. A pipe with any room takes PIPE_BUF bytes without blocking."""
        try:
            return data[os.write(self._descriptor, data[: select.PIPE_BUF]) :]
        except BlockingIOError:
            return data
        except OSError:  # the pipe is closed or the disk is full, so there is no place to report it
            return b""

    def _write_waiting(self) -> None:
        while True:
            data = self._waiting[0]
            while data and self._room.poll():
                data = self._write_some(data)
            with self._lock:
                self.size_bytes -= len(self._waiting.popleft())
                if not self._waiting:
                    return

    def finish(self) -> None:
        """Before the process ends, leave the lines to the kernel. A late reader still gets them."""
        if self._writer is None or not self._waiting:
            return
        if IS_LINUX:
            with suppress(OSError):
                fcntl.fcntl(self._descriptor, fcntl.F_SETPIPE_SZ, LAST_BUFFER_BYTES)
        with suppress(OSError):
            journal = socket.socket(fileno=self._descriptor)  # as under systemd
            try:
                journal.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, LAST_BUFFER_BYTES)
            finally:
                journal.detach()
        self._writer.join(END_S)
