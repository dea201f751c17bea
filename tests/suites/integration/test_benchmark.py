"""`raftudp benchmark` on a real cluster."""

import json
import signal
import subprocess
import sys
from pathlib import Path

from tests.child_programs import run_program
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment


def command(cluster: RealCluster, *words: str) -> list[str]:
    return [
        *(sys.executable, "-m", "raftudp", "benchmark", "--servers", cluster.servers),
        *("--key-file", str(cluster.key_file), *words),
    ]


def run(cluster: RealCluster, *words: str) -> subprocess.CompletedProcess[str]:
    return run_program(
        command(cluster, *words),
        stdin=subprocess.DEVNULL,
        cwd=ROOT,
        env=clean_environment(),
        timeout=4 * TIMEOUT_S,
    )


def test_load_is_put_on_a_cluster_and_told(tmp_path: Path) -> None:
    """The command reports writes and reads of many clients as JSON.

    The written values exist and have the right length.
    """
    words = ("--clients", "8", "--outstanding", "8,20", "--seconds", "0.5", "--keys", "50")
    with RealCluster(tmp_path, 3) as cluster:
        done = run(cluster, *words, "--read-share", "0.5", "--value-bytes", "5", "--json")
        assert done.returncode == 0, done.stderr
        assert not done.stderr
        (line,) = done.stdout.splitlines()
        results = json.loads(line)["results"]
        levels = [(each["clients"], each["outstanding"], each["kind"]) for each in results]
        assert levels == [(8, 8, "write"), (8, 8, "read"), (8, 20, "write"), (8, 20, "read")]
        for each in results:
            assert each["rate_per_s"] > 0
            assert each["errors"] == 0
            times = [each[name] for name in ("p50_ms", "p99_ms", "p999_ms", "max_ms")]
            assert times == sorted(times)
        with cluster.client() as client:
            items = client.list("benchmark-")
        assert len(items) == 50
        assert {len(item.value) for item in items} == {5}


def test_an_interrupted_run_tells_what_it_measured(tmp_path: Path) -> None:
    """Ctrl-C ends the current level and the remaining ones. Results so far are reported."""
    with RealCluster(tmp_path, 3) as cluster:
        process = subprocess.Popen(
            command(cluster, "--outstanding", "2,3,4", "--seconds", "1.5"),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            cwd=ROOT,
            env=clean_environment() | {"PYTHONUNBUFFERED": "1"},
        )
        assert process.stdout is not None
        first = process.stdout.readline()  # the first level is complete, the second one is running
        process.send_signal(signal.SIGINT)
        rest, errors = process.communicate(timeout=TIMEOUT_S)
        assert process.returncode == 0, errors
        assert first.startswith("2 outstanding: ")
        assert "interrupted; these are the results so far" in errors
        assert "CLIENTS OUTSTANDING KIND" in rest
        assert "4 outstanding: " not in rest


def test_nobody_there_is_told_in_a_line(tmp_path: Path) -> None:
    """If no server answers, the exit status is 1, also with JSON."""
    with RealCluster(tmp_path, 1) as cluster:
        cluster.kill("ss-0")
        for words in ((), ("--json",)):
            done = run(cluster, "--timeout", "1", *words)
            assert done.returncode == 1
            assert "no server answered" in done.stderr
            assert len(done.stderr.splitlines()) == 1
            if words:
                assert json.loads(done.stdout)["results"] == []
