"""Runs the user's `kubectl`, and ends all its processes at the end."""

from __future__ import annotations

import io
import shutil
import subprocess
from collections.abc import Iterator
from tempfile import TemporaryFile
from threading import Lock

from raftudp.errors import RaftudpError
from raftudp.server.runtime.log.text_lines import printable


class KubectlError(RaftudpError):
    """kubectl is missing or has failed, or it has not found one cluster."""

    @property
    def is_forbidden(self) -> bool:
        return "(Forbidden)" in str(self)


class Kubectl:
    """Several threads can use it. Without a namespace or a context, kubectl uses its own."""

    def __init__(self, namespace: str | None, context: str | None) -> None:
        if shutil.which("kubectl") is None:
            raise KubectlError(
                "kubectl is not on the PATH. Install it, or run this command where you use kubectl"
            )
        options = {"namespace": namespace, "context": context}
        self._command = ["kubectl", *(f"--{name}={one}" for name, one in options.items() if one)]
        self._lock = Lock()
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._is_closed = False

    def lines(self, *words: str) -> Iterator[str]:
        """Yield each line of the output when it is complete. Raises KubectlError and OSError."""
        with TemporaryFile() as errors:
            with self._lock:
                if self._is_closed:
                    raise KubectlError("interrupted")
                process = subprocess.Popen(  # noqa: S603  # no shell
                    [*self._command, *words],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=errors,
                )
                self._processes.add(process)
            assert process.stdout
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
                with self._lock:
                    self._processes.discard(process)
            if process.returncode:
                errors.seek(0)
                said = errors.read().decode(errors="replace").strip().rpartition("\n")[2]
                why = printable(said) or f"exit code {process.returncode}"
                raise KubectlError(f"`kubectl {words[0]}` failed: {why}")

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            for process in self._processes:
                process.kill()
                process.wait()
