"""Runs replica processes on 127.0.0.1 that start and end together."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, NamedTuple

from raftudp.common.clock import monotonic_s
from raftudp.common.connection import note_test_servers
from raftudp.common.machine_memory import default_data_bytes_maximum, memory_maximum
from raftudp.common.working_directory import working_directory
from raftudp.errors import ConfigurationError, RaftudpError
from raftudp.operations.local import kept_directory
from raftudp.operations.local.partition import Partition
from raftudp.operations.local.ports import HOST, require_free
from raftudp.operations.local.process_failure import ProcessFailure, last_error, last_lines
from raftudp.server.runtime.key_files.key_creation import create_key_file
from raftudp.server.runtime.stopping.parent_death_signal import PARENT_VARIABLE
from raftudp.server.runtime.stopping.stop_intent import ALL_STOP_SIGNAL

STOP_TIMEOUT_S = 0.5
"""The --stop-timeout of local replicas: how long a replica waits for the cluster's permission to
stop before it stops anyway. It is short because the shell's user may stop a majority, for which no
permission would come.
"""
END_TIMEOUT_S = 3.0
"""How long `ReplicaProcesses.end` waits in total for all replicas to exit, before it sends SIGKILL
to the remaining ones.
"""
ANSWER_TIMEOUT_S = 20.0
"""The time limit from the start of a replica to its first answer. Python starts slowly on a busy
machine.
"""
RECOVERY_TIMEOUT_S = 300.0
"""The time limit from the start of a replica with a data directory to its first answer. It is long,
because the replica must first read its data from disk.
"""
_LOG_LINES_SHOWN = 5


class LocalReplica(NamedTuple):
    """The name, port and log file of one replica."""

    name: str
    port: int
    log_file: Path

    @property
    def address(self) -> str:
        """The `host:port` on which the replica listens."""
        return f"{HOST}:{self.port}"


class _StartError(RaftudpError, OSError):
    """The system can't start a replica. Programs that use `LocalCluster` may catch OSError."""


class ReplicaProcesses:
    """The replicas `ss-0`, `ss-1`, ..., and their files in `directory`.

    The kernel kills a replica when the thread that started it ends (`parent_death_signal`). So one
    thread of this object starts all replicas, and lives until they have ended. Any thread may call
    the methods.
    """

    def __init__(
        self, directory: Path, ports: Iterable[int], *, has_disks: bool, machine: str | None = None
    ) -> None:
        """Define one replica for each port, without starting any.

        With `has_disks`, each replica has a data directory. `machine` names the user's own state
        machine, as MODULE:CLASS.
        """
        self.directory = directory
        self.has_disks = has_disks
        self.machine = machine
        self.key_file = directory / "key"
        self.marker_file = directory / "marker"
        self.replicas = tuple(
            LocalReplica(f"ss-{number}", port, directory / f"ss-{number}.log")
            for number, port in enumerate(ports)
        )

        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._paused: set[str] = set()
        self._killed: set[str] = set()
        """The names of the replicas that were killed on purpose and not started since. `failures`
        does not report them.
        """
        self._partition = Partition({replica.name: replica.port for replica in self.replicas})
        self._thread = ThreadPoolExecutor(1, "raftudp-replicas")

    @property
    def addresses(self) -> dict[str, str]:
        """The `host:port` of all replicas, by name."""
        return {replica.name: replica.address for replica in self.replicas}

    def prepare(self) -> None:
        """Create the shared key if it is missing. Raises ConfigurationError if a port is in use."""
        for replica in self.replicas:
            require_free(replica.port)

        # A port that is in use may be that of the developer's real cluster, so this comes second.
        note_test_servers(self.addresses.values())

        if not self.key_file.exists():
            create_key_file(self.key_file)

    def start_all(self) -> None:
        """Call `start` for each replica. None of them may be running."""
        for replica in self.replicas:
            self.start(replica.name)

    def start(self, name: str) -> None:
        """Start the process of a replica. Raises RaftudpError if it is running or can't start."""
        self._call(lambda: self._start(self.find(name)))

    def find(self, name: str) -> LocalReplica:
        """The replica with this name. Raises ConfigurationError if there is none."""
        for replica in self.replicas:
            if replica.name == name:
                return replica
        names = ", ".join(replica.name for replica in self.replicas)
        raise ConfigurationError(f"there is no replica {name!r}; use one of {names}")

    def _call(self, work: Callable[[], None]) -> None:
        """Run `work` on the thread that starts processes, and wait for it. Ctrl-C interrupts only
        the caller, so every process that is started is also recorded.
        """
        self._thread.submit(work).result()

    def _start(self, replica: LocalReplica) -> None:
        name = replica.name
        if self.is_running(name):
            raise RaftudpError(f"{name} is already running, as process {self._processes[name].pid}")
        with replica.log_file.open("ab") as log:
            try:
                self._processes[name] = start_process(self._command(replica), log, _environment())
            except OSError as error:
                raise _StartError(f"{name} can't be started ({error})") from error
        self._killed.discard(name)
        self._partition.include(name, self._processes[name])

    def _command(self, replica: LocalReplica) -> list[str]:
        servers = ",".join(f"{name}={address}" for name, address in self.addresses.items())
        disk = ["--data-directory", str(self._data(replica.name))] if self.has_disks else []
        machine = [] if self.machine is None else ["--machine", self.machine]
        return [
            *(sys.executable, *import_path_options(), "-m", "raftudp", "serve"),
            *("--name", replica.name),
            *("--listen", replica.address),
            *("--servers", servers),
            *("--key-file", str(self.key_file)),
            *("--marker", str(self.marker_file)),
            *("--stop-timeout", str(STOP_TIMEOUT_S)),
            # The replicas share this machine's memory.
            *("--data-bytes-maximum", str(self._data_bytes_maximum())),
            *("--log-level", "debug"),  # `raftudp timeline` shows more with it
            *disk,
            *machine,
        ]

    def _data_bytes_maximum(self) -> int:
        return default_data_bytes_maximum(memory_maximum() // len(self.replicas))

    def _data(self, name: str) -> Path:
        return self.directory / name

    def kill(self, names: Iterable[str]) -> None:
        """Kill these replicas with SIGKILL. Those that have ended already are ignored."""
        killed = [self.find(name).name for name in names]
        self._call(lambda: self._kill(killed))

    def _kill(self, names: Iterable[str]) -> None:
        processes = [self._processes[name] for name in names if name in self._processes]
        self._killed.update(filter(self.is_running, names))
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()
        self._paused.difference_update(names)

    def wipe(self, names: Sequence[str]) -> None:
        """Kill these replicas and start them without their data. All are killed before the first
        one starts. Folders in which a replica has set aside unusable data are kept.
        """
        wiped = [self.find(name) for name in names]
        self.kill(names)
        for replica in wiped:
            if self.has_disks:
                kept_directory.delete_data(self._data(replica.name))
            self.start(replica.name)

    def pause(self, name: str) -> None:
        """Suspend the process of a replica (SIGSTOP). Raises RaftudpError if it does not run."""
        self._signal(name, signal.SIGSTOP)
        self._paused.add(name)

    def resume(self, name: str) -> None:
        """Let a suspended process continue."""
        self._signal(name, signal.SIGCONT)
        self._paused.discard(name)

    def _signal(self, name: str, number: signal.Signals) -> None:
        self.find(name)
        if not self.is_running(name):
            raise RaftudpError(f"{name} is not running; start it first")
        self._processes[name].send_signal(number)

    def partition(self, groups: Sequence[Iterable[str]]) -> None:
        """Drop all messages between replicas of different groups. Unnamed replicas form one more
        group, and an empty `groups` ends the partition. Raises RaftudpError if the system does not
        permit a partition.
        """
        for name in (name for group in groups for name in group):
            self.find(name)
        # Paused replicas too: they keep their filter when they continue.
        running = {name: one for name, one in self._processes.items() if self.is_running(name)}
        self._call(lambda: self._partition.change(groups, running))

    def set_aside(self) -> list[str]:
        """The paths of all folders to which replicas have moved data that they could no
        longer use.
        """
        data = [self._data(replica.name) for replica in self.replicas if self.has_disks]
        return [str(folder) for each in data for folder in kept_directory.set_aside_folders(each)]

    def is_running(self, name: str) -> bool:
        """Whether a replica was started and has not ended. Unlike in `running`, a paused one
        counts.
        """
        process = self._processes.get(name)
        return process is not None and process.poll() is None

    def running(self) -> list[str]:
        """The replicas whose processes run and are not suspended."""
        names = [replica.name for replica in self.replicas]
        return [name for name in names if self.is_running(name) and name not in self._paused]

    def wait_until_ended(self, name: str, timeout_s: float) -> bool:
        """Wait until the process of a replica ends. Returns False if it is still running after the
        timeout.
        """
        try:
            self._processes[name].wait(timeout_s)
        except subprocess.TimeoutExpired:
            return False
        return True

    def wait_until_answering(
        self, names: Sequence[str], silent: Callable[[Sequence[str]], list[str]]
    ) -> None:
        """Wait until all replicas in `names` answer. The callback `silent` takes replica names, and
        returns those that do not answer.

        Raises RaftudpError if a replica exits or takes too long.
        """
        timeout_s = RECOVERY_TIMEOUT_S if self.has_disks else ANSWER_TIMEOUT_S
        deadline = monotonic_s() + timeout_s
        silent_names = names
        while silent_names := silent(silent_names):
            self.require_running("at its start", names)
            if monotonic_s() > deadline:
                raise RaftudpError(
                    f"no answer from {', '.join(silent_names)} within {timeout_s:.0f} s; "
                    f"see the logs in {self.directory}"
                )
            time.sleep(0.005)

    def require_running(self, when: str, names: Sequence[str] | None = None) -> None:
        """Raise RaftudpError with the last log lines if one of the named replicas has ended.
        Without `names`, all replicas are checked. `when` is a phrase for the message, such as "at
        its start".
        """
        ended = [
            replica
            for replica in self.replicas
            if (names is None or replica.name in names) and not self.is_running(replica.name)
        ]
        if ended:
            reports = [f"{replica.name} ended {when}{_last_lines(replica)}" for replica in ended]
            raise RaftudpError("\n".join(reports))

    def ended(self) -> set[str]:
        """The replicas whose processes were started and have ended."""
        return {name for name, process in self._processes.items() if process.poll() is not None}

    def failures(self) -> dict[str, int]:
        """The exit statuses of processes that ended with an error. A negative status is the number
        of a signal.
        """
        return {
            name: process.returncode
            for name, process in self._processes.items()
            if process.poll() not in {None, 0} and name not in self._killed
        }

    def failure(self, name: str) -> ProcessFailure | None:
        """Why the process of a replica failed. None if it is running, ended without an error, or
        was ended with `kill`.
        """
        exit_status = self.failures().get(name)
        if exit_status is None:
            return None
        return ProcessFailure(exit_status, last_error(self.find(name).log_file))

    def end(self) -> None:
        """Stop all replica processes together, without a transfer of leadership. Kill any that are
        still running after `END_TIMEOUT_S`.
        """
        self._call(self._end)
        self._thread.shutdown()

    def _end(self) -> None:
        for process in self._processes.values():
            if process.poll() is None:
                process.send_signal(ALL_STOP_SIGNAL)
                process.send_signal(signal.SIGCONT)  # it may be paused

        deadline = monotonic_s() + END_TIMEOUT_S
        for process in self._processes.values():
            try:
                process.wait(max(0.0, deadline - monotonic_s()))
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    def end_at_once(self) -> None:
        self._call(lambda: self._kill(list(self._processes)))
        self._thread.shutdown()


def start_process(
    command: Sequence[str], log: IO[bytes], environment: dict[str, str]
) -> subprocess.Popen[bytes]:
    """Start a replica without input, and with all output in `log`."""
    return subprocess.Popen(  # noqa: S603 (our own program)
        command,
        stdin=subprocess.DEVNULL,
        stdout=log,
        stderr=log,
        env=environment,
        start_new_session=True,  # only the shell handles Ctrl-C in the terminal
    )


def import_path_options() -> tuple[str, ...]:
    """Options that prevent Python from importing the user's own files, such as a `queue.py`, from
    the working directory. They are omitted in a checkout that is not installed, which must be
    imported from there.
    """
    is_checkout = str(Path(__file__).parents[3]) == working_directory()
    return () if is_checkout else ("-P",)


def _environment() -> dict[str, str]:
    """Return the environment for a replica: this process's variables without raftudp's settings,
    because each replica gets its own.
    """
    kept = {name: value for name, value in os.environ.items() if not name.startswith("RAFTUDP_")}
    return {**kept, PARENT_VARIABLE: str(os.getpid())}


def _last_lines(replica: LocalReplica) -> str:
    """The error that ended a replica, or its last log lines, for an error message."""
    where = f"\n  (all of its log: {replica.log_file})"
    if error := last_error(replica.log_file):
        return f": {error}{where}"
    lines = last_lines(replica.log_file)[-_LOG_LINES_SHOWN:]
    return "".join(f"\n  {line}" for line in lines) + where
