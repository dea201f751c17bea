"""Runs the user's `kubectl`, and kills the processes that still run when `Kubectl` is closed."""

import io
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from tempfile import TemporaryFile
from threading import Event, Lock, Thread
from typing import Final

from raftudp.errors import RaftudpError
from raftudp.server.runtime.log.text_lines import printable

POLL_S: Final = 0.25
_OWN_LOG_LINE: Final = re.compile(r"[IWE]\d{4} \d\d:")
"""Matches the start of kubectl's own diagnostic lines on standard error. kubectl repeats its error
in such a line for each attempt.
"""


class KubectlError(RaftudpError):
    """kubectl is missing or has failed, or not exactly one raftudp cluster matches."""

    @property
    def is_forbidden(self) -> bool:
        return "(Forbidden)" in str(self)


class Kubectl:
    """Runs kubectl commands; several threads may use it. If `namespace` or `context` is None,
    kubectl's default applies.
    """

    def __init__(self, namespace: str | None, context: str | None) -> None:
        if shutil.which("kubectl") is None:
            raise KubectlError(
                "kubectl is not on the PATH. Install it, or run this command where you use kubectl"
            )
        options = {"namespace": namespace, "context": context}
        flags = [f"--{name}={value}" for name, value in options.items() if value]
        self._command = ["kubectl", *flags]
        self._lock = Lock()
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._is_closed = False
        self._told: set[str] = set()

    def lines(self, *words: str) -> Iterator[str]:
        """Yield each line of the output when it is complete. Raises KubectlError and OSError."""
        with TemporaryFile() as errors:
            with self._lock:
                if self._is_closed:
                    raise KubectlError("interrupted")
                try:
                    # kubectl inherits standard input, from which a login plugin may read.
                    process = subprocess.Popen(  # noqa: S603  # no shell
                        [*self._command, *words],
                        stdout=subprocess.PIPE,
                        stderr=errors,
                        # kubectl ends at the terminal's SIGHUP even under `nohup`.
                        start_new_session=signal.getsignal(signal.SIGHUP) is signal.SIG_IGN,
                    )
                except OSError as error:
                    raise KubectlError(
                        f"{shutil.which('kubectl') or 'kubectl'} can't be started"
                        f" ({error.strerror}). Check that it is built for this machine or, if it is"
                        " a script, that the program in its #! line exists"
                    ) from error
                self._processes.add(process)

            assert process.stdout
            relay = _ErrorRelay(errors.fileno())
            try:
                with io.TextIOWrapper(process.stdout, "utf-8", "replace", "\n") as output:
                    for line in output:
                        # A broken connection cuts a line. The next request has all of it.
                        if line.endswith("\n") or process.wait() == 0:
                            yield line.rstrip("\r\n")
                process.wait()
            finally:
                process.kill()
                process.wait()
                rest = relay.finish()
                with self._lock:
                    self._processes.discard(process)

            if not process.returncode:
                self._tell_once(rest)
                return

            # The last line of a failure is for the caller: it is normal when a pod is deleted.
            self._tell_once(rest[:-1])
            errors.seek(0)
            error_text = errors.read().decode(errors="replace")
            _, _, last_line = error_text.strip().rpartition("\n")
            why = printable(last_line) or f"exit code {process.returncode}"
            raise KubectlError(f"`kubectl {words[0]}` failed: {why}")

    def _tell_once(self, lines: list[str]) -> None:
        """Show each error line once, because a failed command is repeated every few seconds."""
        with self._lock:
            for line in lines:
                if line not in self._told and not _OWN_LOG_LINE.match(line):
                    self._told.add(line)
                    _show(f"{line}\n".encode())

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            for process in self._processes:
                process.kill()
                process.wait()


class _ErrorRelay:
    """Shows the standard error of a running kubectl, which may be a prompt for a login.

    Standard error goes to a file, because a pipe would stay open in a browser that the login has
    started.
    """

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._shown = 0
        self._ended = Event()
        self._thread = Thread(target=self._run, daemon=True)
        self._thread.start()

    def finish(self) -> list[str]:
        """Stop the relay, and return the lines that were not shown."""
        self._ended.set()
        self._thread.join()
        text = self._rest().decode(errors="replace")
        return text.strip().splitlines()

    def _run(self) -> None:
        waiting = b""
        while not self._ended.wait(POLL_S):
            _show(waiting)
            self._shown += len(waiting)
            waiting = self._rest()

    def _rest(self) -> bytes:
        size = os.fstat(self._descriptor).st_size
        return os.pread(self._descriptor, size, self._shown)


def _show(data: bytes) -> None:
    # Python aborts at its end if a thread still writes to `sys.stderr`.
    with suppress(OSError):
        while data:
            written = os.write(2, data)
            data = data[written:]
