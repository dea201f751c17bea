"""Clients in the client's pod that record all operations before, during and after a fault."""

import json
import subprocess
from collections import Counter
from dataclasses import asdict
from itertools import pairwise
from pathlib import Path

from raftudp.simulation.checks.history import KnownEffect, Recorded
from tests.simulation import history_file
from tests.suites.kubernetes.cluster import TIMEOUT_S, Cluster
from tests.suites.live.checking import check_linearizable
from tests.suites.live.recorder import Plan

_MAIN = f"""
import json
exec({Path(history_file.__file__).read_text()!r})  # the pod has no tests to import
plan, last_timeout_s = json.loads(sys.argv[1])
for line in to_lines(work(Plan(**plan), last_timeout_s, lambda: print("begun", flush=True))):
    print(line)
"""


class Load:
    """A process in the client's pod, which ends with the block.

    The names of its keys begin with `path`, so no two tests use the same keys.
    """

    def __init__(self, cluster: Cluster, path: Path, seed: int = 1) -> None:
        self._cluster = cluster
        self._path = path
        self._seed = seed
        self.operations: list[Recorded] = []

    def __enter__(self) -> Load:
        source = (Path(__file__).parent.parent / "live" / "recorder.py").read_text() + _MAIN
        cluster = self._cluster
        plan = Plan(
            first_process=0,
            threads=4,
            servers=[f"{name}.{cluster.service}:6000" for name in cluster.replicas()],
            key_file="/etc/raftudp/key/key",
            keys=[f"{self._path.name}-{number}" for number in range(4)],
            timeout_s=TIMEOUT_S,
            pause_ms=40,
            seed=self._seed,
        )
        python = ("/opt/raftudp/bin/python", "-c", source, json.dumps((asdict(plan), TIMEOUT_S)))
        self._process = subprocess.Popen(
            ["kubectl", "-n", cluster.namespace, "exec", "-i", cluster.client, "--", *python],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "begun\n", "the clients ended: see above"
        return self

    def __exit__(self, failed: object, *_: object) -> None:
        if failed is not None:
            self._process.kill()
            self._process.communicate()
            return
        told = self._process.communicate("\n", timeout=2 * TIMEOUT_S)[0]
        assert self._process.returncode == 0, "a client failed: see above"
        self.operations = list(history_file.from_lines(told.splitlines()))

    def check(self, *, all_done: bool = True) -> str:
        """Check that the results are linearizable.

        With `all_done`, no operation failed or has an unknown outcome. Returns a summary.
        """
        outcomes = Counter(operation.outcome for operation in self.operations)
        assert outcomes[KnownEffect.DONE] > 100, f"little was done: {outcomes}"
        if all_done:
            assert outcomes.keys() == {KnownEffect.DONE}, outcomes
        check_linearizable(self.operations, self._path, f"history in {self._path}")
        ends = sorted(o.returned for o in self.operations if o.returned is not None)
        pause_ns = max(later - earlier for earlier, later in pairwise(ends))
        told = {outcome.value: count for outcome, count in outcomes.items()}
        return f" {told}, at most {pause_ns / 1e6:.0f} ms between two answers;"
