"""Gives the comparisons a network with Ethernet's packet size.

Loopback carries packets of 64 kB, which no network does. So the comparisons run in a network
namespace with an MTU of 1,500. The replicas have an address there that is not a loopback address,
because earlier releases choose the size by the address. This needs `unshare` and `ip`, and root if
the system allows no user namespaces.
"""

import os
import subprocess
import sys

from tests.suites.performance.etcd_members import program
from tests.suites.performance.measuring import AbsentError

HOST = "10.99.0.1"
NETWORK = f"ip link set lo mtu 1500 up && ip address add {HOST}/32 dev lo"
HOST_VARIABLE = "BENCHMARK_HOST"
"""The address of the replicas. If it is set, no namespace is created."""


def replica_host() -> str:
    """The address for the replicas of a benchmark."""
    return os.environ.get(HOST_VARIABLE, "127.0.0.1")


def enter_ethernet() -> None:
    """Replace this process by the same command in the namespace, unless it is there already.

    Raises AbsentError.
    """
    if HOST_VARIABLE in os.environ:
        return
    advice = f"set {HOST_VARIABLE}=127.0.0.1 to measure with the large packets of loopback"
    # Root keeps its rights, which the measurements on real links need.
    user = ["--user", "--map-root-user"] if os.geteuid() else []
    unshare = [program("unshare", advice=advice), *user, "--net", "sh", "-c"]
    trial = subprocess.run([*unshare, NETWORK], capture_output=True, text=True, check=False)
    if trial.returncode:
        raise AbsentError(f"no network namespace ({trial.stderr.strip()}): be root, or {advice}")
    words = [*unshare, f'{NETWORK} && exec "$@"', "sh", sys.executable, *sys.orig_argv[1:]]
    os.execve(words[0], words, {**os.environ, HOST_VARIABLE: HOST})
