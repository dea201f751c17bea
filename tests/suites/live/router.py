"""A router for a `Lab`. Each host is in its own network.

The hosts may use IPv4 or IPv6, have small MTUs, and have names.
"""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.suites.live.lab import Lab, run

MTU = 9_000
FILES = Path("/etc/netns")
"""`ip netns exec` replaces files in /etc by the files in this folder, for each namespace."""


class Router:
    """Connects the hosts of a lab, and replaces their addresses."""

    def __init__(
        self, lab: Lab, *, has_ipv4: bool = True, has_ipv6: bool = False, drops_icmp: bool = False
    ) -> None:
        """`drops_icmp`: the router does not tell a sender that its packet is too large."""
        self._lab = lab
        self._iptables = "iptables" if has_ipv4 else "ip6tables"
        lab.create_namespace("router")
        settings = ["net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1"]
        run(*lab.command("router", "sysctl", "-qw", *settings))

        for number, host in enumerate(lab.addresses, 1):
            self._connect(host)
            if has_ipv6:
                self._add_network(host, f"fd18:{number}::", "/64 nodad")
                lab.addresses[host] = f"[fd18:{number}::2]"
            if has_ipv4:
                self._add_network(host, f"10.118.{number}.", "/24")
                lab.addresses[host] = f"10.118.{number}.2"

        if drops_icmp:
            drop = ["-w", "-A", "OUTPUT", "-j", "DROP"]
            run(*lab.command("router", "iptables", *drop, "-p", "icmp"))
            too_big = ["-p", "icmpv6", "--icmpv6-type", "packet-too-big"]
            run(*lab.command("router", "ip6tables", *drop, *too_big))

    def name_hosts(self, addresses: Sequence[tuple[str, str]]) -> None:
        """Define names on every host: (address, name) as in /etc/hosts."""
        text = "".join(f"{address} {name}\n" for address, name in addresses)
        for host in self._lab.addresses:
            files = FILES / self._lab.namespace(host)
            files.mkdir(parents=True)
            self._lab.resources.callback(shutil.rmtree, files)
            (files / "hosts").write_text(f"127.0.0.1 localhost\n{text}")

    def reassembled(self, host: str) -> int:
        """How many fragments of IPv4 and IPv6 this host has received."""
        lines = run(*self._lab.command(host, "cat", "/proc/net/snmp")).splitlines()
        names, values = [line.split() for line in lines if line.startswith("Ip:")]
        words = run(*self._lab.command(host, "cat", "/proc/net/snmp6")).split()
        return int(values[names.index("ReasmReqds")]) + int(words[words.index("Ip6ReasmReqds") + 1])

    def narrow(self, host: str, mtu: int) -> None:
        """Give the path to a host this MTU. The path from it stays as it is."""
        address = self._lab.addresses[host].strip("[]")
        self._lab.ip("router", f"route replace {address} dev to-{host} mtu lock {mtu}")

    def count_packets(self, sender: str, receiver: str, least: int, most: int) -> Callable[[], int]:
        """A function that counts the packets of `least` to `most` bytes from now on."""
        # Otherwise the router would get several datagrams as one packet.
        self._lab.ip(sender, "link set dev eth0 gso_max_segs 1")
        tables = self._lab.command("router", self._iptables, "-w")
        source, target = (self._lab.addresses[host].strip("[]") for host in (sender, receiver))
        rule = ("-s", source, "-d", target, "-m", "length", "--length", f"{least}:{most}")
        run(*tables, "-A", "FORWARD", *rule)
        number = run(*tables, "-S", "FORWARD").count("-A FORWARD")
        return lambda: int(run(*tables, "-nvxL", "FORWARD", f"{number}").split()[0])

    def _connect(self, host: str) -> None:
        peer = f"peer name eth0 netns {self._lab.namespace(host)}"
        self._lab.ip("router", f"link add to-{host} mtu {MTU} type veth {peer}")
        self._lab.ip("router", f"link set dev to-{host} up")
        self._lab.ip(host, f"link set dev eth0 mtu {MTU} up")

    def _add_network(self, host: str, prefix: str, suffix: str) -> None:
        """The router has address 1 in it, and the host has address 2."""
        self._lab.ip("router", f"address add dev to-{host} {prefix}1{suffix}")
        self._lab.ip(host, f"address add dev eth0 {prefix}2{suffix}")
        self._lab.ip(host, f"route add default via {prefix}1")
