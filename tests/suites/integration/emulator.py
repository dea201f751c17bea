"""Runs a program in the terminal emulator pyte."""

import os
import select
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import pyte

from tests.suites.integration.up_process import DEADLINE_S
from tests.suites.terminal_process import TerminalProcess

PROMPT = "raftudp> "
_TOTAL_DEADLINE_S = 4 * DEADLINE_S
"""A spinner or a repeated Tab causes output for ever, so silence is not the only failure."""


class Emulator:
    """A window with a program. As with `expect`, nobody answers requests for the cursor."""

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        size: tuple[int, int] = (24, 80),
        **options: Any,
    ) -> None:
        self.process = TerminalProcess(
            command[0], list(command[1:]), env=environment, dimensions=size, **options
        )
        os.set_blocking(self.process.child_fd, False)
        self.screen = pyte.Screen(size[1] or 80, size[0] or 24)
        self.output = bytearray()
        self.has_ended = False
        self._stream = pyte.ByteStream(self.screen)
        self._emulated = 0
        self._unsent = bytearray()

    @property
    def rows(self) -> list[str]:
        """The screen, without spaces and empty rows at the end."""
        self._stream.feed(bytes(self.output[self._emulated :]))
        self._emulated = len(self.output)
        return "\n".join(row.rstrip() for row in self.screen.display).rstrip().split("\n")

    def type_until(self, keys: str, is_done: Callable[[], object]) -> None:
        """Press keys, and read the output until a condition holds."""
        descriptor = self.process.child_fd
        self._unsent += keys.encode(errors="surrogateescape")
        end_s = time.monotonic() + _TOTAL_DEADLINE_S
        while self._unsent or not is_done():
            assert time.monotonic() < end_s, "\n".join(self.rows)
            writing = [descriptor] if self._unsent else []
            readable, writable, _ = select.select([descriptor], writing, [], DEADLINE_S)
            assert (readable or writable) and not self.has_ended, "\n".join(self.rows)
            try:
                if readable:
                    self.output += os.read(descriptor, 65_536)
                if writable:
                    del self._unsent[: os.write(descriptor, self._unsent[:4096])]
            except BlockingIOError:
                pass
            except OSError:
                self.has_ended = True

    def expect(self, keys: str, *rows: str) -> None:
        """Press keys, and wait until the screen ends with these rows."""
        self.type_until(keys, lambda: self.rows[-len(rows) :] == list(rows))

    def complete(self, *rows: str) -> None:
        """Press Tab until the screen ends with these rows. A busy cluster may answer too late."""
        end_s = time.monotonic() + _TOTAL_DEADLINE_S
        while self.rows[-len(rows) :] != list(rows):
            assert time.monotonic() < end_s, "\n".join(self.rows)
            self.type_until("\t", lambda: True)
            while select.select([self.process.child_fd], [], [], 0.2)[0]:
                self.output += os.read(self.process.child_fd, 65_536)

    def run(self, keys: str, prompts: int = 1) -> str:
        """Press keys, and return the output up to the last of some prompts."""
        start = len(self.output)
        prompt = PROMPT.encode()
        self.type_until(
            keys,
            lambda: self.output.endswith(prompt) and self.output.count(prompt, start) >= prompts,
        )
        return self.output[start:].decode()

    def end(self, keys: str = "") -> int | None:
        """Press keys, wait for the end of the program, and return its exit status."""
        self.type_until(keys, lambda: self.has_ended)
        return self.process.wait()

    def close(self) -> None:
        """Kill the program."""
        if self.process.isalive():
            self.process.kill(9)
            self.process.wait()
        self.process.ptyproc.delayafterclose = 0
        self.process.close()


def marked(text: str) -> str:
    """A paste, as a terminal with bracketed paste sends it."""
    return f"\x1b[200~{unmarked(text)}\x1b[201~"


def unmarked(text: str) -> str:
    """A paste, as other terminals send it."""
    return text.replace("\n", "\r")
