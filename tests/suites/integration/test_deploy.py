"""Version 2 of a service replaces version 1 under load, with other types of jobs and settings."""

import json
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client
from tests.suites.integration.deployed_service import CONCURRENCY, OldSettings, Settings
from tests.suites.integration.released_version import NEW, released_source
from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    wait_until,
)
from tests.suites.released.sources import PREVIOUS

pytestmark = pytest.mark.timeout(300)


class Deployment:
    """The processes of `deployed_service`, and what they have reported."""

    def __init__(self, cluster: RealCluster) -> None:
        self.cluster = cluster
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def prepare(self, name: str, version: int, style: str, release: str = NEW) -> None:
        """Python starts slowly under load, so all processes are created before it begins."""
        program = [sys.executable, "-m", "tests.suites.integration.deployed_service"]
        with (self.cluster.directory / "errors").open("ab") as errors:
            self.processes[name] = subprocess.Popen(
                [*program, self.cluster.directory, name, str(version), style],
                cwd=released_source(release),
                stdin=subprocess.PIPE,
                stderr=errors,
                env={
                    **clean_environment(),
                    "PYTHONPATH": str(ROOT),
                    "RAFTUDP_SERVERS": self.cluster.servers,
                    "RAFTUDP_KEY_FILE": str(self.cluster.key_file),
                },
            )

    def start(self, *names: str) -> None:
        for name in names:
            with self.processes[name].stdin as stdin:
                stdin.write(b"\n")
        wait_until(lambda: all(self.events("added", name) for name in names))

    def events(self, kind: str, process: str | None = None) -> list[dict[str, Any]]:
        *lines, _unfinished = (self.cluster.directory / "events").read_text().split("\n")
        events = (event for event in map(json.loads, lines) if event["event"] == kind)
        return [event for event in events if process in (None, event["process"])]

    def stop(self, name: str, running: int) -> None:
        """Send SIGTERM while so many jobs run. They go on while other workers look for jobs."""
        holds = {each: self.cluster.directory / f"hold-{each}" for each in self.processes}
        held = len(self.events("held", name))
        for hold in holds.values():  # otherwise faster workers could get all jobs
            hold.touch()
        wait_until(lambda: len(self.events("held", name)) >= held + running)
        self.processes[name].terminate()
        own_hold = holds.pop(name)
        for hold in holds.values():
            hold.unlink()
        sent = len(self.events("sent"))
        wait_until(lambda: len(self.events("sent")) >= sent + 10)
        own_hold.unlink()
        assert self.processes[name].wait(TIMEOUT_S) == 0


@pytest.fixture
def deployment(tmp_path: Path) -> Iterator[Deployment]:
    (tmp_path / "events").touch()
    (tmp_path / "errors").touch()
    with RealCluster(tmp_path, 1) as cluster:
        deployment = Deployment(cluster)
        yield deployment
        for process in deployment.processes.values():
            process.kill()
            process.stdin.close()
            process.wait()
        print((tmp_path / "errors").read_text())


@pytest.fixture
def client(deployment: Deployment) -> Iterator[Client]:
    with deployment.cluster.client(timeout=TIMEOUT_S) as client:
        yield client


def test_no_job_overlaps_or_fails_and_no_field_is_lost(
    deployment: Deployment, client: Client, tmp_path: Path
) -> None:
    client.view("settings/", OldSettings).put("shop", OldSettings(timeout=5))
    deployment.prepare("released", 1, "blocking", PREVIOUS)
    for style in ("blocking", "asyncio"):
        deployment.prepare(f"old-{style}", 1, style)
        deployment.prepare(f"new-{style}", 2, style)
    deployment.prepare("last", 2, "blocking")
    wait_until(lambda: len(deployment.events("prepared")) == len(deployment.processes))
    assert deployment.events("prepared", "released")[0]["release"] == PREVIOUS

    deployment.start("released", "old-blocking", "old-asyncio")
    for style in ("blocking", "asyncio"):
        deployment.start(f"new-{style}")
        deployment.stop(f"old-{style}", CONCURRENCY)
    deployment.start("last")
    deployment.stop("released", CONCURRENCY)

    settings = client.view("settings/", Settings)
    settings.update("shop", lambda old: replace(old, timeout_s=0.5))
    wait_until(lambda: deployment.events("sent")[-1]["timeout_s"] == 0.5)
    # Version 2 works on two queues, and must stop as cleanly.
    deployment.stop("new-blocking", CONCURRENCY)
    deployment.stop("new-asyncio", CONCURRENCY)
    (tmp_path / "no-load").touch()
    wait_until(lambda: deployment.events("load ended", "last"))
    queues = [client.queue(prefix, bytes) for prefix in ("emails/", "emails-2/")]
    wait_until(lambda: all(queue.counts()[:2] == (0, 0) for queue in queues))

    added = {event["subject"]: event["is_new"] for event in deployment.events("added")}
    for kind in ("started", "sent"):  # each job runs once, so no two attempts overlap
        assert Counter(event["subject"] for event in deployment.events(kind)) == Counter(
            list(added)
        )
    assert [queue.counts().failed for queue in queues] == [0, 0]
    for event in deployment.events("sent"):
        if added[event["subject"]]:
            assert (event["to"], event.get("language")) == (["ada", "bob"], "fr")
        assert event["timeout_s"] in (5, 0.5)
    changes = Counter(event["is_new"] for event in deployment.events("changed"))
    assert settings.get("shop") == Settings(5, changes[False], 0.5, changes[True])
    assert (tmp_path / "errors").read_text() == ""
