"""Starts replicas, gateways and commands as forks of a process that has imported their code.

Imports are most of the processor time of a short-lived cluster. A fork runs the same program as
the command, with its own arguments, environment, session, log and exit status. It is killed when
its server ends, and the server ends with the tests. The fork server of `multiprocessing` would
live as long as its children, and they would skip Python's normal exit.
"""

import fcntl
import gc
import importlib
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import tempfile
import termios
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Any

from raftudp.server.runtime.stopping.parent_death_signal import PARENT_VARIABLE, kill_after
from tests.child_programs import run_program

ROOT = Path(__file__).resolve().parents[2]
_PRELOADED = {
    "serve": ["cli.serve", "server.runtime.status.health_server"],
    "http": ["cli.http", "gateways.shared.running", "gateways.http.app"],
    "etcd": ["cli.etcd", "gateways.shared.running", "gateways.etcd.etcd_connection"],
    "command": ["client.blocking_client", "client.connection.link", "cli.administration"],
    "terminal": ["client.connection.link"],
}
_OF_THE_SHELL = ["program.shell_program", "shell", "reading.prompt.session", "printing.rendering"]
"""The server for terminals imports these modules of `raftudp_shell`."""
_READ_AT_START = ("PYTHON", "LD_", "MALLOC_", "LANG", "LC_", "TZ", "PROMETHEUS_")
"""Prefixes of the environment variables that come too late for a fork."""
_REQUEST_BYTES_MAXIMUM = 2**20
_POLL_INTERVAL_S = 0.01


class ForkServer:
    """A process that has imported the code of one subcommand."""

    def __init__(self, subcommand: str, environment: Mapping[str, str]) -> None:
        self._requests, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-m", __name__, subcommand],
                stdin=theirs.fileno(),
                stdout=subprocess.DEVNULL,
                cwd=ROOT,
                env=environment,
                start_new_session=True,
            )

    def ask(self, request: Mapping[str, object], *descriptors: int) -> Any:
        """Each request has its own socket for the answer, so any thread may ask."""
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with ours:
            with theirs:
                data = json.dumps(request).encode()
                socket.send_fds(self._requests, [data], [theirs.fileno(), *descriptors])
            answer = ours.recv(100)
        assert answer, "the fork server has ended"
        return json.loads(answer)

    def fork(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        directory: Path,
        streams: Sequence[IO[Any]],
    ) -> ForkedProcess:
        """`streams`: standard input, output and error."""
        request = {
            "command": list(map(str, command)),
            "environment": dict(environment),
            "directory": str(directory),
        }
        return ForkedProcess(self, command, self.ask(request, *(one.fileno() for one in streams)))

    def close(self) -> None:
        self._requests.close()
        self._process.kill()
        self._process.wait()


class ForkedProcess:
    """A child of a fork server, with the methods of `subprocess.Popen`."""

    def __init__(self, server: ForkServer, args: Sequence[str], pid: int) -> None:
        self._server = server
        self.args = args
        self.pid = pid
        self.returncode: int | None = None

    def poll(self) -> int | None:
        if self.returncode is None:
            self.returncode = self._server.ask({"poll": self.pid})
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        began = time.monotonic()
        while (status := self.poll()) is None:
            if timeout is not None and time.monotonic() - began >= timeout:
                raise subprocess.TimeoutExpired(self.args, timeout)
            time.sleep(_POLL_INTERVAL_S)
        return status

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            self.returncode = self._server.ask({"poll": self.pid, "signal": number})

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def __enter__(self) -> ForkedProcess:
        return self

    def __exit__(self, *_: object) -> None:
        self.wait()


type StartedProcess = subprocess.Popen[bytes] | ForkedProcess


class Launcher:
    """Starts each process as a fork if that makes no difference, and otherwise as a command."""

    def __init__(self) -> None:
        self.may_fork = False
        """`conftest.py` sets it. So benchmarks measure real commands."""
        self._environment = dict(os.environ)
        self._servers: dict[tuple[str, str], ForkServer] = {}
        self._lock = threading.Lock()

    def start(
        self,
        command: Sequence[str],
        log: IO[bytes],
        environment: Mapping[str, str],
        directory: Path | None = None,
    ) -> StartedProcess:
        """Start any program in a session of its own, without input, and with all output in `log`.

        The kernel shares the processors out by session, as it does for `raftudp up`.
        """
        directory = directory or Path.cwd()
        if server := self._server_for(command, environment, directory):
            with Path(os.devnull).open("rb") as nothing:
                return server.fork(command, environment, directory, (nothing, log, log))
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=directory,
            env=environment,
            start_new_session=True,
        )

    def run(
        self, words: Sequence[str], given: str, environment: Mapping[str, str], directory: Path
    ) -> subprocess.CompletedProcess[str]:
        """Run `raftudp WORDS` to its end, with this input."""
        command = [sys.executable, "-m", "raftudp", *words]
        if not self.may_fork:
            return run_program(command, input=given, cwd=directory, env=environment)
        with ExitStack() as stack:
            streams = [stack.enter_context(tempfile.TemporaryFile("w+")) for _ in range(3)]
            streams[0].write(given)
            streams[0].seek(0)
            process = self._server(("command", "")).fork(command, environment, directory, streams)
            stack.callback(process.kill)
            status = process.wait()
            for stream in streams:
                stream.seek(0)
            return subprocess.CompletedProcess(
                command, status, streams[1].read(), streams[2].read()
            )

    def for_terminals(self) -> ForkServer:
        return self._server(("terminal", ""))

    def _server_for(
        self, command: Sequence[str], environment: Mapping[str, str], directory: Path
    ) -> ForkServer | None:
        is_other_release = directory != ROOT and (directory / "raftudp").exists()
        is_special = _read_at_start(environment) != _read_at_start(self._environment)
        if not self.may_fork or is_other_release or is_special:
            return None
        match [word for word in command if word != "-P"]:
            # Forks share the seed of `hash`. The replicas of a cluster must not: that would hide
            # results that depend on the order of a set. A replica that restarts keeps its seed.
            case [sys.executable, "-m", "raftudp", "serve", "--name", name, *_]:
                key = ("serve", name)
            case [sys.executable, "-m", "raftudp", "http" | "etcd" as subcommand, *_]:
                key = (subcommand, "")
            case _:
                return None
        return self._server(key)

    def _server(self, key: tuple[str, str]) -> ForkServer:
        with self._lock:
            if key not in self._servers:
                self._servers[key] = ForkServer(key[0], self._environment)
            return self._servers[key]

    def close(self) -> None:
        """End the servers, and so all forks."""
        while self._servers:
            self._servers.popitem()[1].close()


LAUNCHER = Launcher()


def _read_at_start(environment: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in environment.items() if name.startswith(_READ_AT_START)}


def _serve(requests: socket.socket) -> None:
    """Answer requests until the tests have ended. Returns only in a fork."""
    server = os.getpid()
    statuses: dict[int, int | None] = {}
    while True:
        data, descriptors, _, _ = socket.recv_fds(requests, _REQUEST_BYTES_MAXIMUM, 4)
        if not data:
            sys.exit()
        request = json.loads(data)
        try:
            if child := request.get("poll"):
                if statuses[child] is None:
                    statuses[child] = _poll(child, request.get("signal", 0))
                os.write(descriptors[0], json.dumps(statuses[child]).encode())
            elif child := os.fork():
                statuses[child] = None
                os.write(descriptors[0], json.dumps(child).encode())
            else:
                _prepare_fork(server, descriptors[1:], **request)
                return
        except ConnectionError:
            pass  # the test was interrupted
        finally:
            for descriptor in descriptors:
                os.close(descriptor)


def _poll(child: int, signal_number: int) -> int | None:
    """Send the signal unless it is 0. Returns the exit status if the child has ended."""
    os.kill(child, signal_number)
    has_ended, status = os.waitpid(child, os.WNOHANG)
    return os.waitstatus_to_exitcode(status) if has_ended else None


def _prepare_fork(
    server: int, streams: list[int], command: list[str], environment: dict[str, str], directory: str
) -> None:
    """Make this process look as if the command had started it. Python reseeds `random` itself."""
    kill_after(server)
    os.setsid()
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    if os.isatty(0):
        fcntl.ioctl(0, termios.TIOCSCTTY)  # for Ctrl-C
        sys.stdout.reconfigure(line_buffering=True)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    if PARENT_VARIABLE in environment:
        os.environ[PARENT_VARIABLE] = str(server)
    sys.path[:1] = [] if "-P" in command else [directory]
    sys.orig_argv = command
    sys.argv = command[command.index("raftudp") :]


def _main(subcommand: str) -> None:
    gc.disable()  # as in `raftudp.common.start`
    for module in ("cli.dispatch", "cli.main", *_PRELOADED[subcommand]):
        importlib.import_module(f"raftudp.{module}")
    if subcommand == "terminal":
        for module in _OF_THE_SHELL:
            importlib.import_module(f"raftudp_shell.{module}")
    with socket.socket(fileno=os.dup(0)) as requests:
        _serve(requests)
    runpy.run_module("raftudp", run_name="__main__")


if __name__ == "__main__":
    _main(sys.argv[1])
