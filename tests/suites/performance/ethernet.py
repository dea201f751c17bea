"""Gives the comparisons a network with Ethernet's packet size, and on demand with loss.

Loopback carries packets of 64 kB, which no network does. So the comparisons run in a network
namespace with an MTU of 1,500. The replicas have an address there that is not a loopback address,
because earlier releases choose the size by the address. This needs `unshare` and `ip`, and root if
the system allows no user namespaces.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.child_programs import run_program
from tests.suites.performance.etcd_members import program
from tests.suites.performance.measuring import AbsentError, tell

HOST = "10.99.0.1"
NETWORK = f"ip link set lo mtu 1500 up && ip address add {HOST}/32 dev lo"
HOST_VARIABLE = "BENCHMARK_HOST"
"""The address of the replicas. If it is set, no namespace is created."""
OUTER_VARIABLE = "BENCHMARK_OUTER_NAMESPACE"
"""`enter_ethernet` records here which namespace it has left."""
LOSS_RULES = (
    "-m length --length 1501:65535",
    "-m statistic --mode random --probability 0.01 -j DROP",
)
"""The first rule only counts the packets that are too large for Ethernet."""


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
    trial = run_program([*unshare, NETWORK])
    if trial.returncode:
        raise AbsentError(f"no network namespace ({trial.stderr.strip()}): be root, or {advice}")
    words = [*unshare, f'{NETWORK} && exec "$@"', "sh", sys.executable, *sys.orig_argv[1:]]
    os.execve(words[0], words, {**os.environ, HOST_VARIABLE: HOST, OUTER_VARIABLE: _namespace()})


def is_in_own_namespace() -> bool:
    return os.environ.get(OUTER_VARIABLE, _namespace()) != _namespace()


@contextmanager
def packet_loss() -> Iterator[None]:
    """Drop 1% of all packets at random, each on its own. Raises AbsentError.

    Loopback usually carries a burst of TCP or UDP as one packet, and would drop it as a whole.
    """
    if not is_in_own_namespace():
        raise AbsentError(f"loss needs a network namespace of its own: unset {HOST_VARIABLE}")

    with ExitStack() as stack:
        _run("ip link set lo gso_max_segs 1")
        stack.callback(_run, "ip link set lo gso_max_segs 65535")
        for rule in LOSS_RULES:
            _run(f"iptables -A INPUT {rule}")
            stack.callback(_run, f"iptables -D INPUT {rule}")

        yield

        too_large, dropped = _run("iptables -nvxL INPUT").splitlines()[2:]
        if count := int(too_large.split()[0]):
            raise AbsentError(f"loopback carried {count} bursts as one packet")

        packets, size_bytes = dropped.split()[:2]
        tell(f"  dropped {packets} packets with {size_bytes} bytes")


def _namespace() -> str:
    return str(Path("/proc/self/ns/net").readlink())


def _run(command: str) -> str:
    name, *words = command.split()
    found = program(name, advice="on Debian, run `apt install iproute2 iptables`")
    done = run_program([found, *words])
    if done.returncode:
        raise AbsentError(f"`{command}` failed: {done.stderr.strip()}")
    return done.stdout
