"""Replicas on the hosts of a lab: starting, killing and pausing them, and finding the leader in
their logs.
"""

from __future__ import annotations

import json
import secrets
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    clean_environment,
    replica_environment,
    until_timeout,
)
from tests.suites.live.lab import Lab

PORT = 6000


class LiveCluster:
    """One process of `raftudp serve` on each of these hosts."""

    def __init__(
        self,
        lab: Lab,
        names: list[str],
        directory: Path,
        *,
        addresses: Mapping[str, str] | None = None,
        listen: Mapping[str, str] | None = None,
        options: Sequence[str] = (),
    ) -> None:
        """`addresses` and `listen`: `HOST:PORT` for replicas that are known under, or listen on,
        another address than that of their host.

        `options`: further options of `raftudp serve`.
        """
        self.names = names
        self._listen = listen or {}
        self._options = options
        self.alive = set(names)
        """The replicas with a running process, including empty ones."""
        self.addresses = {name: f"{lab.addresses[name]}:{PORT}" for name in names}
        self.addresses.update(addresses or {})
        self.key_file = directory / "key"
        self.key_file.write_text(secrets.token_hex(32) + "\n")
        self.key_file.chmod(0o600)
        self._lab = lab
        self._directory = directory
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self.started_s: dict[str, float] = {}
        """The last start of each process in seconds since the epoch, as in the logs."""

    def __enter__(self) -> LiveCluster:
        try:
            for name in self.names:
                self.start(name)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes.values():
            process.kill()
        for process in self._processes.values():
            process.wait()

    @property
    def servers(self) -> str:
        """All replicas, in the format of `--servers`."""
        return ",".join(f"{name}={address}" for name, address in self.addresses.items())

    def start(self, name: str) -> None:
        """Start a replica's process without data."""
        serve = [
            *(sys.executable, "-m", "raftudp", "serve", "--name", name),
            *("--listen", self._listen.get(name, self.addresses[name])),
            *("--servers", self.servers, *self._options),
            *("--key-file", str(self.key_file), "--log-format", "json"),
        ]
        self.started_s[name] = time.time()
        with self._log(name).open("ab") as log:
            self._processes[name] = subprocess.Popen(
                self._lab.command(name, *serve),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=ROOT,
                env=replica_environment(),
            )
        self.alive.add(name)

    def create_cluster(self, host: str) -> None:
        """Create the cluster from this host."""
        init = [
            *(sys.executable, "-m", "raftudp", "init", "--servers", self.servers),
            *("--marker", str(self._directory / "marker"), "--key-file", str(self.key_file)),
        ]
        subprocess.run(
            self._lab.command(host, *init),
            check=True,
            cwd=ROOT,
            env=clean_environment(),
            timeout=TIMEOUT_S,
        )

    def kill(self, name: str) -> None:
        """Kill the process with `kill -9`. Its memory is lost."""
        self.alive.discard(name)
        process = self._processes.pop(name)
        process.send_signal(signal.SIGKILL)
        process.wait()

    def pause(self, name: str) -> None:
        """Pause the process with SIGSTOP."""
        self._processes[name].send_signal(signal.SIGSTOP)

    def resume(self, name: str) -> None:
        """Continue the process with SIGCONT."""
        self._processes[name].send_signal(signal.SIGCONT)

    def processes(self) -> list[subprocess.Popen[bytes]]:
        """All running processes."""
        return list(self._processes.values())

    def ended(self) -> list[str]:
        """Replicas that ended although they were not killed."""
        return [name for name, process in self._processes.items() if process.poll() is not None]

    def lines(self, name: str) -> list[dict[str, Any]]:
        """The log of a replica, from all its processes."""
        told = self._log(name).read_text().splitlines(keepends=True)
        return [json.loads(line) for line in told if line.startswith("{") and line.endswith("\n")]

    def life(self, name: str) -> list[dict[str, Any]]:
        """The log of a replica since its latest instance began."""
        lines = self.lines(name)
        begins = [at for at, line in enumerate(lines) if line["event"] == "incarnation"]
        return lines[begins[-1] :] if begins else []

    def elections(self) -> dict[int, str]:
        """The winner of each term, according to the logs."""
        won: dict[int, str] = {}
        for name in self.names:
            for term in _terms_won(self.lines(name)):
                assert won.setdefault(term, name) == name, f"two leaders of term {term}"
        return won

    def leader(self) -> str:
        """The winner of the latest term among the running instances.

        It may have lost its followers since then.
        """
        for _ in until_timeout():
            won = {term: name for name in self.alive for term in _terms_won(self.life(name))}
            if won:
                return won[max(won)]
        raise AssertionError("no leader")

    def _log(self, name: str) -> Path:
        return self._directory / f"{name}.log"


def _terms_won(lines: list[dict[str, Any]]) -> list[int]:
    return [line["term"] for line in lines if line["event"] == "become_leader"]
