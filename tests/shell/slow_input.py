"""Inputs that are slow enough for a progress message, without a real wait."""

import io
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING
from unittest.mock import Mock, patch

import pytest

from raftudp_shell.printing import output
from tests.shell.running import as_at_a_terminal

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer


class ProgressMessages:
    """Records the progress messages of a terminal. Their delays pass only in `wait`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.shown: list[str] = []
        self._timers: list[tuple[Mock, Callable[[], None]]] = []

        as_at_a_terminal(monkeypatch)
        monkeypatch.setattr(output, "Timer", self._timer)
        monkeypatch.setattr("rich.console.Console.status", self._status)

    def wait(self) -> None:
        """Let the delays of all running timers pass."""
        while self._timers:
            timer, function = self._timers.pop(0)
            if not timer.cancel.called:
                function()

    def _timer(
        self, _delay_s: float, function: Callable[..., None], args: Sequence[object] = ()
    ) -> Mock:
        timer = Mock()
        self._timers.append((timer, partial(function, *args)))
        return timer

    def _status(self, text: str) -> Mock:
        self.shown.append(text)
        return Mock(update=self.shown.append)


class _SlowFile(io.FileIO):
    def __init__(self, descriptor: int, wait: Callable[[], None]) -> None:
        super().__init__(descriptor)
        self._wait = wait

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        self._wait()
        return super().readinto(buffer)


@contextmanager
def slow_standard_input(descriptor: int, wait: Callable[[], None]) -> Iterator[None]:
    """Make `descriptor` standard input, and close it afterwards. Each read first calls `wait`."""
    buffer = io.BufferedReader(_SlowFile(descriptor, wait))
    with io.TextIOWrapper(buffer) as stream, patch.object(sys, "stdin", stream):
        yield


def pipe_with(data: bytes) -> int:
    """Return the descriptor of a pipe that has `data`, and then ends."""
    reader, writer = os.pipe()
    os.write(writer, data)
    os.close(writer)
    return reader
