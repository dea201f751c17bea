"""Runs a program at a pseudo-terminal."""

import os
import termios
import time
from collections.abc import Mapping, Sequence
from functools import cached_property
from pathlib import Path

import pexpect
from pexpect.fdpexpect import fdspawn

from tests.suites.fork_server import LAUNCHER, ForkedProcess


class TerminalProcess(pexpect.spawn):  # noqa: TID251  # this class is the replacement
    """A `pexpect.spawn` that can be closed reliably on a busy machine."""

    def close(self, force: bool = True) -> None:
        """Close the terminal, and wait until the program has ended.

        A program that keeps running gets SIGHUP and SIGINT, and with `force` also SIGKILL.
        """
        try:
            super().close(force)
        except pexpect.ExceptionPexpect:
            # pexpect gives up 0.1 s after its last signal. Even a killed process can need longer,
            # because it waits for a processor or for the disk.
            self.wait()
            super().close(force)


class ForkedTerminal(fdspawn):
    """A `TerminalProcess` for `python -m raftudp` that comes from the fork server.

    It starts when the test first reads, so it finds all earlier input waiting.
    """

    def __init__(
        self, program: str, arguments: Sequence[str], env: Mapping[str, str], timeout: float
    ) -> None:
        keyboard, self._terminal = os.openpty()
        termios.tcsetwinsize(keyboard, (24, 80))
        super().__init__(keyboard, timeout=timeout)
        self._command = [program, *arguments]
        self._environment = env

    @cached_property
    def _process(self) -> ForkedProcess:
        with os.fdopen(self._terminal, "rb") as terminal:
            server = LAUNCHER.for_terminals()
            return server.fork(self._command, self._environment, Path.cwd(), [terminal] * 3)

    def read_nonblocking(self, size: int = 1, timeout: float = -1) -> bytes:
        self.pid = self._process.pid
        return super().read_nonblocking(size, timeout)

    def send(self, s: str | bytes) -> int:
        time.sleep(self.delaybeforesend)  # as `pexpect.spawn` does
        return super().send(s)

    def setecho(self, state: bool) -> None:
        modes = termios.tcgetattr(self.child_fd)
        modes[3] = modes[3] | termios.ECHO if state else modes[3] & ~termios.ECHO
        termios.tcsetattr(self.child_fd, termios.TCSANOW, modes)

    def wait(self) -> int:
        return self._process.wait()

    def close(self) -> None:
        self._process.kill()
        self.wait()
        super().close()
