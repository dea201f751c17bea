"""A history of real processes that share a lock, while replicas and clients fail."""

import json
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.suites.integration.cluster_status import wait_for_voters
from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    wait_until,
)

pytestmark = pytest.mark.timeout(400)
CLIENTS = 4
ROUNDS = 6
STANDSTILL_S = 4.0
"""Longer than the time to live, so that a client that stands still loses its lock."""


class Event(NamedTuple):
    """What a client recorded."""

    time_us: int
    event: str
    token: int
    client: int


@contextmanager
def running_clients(
    cluster: RealCluster, directory: Path
) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Some processes that lock, each with its output in a file."""
    program = [
        sys.executable,
        "-m",
        "tests.suites.integration.locking_program",
        str(cluster.key_file),
    ]
    clients: list[subprocess.Popen[bytes]] = []
    try:
        for number in range(CLIENTS):
            with (directory / f"client-{number}").open("wb") as output:
                clients.append(
                    subprocess.Popen(
                        [*program, *cluster.addresses.values()],
                        stdout=output,
                        cwd=ROOT,
                        env=clean_environment(),
                    )
                )
        yield clients
    finally:
        for client in clients:
            client.kill()
            client.wait()


def events_in(directory: Path) -> list[Event]:
    """All events in the order of their times."""
    events = []
    for number in range(CLIENTS):
        for line in (directory / f"client-{number}").read_bytes().splitlines(keepends=True):
            if line.endswith(b"\n"):  # a killed client may leave a part of one
                told = json.loads(line)
                events.append(Event(told["time_us"], told["event"], told["token"], number))
    return sorted(events)


def holders_in(directory: Path) -> list[int]:
    """The client for each time that the lock was granted."""
    return [event.client for event in events_in(directory) if event.event == "granted"]


def check_events(events: list[Event]) -> None:
    """No client relied on the lock after another one had got it, and tokens only rise."""
    latest = Event(0, "granted", 0, -1)
    for event in events:
        if event.event == "granted":
            assert event.token > latest.token, (latest, event)
            latest = event
        else:
            assert (event.token, event.client) == (latest.token, latest.client), (latest, event)


def test_only_one_client_relies_on_a_lock(tmp_path: Path) -> None:
    """Replicas are killed, clients are killed or stand still, and the lock goes on to others."""
    with (
        RealCluster(tmp_path, 3) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
        running_clients(cluster, tmp_path) as clients,
    ):
        for number in range(ROUNDS):
            victim = cluster.leader(client) if number % 2 else random.choice(cluster.names)
            cluster.kill(victim)
            sleeper = random.choice(clients[1:])
            sleeper.send_signal(signal.SIGSTOP)
            time.sleep(STANDSTILL_S / 2)
            cluster.start(victim)
            time.sleep(STANDSTILL_S / 2)
            sleeper.send_signal(signal.SIGCONT)
            wait_for_voters(client, *cluster.names)
        clients[0].kill()
        wanted = max(len(holders_in(tmp_path)) + 1, ROUNDS)
        wait_until(lambda: len(holders_in(tmp_path)) >= wanted)
    check_events(events_in(tmp_path))
    assert len(set(holders_in(tmp_path))) > 1


@pytest.mark.release
def test_the_check_finds_two_holders() -> None:
    """A client that relies on a lock of which another one has a later token."""
    first = Event(1, "granted", 5, 0)
    second = Event(3, "granted", 6, 1)
    check_events([first, Event(2, "relied", 5, 0), second, Event(4, "relied", 6, 1)])
    for wrong in ([first, second, Event(4, "relied", 5, 0)], [second, first]):
        with pytest.raises(AssertionError):
            check_events(wrong)
