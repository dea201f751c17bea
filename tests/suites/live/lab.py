"""Network namespaces as hosts. They are connected by a simulated network with faults, and each has
a packet filter that can isolate it.

Nothing outside these namespaces is changed. Their names end with the ID of this process, and they
are removed with the lab.
"""

import ctypes
import fcntl
import json
import os
import shutil
import socket
import struct
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import ROOT, RealCluster

PORT = 6000

SIOCETHTOOL = 0x8946
ETHTOOL_STXCSUM = 0x17
"""`ethtool -K ... tx off`: frames leave with their checksums, and batches are sent as single
datagrams.
"""
END_S = 60


def why_not() -> str | None:
    """What this machine lacks for a lab, or None."""
    if not sys.platform.startswith("linux"):
        return "network namespaces exist only on Linux"
    if os.geteuid() != 0:
        return "only root can create network namespaces"
    missing = [tool for tool in ("ip", "iptables") if shutil.which(tool) is None]
    if missing:
        return f"{missing[0]} is not installed: install iproute2 and iptables"
    probe = f"raftudp-probe-{os.getpid()}"
    words = ["ip", "netns", "add", probe]
    made = subprocess.run(words, check=False, capture_output=True, text=True)
    if made.returncode:
        return f"cannot create a network namespace: {made.stderr.strip()}"
    subprocess.run(["ip", "netns", "del", probe], check=True)
    return None


class Lab:
    """Hosts by name, and the network between them."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self.addresses = {host: f"10.117.0.{number}" for number, host in enumerate(hosts, 1)}
        self._cables = {host: f"ru{os.getpid()}-{n}" for n, host in enumerate(hosts)}
        self._wire: subprocess.Popen[str] | None = None
        self._filtered: set[str] = set()
        self._stack = ExitStack()
        self.dropped = 0
        """The number of packets that filter rules have dropped."""
        self.carried: Counter[str] = Counter()
        """The statistics of the network. They are known after the lab was closed."""

    def __enter__(self) -> Lab:
        with ExitStack() as stack:
            self._make(stack)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def command(self, host: str, *words: str) -> list[str]:
        """The command that runs `words` on a host, as the same process."""
        return ["ip", "netns", "exec", namespace_of(host), *words]

    def cluster(self, hosts: list[str], directory: Path, **options: Any) -> RealCluster:
        """One replica on each of these hosts, with the name of its host."""
        addresses = {host: f"{self.addresses[host]}:{PORT}" for host in hosts}
        return RealCluster(directory, addresses, on_host=self.command, **options)

    # ---- faults

    def set_faults(self, drawn_faults: DrawnFaults) -> None:
        """Change the faults of the network."""
        assert self._wire is not None and self._wire.stdin is not None
        self._wire.stdin.write(json.dumps(asdict(drawn_faults)) + "\n")
        self._wire.stdin.flush()

    def cut(self, receiver: str, senders: Sequence[str]) -> None:
        """`receiver` no longer receives packets from `senders`. The other direction still works."""
        for sender in senders:
            self._filter(receiver, "-s", self.addresses[sender])

    def lose(self, receiver: str, share: float) -> None:
        """`receiver` loses this share of all datagrams."""
        self._filter(receiver, "-m", "statistic", "--mode", "random", "--probability", f"{share}")

    def heal(self) -> None:
        """Remove all filter rules and all faults."""
        for host in sorted(self._filtered):
            listing = run(*self.command(host, "iptables", "-w", "-nvxL", "INPUT"))
            rules = [line.split() for line in listing.splitlines()]
            self.dropped += sum(int(rule[0]) for rule in rules if rule[2:3] == ["DROP"])
            run(*self.command(host, "iptables", "-w", "-F", "INPUT"))
        self._filtered.clear()
        self.set_faults(DrawnFaults())

    def _filter(self, host: str, *matches: str) -> None:
        rule = ["iptables", "-w", "-A", "INPUT", "-p", "udp", *matches, "-j", "DROP"]
        run(*self.command(host, *rule))
        self._filtered.add(host)

    # ---- creating and removing the lab

    def _make(self, stack: ExitStack) -> None:
        stack.enter_context(made_namespace("wire"))
        for host, address in self.addresses.items():
            stack.enter_context(made_namespace(host))
            cable = self._cables[host]
            namespace = namespace_of(host)
            run("ip", "link", "add", cable, "type", "veth", "peer", "name", f"{cable}w")
            try:
                _leave_nothing_to_the_card(cable)
                run("ip", "link", "set", f"{cable}w", "netns", namespace_of("wire"), "up")
                run("ip", "link", "set", cable, "netns", namespace, "name", "eth0", "up")
            except BaseException:
                subprocess.run(["ip", "link", "del", cable], check=False)
                raise
            run("ip", "-n", namespace, "address", "add", f"{address}/24", "dev", "eth0")
            run("ip", "-n", namespace, "link", "set", "lo", "up")
        stack.callback(self._end_wire)
        cables = [f"{cable}w" for cable in self._cables.values()]
        self._wire = subprocess.Popen(
            self.command("wire", sys.executable, "-m", "tests.suites.live.wire", *cables),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            cwd=ROOT,
        )

    def _end_wire(self) -> None:
        if self._wire is None:
            return
        try:
            told, _ = self._wire.communicate(timeout=END_S)
            self.carried = Counter(json.loads(told or "{}"))
        finally:
            self._wire.kill()
            self._wire.wait()


def namespace_of(host: str) -> str:
    """The name of a host's network namespace."""
    return f"raftudp-{host}-{os.getpid()}"


@contextmanager
def made_namespace(host: str) -> Iterator[None]:
    """Create the network namespace of a host while the context is open."""
    run("ip", "netns", "add", namespace_of(host))
    try:
        yield
    finally:
        run("ip", "netns", "del", namespace_of(host))


def _leave_nothing_to_the_card(interface: str) -> None:
    """Let the kernel complete each datagram. There is no network card that could do it."""
    setting = ctypes.create_string_buffer(struct.pack("II", ETHTOOL_STXCSUM, 0))
    request = struct.pack("16sP", interface.encode(), ctypes.addressof(setting))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, SIOCETHTOOL, request)


def run(*words: str) -> str:
    """Run a command, and return its output."""
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=END_S).stdout
