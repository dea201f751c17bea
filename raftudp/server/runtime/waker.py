"""Lets other threads and signal handlers wake the event loop."""

import contextlib
import socket


class Waker:
    """A socket that becomes readable when `wake` is called."""

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        for end in (self._reader, self._writer):
            end.setblocking(False)

    def fileno(self) -> int:
        return self._reader.fileno()

    def wake(self) -> None:
        """Wake the event loop. Any thread may call this."""
        # An error means that the buffer is full, so the loop will wake, or that the loop has ended.
        with contextlib.suppress(OSError):
            self._writer.send(b"\0")

    def clear(self) -> None:
        """Discard the pending wake-ups, because the event loop is awake."""
        with contextlib.suppress(BlockingIOError):
            self._reader.recv(4_096)

    def close(self) -> None:
        """Close the sockets, after the loop has ended."""
        self._reader.close()
        self._writer.close()
