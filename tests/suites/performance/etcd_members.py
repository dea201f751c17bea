"""Starts members of etcd, with the program in the PATH, and finds their leader."""

import json
import shutil
import time
from collections.abc import Sequence
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from tests.suites.performance.measuring import AbsentError

START_S = 30.0


def program(*names: str, advice: str) -> str:
    """The first of these programs that is in the PATH. Raises AbsentError."""
    for name in names:
        if found := shutil.which(name):
            return found
    raise AbsentError(f"{names[0]} is not in the PATH: {advice}")


def etcd_program(name: str = "etcd") -> str:
    """`etcd` or `etcdctl`. Raises AbsentError."""
    return program(name, advice="install it, on Debian with `apt install etcd-server etcd-client`")


def etcd_generator() -> str:
    """The load generator of etcd. Raises AbsentError."""
    advice = "in a clone of etcd, run `go build -o ~/.local/bin/etcd-benchmark ./tools/benchmark`"
    return program("etcd-benchmark", advice=advice)


def member_command(
    place: int, clients: Sequence[str], peers: Sequence[str], directory: Path
) -> list[str]:
    """The command of one member. All members have a `HOST:PORT` for clients and one for peers."""
    cluster = ",".join(f"n{number}=http://{peer}" for number, peer in enumerate(peers))
    return [
        etcd_program(),
        f"--name=n{place}",
        f"--data-dir={directory / f'etcd-{place}'}",
        f"--listen-client-urls=http://{clients[place]}",
        f"--advertise-client-urls=http://{clients[place]}",
        f"--listen-peer-urls=http://{peers[place]}",
        f"--initial-advertise-peer-urls=http://{peers[place]}",
        f"--initial-cluster={cluster}",
        "--logger=zap",
        "--log-level=error",
    ]


def find_leader(clients: Sequence[str]) -> str:
    """Wait for a leader, and return its address for clients. Raises AbsentError."""
    deadline_s = time.monotonic() + START_S
    while time.monotonic() < deadline_s:
        for address in clients:
            connection = HTTPConnection(address, timeout=2)
            with suppress(OSError, HTTPException, ValueError, KeyError):  # it is still starting
                connection.request("POST", "/v3/maintenance/status", b"{}")
                status = json.load(connection.getresponse())
                if status["leader"] == status["header"]["member_id"]:
                    connection.close()
                    return address
            connection.close()
        time.sleep(0.1)
    raise AbsentError(f"etcd elected no leader within {START_S:g} s")
