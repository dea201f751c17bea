"""Runs the command of `raftudp lock` or `raftudp lease run` under a second process, the supervisor.
The original process is the holder: it renews the lock or lease.

The supervisor starts the command and stops it before the lock or lease ends, even if the holder is
killed or paused. As the command's parent, the supervisor finds all of the command's processes,
whatever their user, group or session. If the supervisor is killed, the holder becomes the parent
and ends those processes.

The supervisor is forked while the holder has no open client. So nothing is imported while a lock is
held, and the command inherits the holder's environment and open files.
"""

import errno
import mmap
import os
import select
import shutil
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import IntEnum
from functools import partial
from pathlib import Path
from struct import Struct
from threading import Thread
from types import FrameType
from typing import Final, NamedTuple, NoReturn

from raftudp.cli.command_processes import CommandProcesses, adopt_orphans
from raftudp.common.clock import boot_us
from raftudp.common.program import option
from raftudp.common.stop_signals import StopSignals
from raftudp.common.system import IS_LINUX
from raftudp.errors import RaftudpError
from raftudp.server.runtime.stopping.parent_death_signal import kill_after
from raftudp.system.kubernetes.config_map_names import METAVAR

FAILED: Final = 125
"""The exit status of `raftudp lock` and `raftudp lease run` if the cluster does not answer, or the
lock or lease was lost.
"""
NOT_EXECUTABLE: Final = 126
NOT_FOUND: Final = 127
SIGNALLED: Final = 128
"""The number that is added to a signal's number to give the exit status of a command that the
signal ended, as in shells.
"""
TERMINATE_SHARE: Final = 1 / 3
"""The fraction of the lock's or lease's time to live that is left when the supervised command gets
SIGTERM. A renewal is due when two thirds are left, so it has one third in which to succeed.
"""
KILL_SHARE: Final = 1 / 10
"""The fraction of the lock's or lease's time to live that is left when the supervised command gets
SIGKILL.
"""
POLL_S: Final = 0.1
CHECK_S: Final = 1.0
"""The longest time for which the supervisor sleeps before it checks again whether the lock or lease
is ending. The check uses the boot clock, which also runs during a system suspend.
"""
KILL_AGAIN_S: Final = 0.05
MERGED_US: Final = 1_000_000
"""How long after a signal from the terminal, such as Ctrl-C, the supervisor does not forward that
signal, because the command has received it directly. A period is needed because the kernel merges
equal pending signals, so the supervisor may see two Ctrl-C as one.
"""
PASSED_ON: Final = (
    signal.SIGTERM,
    signal.SIGHUP,
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGUSR1,
    signal.SIGUSR2,
)
"""The signals that `raftudp lock` and `raftudp lease run` forward to the supervised command."""
_OF_TERMINALS: Final = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
"""The signals with which a terminal pauses a process."""

marker_option = option(
    "--marker",
    metavar=METAVAR,
    help="The cluster's marker file. Errors name it in the commands that they advise.",
)


class SupervisedCommand(NamedTuple):
    """The user's command that runs under a lock or lease, with the settings for its supervision."""

    command: tuple[str, ...]
    holder: str
    """The name of the raftudp command that holds the lock or lease, such as `raftudp lock`. It is
    the prefix of the supervisor's messages.
    """
    held: str
    """The lock or lease as messages name it, such as `the lock 'nightly'`."""
    ttl_s: float
    environment: Callable[[int], dict[str, str]]
    """A function that takes the fencing token or lease ID, and returns the variables to add to the
    command's environment.
    """
    waits_for_background: bool
    """Whether the lock or lease is held until the command's background processes have ended too. If
    False, it is released when the command itself ends, and those processes continue, unless the
    command had to be stopped.
    """

    def check(self) -> None:
        """End this program if the command can't be run."""
        program = self.command[0]
        if shutil.which(program) is None:
            is_there = "/" in program and Path(program).exists()
            reason = errno.EACCES if is_there else errno.ENOENT
            sys.exit(_cannot_run(self, reason))


class CommandEnd(NamedTuple):
    """How a supervised command has ended."""

    status: int
    """The exit status, as a shell would report it."""
    was_stopped: bool
    """Whether the command was stopped, or never started, because the lock or lease was ending."""


class _Kind(IntEnum):
    """The kind of a message from the holder to the supervisor. Each message also has a number."""

    START = 0
    """Tells the supervisor to start the command. The message's number is the fencing token or the
    lease ID.
    """
    UNTIL = 1
    """Tells the supervisor when the lock or lease ends. The message's number is that time, in
    microseconds of the boot clock.
    """
    SIGNAL = 2
    """Tells the supervisor to forward a signal to the command. The message's number is the
    signal.
    """


_MESSAGE: Final = Struct("!Bq")


class Supervisor:
    """Starts and controls the supervisor process, which runs the user's command. This object is
    used in the process that holds the lock or lease.
    """

    def __init__(self, job: SupervisedCommand) -> None:
        """Fork the supervisor and install the holder's signal handlers. `run` starts the
        command.
        """
        self._job = job
        self.is_asked_to_end = False
        """Whether this process has received SIGTERM, SIGINT or SIGQUIT since `run` started the
        command.
        """
        self._has_started = False
        self._early_stops = StopSignals()
        self._until_us = 0
        """The end time of the lock or lease, on the boot clock, that was last sent to the
        supervisor; 0 before the first message.
        """

        adopt_orphans()
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, there is no exit status
        self._channel, channel = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._report = mmap.mmap(-1, 1)
        """One byte of shared memory, in which the supervisor reports `CommandEnd.was_stopped`."""

        blocked = {*PASSED_ON, *_OF_TERMINALS}
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, blocked)
        try:
            self._process = os.fork()
        except OSError as error:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            self._channel.close()
            channel.close()
            raise RaftudpError(f"can't run {job.command[0]!r}: {error.strerror}") from error

        if not self._process:
            self._channel.close()
            _supervise(partial(_Supervision, channel, job, mask), self._report)

        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        channel.close()
        for number in PASSED_ON:
            if signal.getsignal(number) is not signal.SIG_IGN:  # as by `nohup`
                signal.signal(number, self._pass_on)

    def run(self, number: int, until_us: Callable[[], int]) -> CommandEnd:
        """Have the supervisor run the command, and wait for its end.

        `number` is the fencing token or lease ID. `until_us` returns the time at which the lock or
        lease ends, on the boot clock.
        """
        try:
            self._tell_end(until_us())
            self._has_started = True
            self._tell(_Kind.START, number)
            while not select.select([self._channel], [], [], POLL_S)[0]:
                self._tell_end(until_us())
        finally:
            status = self._end()
        return CommandEnd(_as_in_shells(status), was_stopped=bool(self._report[0]))

    def _pass_on(self, number: int, _frame: FrameType | None) -> None:
        """Forward a signal to the command.

        If the command has not started yet, exit instead, which releases a lock or lease that was
        just acquired.
        """
        if not self._has_started:
            if self._early_stops.accept():
                sys.exit(SIGNALLED + number)
            return
        self.is_asked_to_end |= number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)
        self._tell(_Kind.SIGNAL, number)

    def _end(self) -> int:
        """Stop the command, if it runs. Returns the exit status of the supervisor."""
        self._channel.close()
        _, wait_status = os.waitpid(self._process, 0)
        status = os.waitstatus_to_exitcode(wait_status)
        if status >= 0 and not self._job.waits_for_background:
            return status

        processes = CommandProcesses()
        while processes.reap_and_check():  # the supervisor was killed
            processes.send(signal.SIGKILL)
            time.sleep(KILL_AGAIN_S)
        return status

    def _tell_end(self, until_us: int) -> None:
        if until_us != self._until_us and self._tell(_Kind.UNTIL, until_us):
            self._until_us = until_us

    def _tell(self, kind: _Kind, number: int) -> bool:
        """Send a message to the supervisor without blocking. Returns False if the supervisor has
        ended, or if the socket's buffer is full because the supervisor is paused.
        """
        try:
            self._channel.send(_MESSAGE.pack(kind, number), socket.MSG_DONTWAIT)
        except OSError:
            return False
        return True


def _as_in_shells(status: int) -> int:
    """Convert an exit status of Python, which is -N after signal N, to that of a shell."""
    return status if status >= 0 else SIGNALLED - status


def _supervise(begin: Callable[[], _Supervision], report: mmap.mmap) -> NoReturn:
    status = FAILED
    try:
        adopt_orphans()
        supervision = begin()
        status = supervision.run()
        report[0] = supervision.is_stopping
        for writer in supervision.writers:
            writer.join(CHECK_S)
    finally:
        os._exit(status)


class _Supervision:
    """The main loop of the supervisor process, which blocks the signals meant for the command."""

    def __init__(self, channel: socket.socket, job: SupervisedCommand, mask: Iterable[int]) -> None:
        self._channel: socket.socket | None = channel
        """The socket to the parent process, which renews the lock or lease. None once the parent
        has closed it or ended.
        """
        self._job = job
        self._ttl_us = int(job.ttl_s * 1_000_000)
        self._mask = mask
        self._until_us = 0
        self._processes: CommandProcesses | None = None
        """The processes of the command, or None before the command starts."""
        self.is_stopping = False
        self.writers: list[Thread] = []
        self._is_refused = False
        self._stops = {int(number): StopSignals() for number in (signal.SIGTERM, signal.SIGINT)}
        self._merged_until_us: dict[int, int] = {}

        self._ended, writer = os.pipe()
        """A pipe that becomes readable when a child process has ended."""
        os.set_blocking(writer, False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.set_wakeup_fd(writer, warn_on_full_buffer=False)

    def run(self) -> int:
        """Supervise the command, and return its exit status."""
        while self._processes is None:
            if self._channel is None or self.is_stopping:
                return FAILED
            self._wait(CHECK_S)

        while self._processes.reap_and_check():
            waits_for_all = self._job.waits_for_background or self.is_stopping
            if self._processes.status is not None and not waits_for_all:
                break
            self._wait(self._stop_in_time(self._processes))

        status = self._processes.status
        assert status is not None, "the command itself has ended too"
        return _as_in_shells(status)

    def _wait(self, timeout_s: float) -> None:
        """Wait up to `timeout_s` for a child process to end or a message from the parent process to
        arrive. A message is handled at once.
        """
        channel = self._channel
        sources = [self._ended]
        if channel is not None:
            sources.append(channel.fileno())
        readable, _, _ = select.select(sources, [], [], timeout_s)

        if self._ended in readable:
            os.read(self._ended, 4_096)
        if channel is not None and channel.fileno() in readable:
            self._receive(channel.recv(_MESSAGE.size))

    def _receive(self, data: bytes) -> None:
        if not data:  # the holder has ended: stop the command now
            self._channel = None
            self._until_us = min(self._until_us, boot_us() + int(self._ttl_us * TERMINATE_SHARE))
            return

        kind, number = _MESSAGE.unpack(data)
        match _Kind(kind):
            case _Kind.START if self._until_us - boot_us() <= self._ttl_us * TERMINATE_SHARE:
                self.is_stopping = True
                self._say(f"the command was not started: {self._job.held} ends")
            case _Kind.START:
                self._processes = CommandProcesses(_start(self._job, number, self._mask))
            case _Kind.UNTIL if self.is_stopping and not self._job.waits_for_background:
                pass  # after a late renewal, a process that ignores SIGTERM would keep the lease
            case _Kind.UNTIL:
                self._until_us = number
            case _Kind.SIGNAL:
                self._forward(number)

    def _forward(self, number: int) -> None:
        """Send a signal of the holder to the command, unless it has received it already."""
        if self._processes is None or self._take_terminal_signal(number):
            return
        if number not in self._stops or self._stops[number].accept():
            self._processes.send(number)

    def _take_terminal_signal(self, number: int) -> bool:
        """Take this signal if it is pending for the supervisor too. Returns whether a key at the
        terminal, such as Ctrl-C, has just sent it, and so has also reached the command.
        """
        if not IS_LINUX:
            raise AssertionError("the command is refused at its start")
        own = signal.sigtimedwait([number], 0)
        now_us = boot_us()
        if own is not None:
            self._merged_until_us[number] = now_us + MERGED_US if own.si_code > 0 else 0
        return now_us < self._merged_until_us.get(number, 0)

    def _stop_in_time(self, processes: CommandProcesses) -> float:
        """Stop the command if the lock or lease ends soon. Returns the seconds until the next
        check.
        """
        left_us = self._until_us - boot_us()
        terminate_us = left_us - int(self._ttl_us * TERMINATE_SHARE)
        kill_us = left_us - int(self._ttl_us * KILL_SHARE)
        if terminate_us > 0:
            return min(terminate_us / 1_000_000, CHECK_S)

        is_first = not self.is_stopping
        self.is_stopping = True
        refused = []
        # Signals come before the message, and a late supervisor skips SIGTERM. After a pause of all
        # processes the lock may be over, and each step here is time that the command runs on.
        if kill_us <= 0:
            refused = processes.kill()
        elif is_first:
            processes.send(signal.SIGTERM, signal.SIGCONT)  # it may be paused by Ctrl-Z

        if is_first:
            self._say(f"stopping the command: {self._job.held} ends")

        if kill_us > 0:
            # The search for the processes took time, on a busy machine more than a second.
            kill_us = self._until_us - boot_us() - int(self._ttl_us * KILL_SHARE)
            return min(max(kill_us, 0) / 1_000_000, CHECK_S)

        if refused and not self._is_refused:
            self._is_refused = True
            numbers = ", ".join(map(str, refused))
            self._say(
                f"these processes of another user can't be stopped, and may run without"
                f" {self._job.held}: {numbers}"
            )
        return CHECK_S if refused else KILL_AGAIN_S

    def _say(self, text: str) -> None:
        """Print a message from another thread: a full pipe or a paused terminal must not delay a
        signal.
        """

        def write() -> None:
            with suppress(OSError):
                os.write(2, f"{self._job.holder}: {text}\n".encode())

        with suppress(RuntimeError):  # no more threads are allowed
            writer = Thread(target=write, daemon=True)
            writer.start()
            self.writers.append(writer)


def _start(job: SupervisedCommand, held: int, mask: Iterable[int]) -> int:
    """Start the command. Returns its process ID."""
    supervisor = os.getpid()
    try:
        process = os.fork()
    except OSError as error:
        _cannot_run(job, error.errno)
        raise  # the supervisor exits with FAILED
    if process:
        return process

    status = FAILED
    try:
        kill_after(supervisor)
        os.environ.update(job.environment(held))

        # Python ignores these two, and the command would ignore them too.
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
        for number in PASSED_ON:
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)

        _execute(job.command)
    except OSError as error:
        status = _cannot_run(job, error.errno)
    finally:
        os._exit(status)


def _execute(command: tuple[str, ...]) -> NoReturn:
    """Replace this process with the command. A script without a `#!` line is run with /bin/sh."""
    try:
        os.execvp(command[0], command)  # noqa: S606  # the user's own command, without a shell
    except OSError as error:
        if error.errno != errno.ENOEXEC:
            raise
    path = shutil.which(command[0]) or command[0]
    os.execv("/bin/sh", ["sh", path, *command[1:]])  # noqa: S606  # likewise


def _cannot_run(job: SupervisedCommand, number: int | None) -> int:
    """Say why the command can't be run. Returns the exit status."""
    sys.stderr.write(f"{job.holder}: can't run {job.command[0]!r}: {os.strerror(number or 0)}\n")
    sys.stderr.flush()
    return NOT_FOUND if number == errno.ENOENT else NOT_EXECUTABLE
