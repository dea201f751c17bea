"""Faults of raftudp's processes. Each lasts for a block."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.suites.fork_server import StartedProcess
from tests.suites.programs.soak.installation import Installation, Server


class Victims(NamedTuple):
    """A fault uses those that it needs, and gives their names to its block."""

    replica: str
    servers: list[Server]


@contextmanager
def kill_replica(installation: Installation, victims: Victims) -> Iterator[object]:
    installation.replicas.kill(victims.replica)
    yield victims.replica
    installation.start(victims.replica)


@contextmanager
def kill_all_replicas(installation: Installation, _: Victims) -> Iterator[object]:
    for name in installation.members:
        installation.replicas.kill(name)
    yield installation.members
    for name in installation.members:
        installation.start(name)


@contextmanager
def lose_disk(installation: Installation, victims: Victims) -> Iterator[object]:
    installation.wipe(victims.replica)
    yield victims.replica
    installation.start(victims.replica)


@contextmanager
def cut_off_replica(installation: Installation, victims: Victims) -> Iterator[object]:
    with installation.replicas.cut_off(victims.replica):
        yield victims.replica


@contextmanager
def cut_all_links(installation: Installation, _: Victims) -> Iterator[object]:
    with installation.replicas.cut_off(*installation.members):
        yield installation.members


@contextmanager
def pause_replica(installation: Installation, victims: Victims) -> Iterator[object]:
    with paused(installation.replicas.process(victims.replica)):
        yield victims.replica


@contextmanager
def kill_servers(_: Installation, victims: Victims) -> Iterator[object]:
    for server in victims.servers:
        server.process.kill()
        server.stop()
    yield [server.name for server in victims.servers]
    for server in victims.servers:
        server.start()


@contextmanager
def pause_servers(_: Installation, victims: Victims) -> Iterator[object]:
    with paused(*(server.process for server in victims.servers)):
        yield [server.name for server in victims.servers]


@contextmanager
def paused(*processes: StartedProcess) -> Iterator[None]:
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for process in processes:
            process.send_signal(signal.SIGCONT)


OUTAGES = (kill_all_replicas, cut_all_links)
FAULTS = (
    kill_replica,
    kill_all_replicas,
    lose_disk,
    cut_off_replica,
    cut_all_links,
    pause_replica,
    kill_servers,
    pause_servers,
)
