"""The releases of raftudp, for tests that run them together with the present version.

Their source comes from the history of this repository, and uses the packages that are installed.
"""

import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client
from raftudp.feature_level import EXPLICIT_TTL, FIXED_EXPIRY, LASTING_TIMES, TIMED_TRANSACTIONS
from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    wait_until,
)
from tests.suites.integration.writers import Told, Writers
from tests.suites.released.sources import COMMITS, PREVIOUS, unpack_package

NEW = "new"
"""Stands for this checkout in place of a release."""
CREATORS = {
    LASTING_TIMES: "0.11.13",
    FIXED_EXPIRY: "0.12.0",
    EXPLICIT_TTL: "0.13.0",
    TIMED_TRANSACTIONS: "0.14.0",
}
"""For each level, a release whose new clusters begin there."""
LEVELS = tuple(CREATORS)
"""The feature levels that a cluster of the previous release can have."""
SOURCES = ROOT / ".pytest_cache" / "releases"


def in_tiers(releases: Sequence[str], *at_each_push: str) -> list[Any]:
    """The releases as parameters of a test. Those that are not named get the mark `release`."""
    return [
        pytest.param(one, marks=() if one in at_each_push else pytest.mark.release)
        for one in releases
    ]


@cache
def released_source(release: str) -> Path:
    """A folder with the package of a release. Skips the test where there is none.

    All workers and later runs share it, because compiling a release takes seconds.
    """
    if release == NEW:
        return ROOT
    source = SOURCES / COMMITS[release]
    SOURCES.mkdir(parents=True, exist_ok=True)
    with source.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (source / "complete").exists():
            shutil.rmtree(source, ignore_errors=True)
            source.mkdir()
            try:
                unpack_package(release, source)
            except (OSError, subprocess.CalledProcessError) as error:
                pytest.skip(f"a release needs git and the whole history: {error}")
            # Otherwise all replicas of the first cluster compile the same files at the same time.
            command = [sys.executable, "-m", "raftudp", "serve", "--help"]
            subprocess.check_output(command, cwd=source)
            (source / "complete").touch()
    return source


def cluster_of(
    release: str, durability: str, directory: Path, count: int = 3, **options: Any
) -> RealCluster:
    """Replicas of a release, in `memory` or on `disk`. They are not started yet."""
    disks = {f"ss-{number}": directory / f"data-ss-{number}" for number in range(count)}
    cluster = RealCluster(
        directory, count, disks=disks if durability == "disk" else None, **options
    )
    cluster.sources = dict.fromkeys(cluster.names, released_source(release))
    # For a state machine among the tests. The working directory, with the release, comes first.
    cluster.environment = {"PYTHONPATH": os.fspath(ROOT)}
    return cluster


@contextmanager
def running_at(
    level: int, durability: str, directory: Path, count: int = 3, **options: Any
) -> Iterator[RealCluster]:
    """A ready cluster of the previous release, with one of its `LEVELS`.

    Only a cluster that an earlier release has created has one of the lower levels.
    """
    creator = CREATORS[level]

    with cluster_of(creator, durability, directory, count, **options) as cluster:
        if creator != PREVIOUS:
            for name in cluster.names:
                stop(cluster, name)
                start(cluster, PREVIOUS, name)
                cluster.wait_until_ready()

        with cluster.client(timeout=TIMEOUT_S) as client:
            wait_for_voters(client, *cluster.names)
            wait_until(lambda: client.feature_level().level == level)

        yield cluster


def start(cluster: RealCluster, release: str, *names: str) -> None:
    """Start stopped replicas with a release."""
    for name in names:
        cluster.sources[name] = released_source(release)
        cluster.start(name)


def stop(cluster: RealCluster, name: str) -> None:
    """Stop a replica as Kubernetes and systemd do."""
    cluster.terminate(name)
    assert cluster.wait_until_ended(name) == 0


def roll(cluster: RealCluster, client: Client, release: str, *names: str) -> None:
    """Restart replicas with a release, each when all are ready. By default all of them."""
    for name in names or cluster.names:
        stop(cluster, name)
        start(cluster, release, name)
        wait_for_voters(client, *cluster.names)


def python_of(release: str, cluster: RealCluster, *words: object, status: int | None = 0) -> str:
    """The output of Python with a release. The environment names the cluster.

    `status` is the expected exit status, or None for any. Unless it is 0, errors are output too.
    """
    done = subprocess.run(
        [sys.executable, *map(str, words)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        cwd=released_source(release),
        env={
            **clean_environment(),
            "PYTHONPATH": os.fspath(ROOT),
            "RAFTUDP_SERVERS": cluster.servers,
            "RAFTUDP_KEY_FILE": str(cluster.key_file),
        },
        timeout=4 * TIMEOUT_S,
        check=False,
    )
    assert status in (None, done.returncode), done.stdout + done.stderr
    return done.stdout if status == 0 else done.stdout + done.stderr


def run_program(release: str, cluster: RealCluster, task: str) -> Any:
    """The result of a function of `released_program`, with the client of a release."""
    words = ("-m", "tests.suites.integration.released_program", task, *cluster.addresses.values())
    return json.loads(python_of(release, cluster, *words))


def check_all_understood(cluster: RealCluster) -> None:
    """No running replica has got a message that it can't decode."""
    for name, port in cluster.http.items():
        metrics = Http(port)("GET /metrics").body.decode()
        assert not re.findall(r'.*"malformed"} [1-9].*', metrics), name


class ReleasedWriter:
    """A program that writes with the released client, until the `with` block ends."""

    def __init__(self, release: str, cluster: RealCluster, client: Client) -> None:
        self._process = subprocess.Popen(
            [
                *(sys.executable, "-m", "tests.suites.integration.released_writer"),
                *(str(cluster.key_file), *cluster.addresses.values()),
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=released_source(release),
            env={**clean_environment(), "PYTHONPATH": os.fspath(ROOT)},
        )
        self.writers = Writers(client, 0, prefix="released")
        """What they were told, once the block has ended."""
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == b"begun\n"

    def __enter__(self) -> ReleasedWriter:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            output, _ = self._process.communicate(timeout=TIMEOUT_S)
        finally:
            self._process.kill()
            self._process.wait()
        if kind is None:
            assert self._process.returncode == 0
            self.writers.told = [Told(**told) for told in json.loads(output)]
