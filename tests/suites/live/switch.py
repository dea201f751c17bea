"""A network with faults for a `Lab`. Each host also has a packet filter that can isolate it."""

import ctypes
import fcntl
import json
import os
import socket
import struct
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict

from tests.suites.integration.relay import DrawnFaults
from tests.suites.live.lab import END_S, Lab, run, tell

SIOCETHTOOL = 0x8946
ETHTOOL_STXCSUM = 0x17
"""`ethtool -K ... tx off`: frames leave with their checksums, and batches are sent as single
datagrams.
"""


class Switch:
    """Connects the hosts of a lab through the program `wire.py`."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._filtered: set[str] = set()
        self.dropped = 0
        """The number of packets that filter rules have dropped."""
        self.carried: Counter[str] = Counter()
        """The statistics of the network. They are known after the lab was closed."""

        lab.create_namespace("wire")
        cables = [self._connect(host, number) for number, host in enumerate(lab.addresses)]
        self._wire = lab.start("wire", sys.executable, "-m", "tests.suites.live.wire", *cables)
        lab.resources.callback(self._end_wire)

    def set_faults(self, drawn_faults: DrawnFaults) -> None:
        """Change the faults of the network."""
        tell(self._wire, json.dumps(asdict(drawn_faults)))

    def cut(self, receiver: str, senders: Sequence[str]) -> None:
        """`receiver` no longer receives packets from `senders`. The other direction still works."""
        for sender in senders:
            self._filter(receiver, "-s", self._lab.addresses[sender])

    def lose(self, receiver: str, share: float) -> None:
        """`receiver` loses this share of all datagrams."""
        self._filter(receiver, "-m", "statistic", "--mode", "random", "--probability", f"{share}")

    def heal(self) -> None:
        """Remove all filter rules and all faults."""
        for host in sorted(self._filtered):
            listing = run(*self._lab.command(host, "iptables", "-w", "-nvxL", "INPUT"))
            rules = [line.split() for line in listing.splitlines()]
            self.dropped += sum(int(rule[0]) for rule in rules if rule[2:3] == ["DROP"])
            run(*self._lab.command(host, "iptables", "-w", "-F", "INPUT"))
        self._filtered.clear()
        self.set_faults(DrawnFaults())

    def _filter(self, host: str, *matches: str) -> None:
        rule = ["iptables", "-w", "-A", "INPUT", "-p", "udp", *matches, "-j", "DROP"]
        run(*self._lab.command(host, *rule))
        self._filtered.add(host)

    def _connect(self, host: str, number: int) -> str:
        """Lay a cable to a host. Returns the name of its other end."""
        lab = self._lab
        cable = f"ru{os.getpid()}-{number}"
        run("ip", "link", "add", cable, "type", "veth", "peer", "name", f"{cable}w")
        try:
            _leave_nothing_to_the_card(cable)
            run("ip", "link", "set", f"{cable}w", "netns", lab.namespace("wire"), "up")
            run("ip", "link", "set", cable, "netns", lab.namespace(host), "name", "eth0", "up")
        except BaseException:
            subprocess.run(["ip", "link", "del", cable], check=False)
            raise
        lab.ip(host, f"address add {lab.addresses[host]}/24 dev eth0")
        return f"{cable}w"

    def _end_wire(self) -> None:
        told, _ = self._wire.communicate(timeout=END_S)
        self.carried = Counter(json.loads(told or "{}"))


def _leave_nothing_to_the_card(interface: str) -> None:
    """Let the kernel complete each datagram. There is no network card that could do it."""
    setting = ctypes.create_string_buffer(struct.pack("II", ETHTOOL_STXCSUM, 0))
    request = struct.pack("16sP", interface.encode(), ctypes.addressof(setting))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, SIOCETHTOOL, request)
