"""Real clusters whose members change, or move to other addresses."""

import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.suites.integration.cluster_status import wait_for, wait_for_voters
from tests.suites.integration.commands import shell
from tests.suites.integration.replicas import (
    LONG_S,
    TIMEOUT_S,
    RealCluster,
    free_ports,
    wait_for_state,
    wait_until,
)

LEAVING = ("--stop-timeout", str(LONG_S), "--on-stop", "leave")
STALE = "ss-2"
THREE = ("ss-0", "ss-1", STALE)


def disks_in(directory: Path, count: int = 7) -> dict[str, Path]:
    return {f"ss-{number}": directory / f"data-{number}" for number in range(count)}


@contextmanager
def without_stale(directory: Path, count: int) -> Iterator[RealCluster]:
    """A cluster with disks, in which `STALE` has just been killed."""
    with RealCluster(directory, count, options=LEAVING, disks=disks_in(directory)) as cluster:
        with cluster.client(timeout=TIMEOUT_S) as client:
            wait_for_voters(client, *cluster.names)
            revision = client.put("k", "early").revision
            wait_for(
                client,
                "the write on all disks",
                lambda seen: STALE in seen and seen[STALE].last_applied >= revision,
            )

        cluster.kill(STALE)
        yield cluster


def leave(cluster: RealCluster, *names: str) -> None:
    for name in names:
        cluster.terminate(name)
        assert cluster.wait_until_ended(name) == 0


def wait_for_marker(cluster: RealCluster, members: dict[str, str]) -> None:
    wait_until(lambda: dict(cluster.marker.read().servers) == members)


def restart(cluster: RealCluster) -> None:
    cluster.restart(*cluster.names)

    with cluster.client(timeout=TIMEOUT_S) as client:
        wait_for_voters(client, *cluster.names)


@contextmanager
def moved(old: RealCluster, names: tuple[str, ...]) -> Iterator[RealCluster]:
    """Move the cluster to new addresses and disks. The key and the marker file stay."""
    directory = old.directory / "new"
    directory.mkdir()
    addresses = dict(zip(names, RealCluster(directory, 3).addresses.values(), strict=True))
    new = RealCluster(directory, addresses, disks=disks_in(directory))
    new.key_file = old.key_file
    new.marker_file.symlink_to(old.marker_file)

    try:
        if STALE not in names:
            assert shell(old, f"member remove {STALE} --yes").returncode == 0

        members = {name: old.addresses[name] for name in old.running()}
        for before, name in zip(reversed(THREE), reversed(names), strict=True):
            if before != STALE:
                leave(old, before)
                del members[before]

            members[name] = addresses[name]
            new.start(name, servers=",".join(f"{one}={at}" for one, at in members.items()))
            wait_for_state(new, name, "ready")
            wait_for_marker(old, members)

        restart(new)  # with the new list, so that nobody contacts the old machines
        yield new
    finally:
        new.end()


@contextmanager
def booted(old: RealCluster, marker: Path) -> Iterator[RealCluster]:
    """The old machines run again, and read this marker file."""
    directory = old.directory / "booted"
    directory.mkdir()
    again = RealCluster(directory, old.addresses, disks=disks_in(old.directory))
    again.key_file = old.key_file
    again.marker_file.symlink_to(marker)

    try:
        again.start(*THREE)
        yield again
    finally:
        again.end()


def new_addresses(*names: str) -> dict[str, str]:
    ports = free_ports(len(names))
    return {name: f"127.0.0.1:{port}" for name, port in zip(names, ports, strict=True)}


def with_same_key(old: RealCluster, addresses: Mapping[str, str]) -> RealCluster:
    """Machines with empty disks and a marker file of their own. None of them runs yet."""
    directory = Path(tempfile.mkdtemp(dir=old.directory))
    machines = RealCluster(directory, addresses, disks=disks_in(directory))
    machines.key_file = old.key_file
    return machines


@contextmanager
def replacements(old: RealCluster, addresses: Mapping[str, str]) -> Iterator[RealCluster]:
    """Empty replicas with the key and the marker file of `old`.

    Their list of servers has these addresses, and the replicas that still run in `old`.
    """
    surviving = {name: old.addresses[name] for name in old.running()}
    new = with_same_key(old, {**addresses, **surviving})
    new.marker_file.symlink_to(old.marker_file)

    try:
        new.start(*addresses)
        new.wait_until_started()
        yield new
    finally:
        new.end()
