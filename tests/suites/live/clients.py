"""Clients that record every operation: one process with several threads on one host.

Run it as `python -m tests.suites.live.clients PLAN` (JSON). It works until it reads a line from
standard input, which means that all faults have ended. Then it reads every key with a long timeout,
and writes all recorded operations to standard output. They are pickled, because JSON lines have no
revisions.
"""

import json
import pickle
import subprocess
import sys
from dataclasses import asdict

from raftudp.simulation.checks.history import Recorded
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, clean_environment
from tests.suites.live.lab import Lab
from tests.suites.live.recorder import Plan, work


class ClientProcess:
    """Controls a process of clients on a host."""

    def __init__(self, lab: Lab, host: str, plan: Plan) -> None:
        self._process = subprocess.Popen(
            lab.command(
                host, sys.executable, "-m", "tests.suites.live.clients", json.dumps(asdict(plan))
            ),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=ROOT,
            env=clean_environment(),
        )

    def __enter__(self) -> ClientProcess:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.communicate()

    def finish(self) -> list[Recorded]:
        """Tell the process that all faults have ended, and return the recorded operations."""
        told, _ = self._process.communicate(b"\n", timeout=2 * TIMEOUT_S)
        assert self._process.returncode == 0, "a client failed: see above"
        operations: list[Recorded] = pickle.loads(told)
        return operations


if __name__ == "__main__":
    sys.stdout.buffer.write(pickle.dumps(work(Plan(**json.loads(sys.argv[1])), TIMEOUT_S)))
