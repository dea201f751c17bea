"""Hosts behind a router, each in its own network.

They may use IPv4 or IPv6, have small MTUs, and have names.
"""

import shutil
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path

from tests.suites.live.lab import Lab, made_namespace, namespace_of, run

MTU = 9_000
FILES = Path("/etc/netns")
"""`ip netns exec` replaces files in /etc by the files in this folder, for each namespace."""


class RoutedLab(Lab):
    """Hosts by name. Only the router connects them."""

    def __init__(
        self,
        hosts: Sequence[str],
        *,
        has_ipv4: bool = True,
        has_ipv6: bool = False,
        mtus: Mapping[str, int] | None = None,
        drops_icmp: bool = False,
    ) -> None:
        """`mtus`: the MTUs of the paths to some hosts, which the hosts do not know.

        `drops_icmp`: the router also sends no ICMP messages about them.
        """
        super().__init__(hosts)
        self.ipv4 = {host: f"10.118.{number}.2" for number, host in enumerate(hosts, 1)}
        self.ipv6 = {host: f"fd18:{number}::2" for number, host in enumerate(hosts, 1)}
        self.addresses = self.ipv4 if has_ipv4 else {h: f"[{a}]" for h, a in self.ipv6.items()}
        self._families = (has_ipv4, has_ipv6)
        self._mtus = mtus or {}
        self._drops_icmp = drops_icmp

    def name_hosts(self, addresses: Sequence[tuple[str, str]]) -> None:
        """Define names on every host: (address, name) as in /etc/hosts."""
        text = "".join(f"{address} {name}\n" for address, name in addresses)
        for host in self.ipv4:
            (FILES / namespace_of(host) / "hosts").write_text(f"127.0.0.1 localhost\n{text}")

    def counter(self, host: str, name: str) -> int:
        """One of the IPv4 counters of `netstat -s`."""
        lines = run(*self.command(host, "cat", "/proc/net/snmp")).splitlines()
        names, values = [line.split() for line in lines if line.startswith("Ip:")]
        return int(values[names.index(name)])

    def reassembled(self, host: str) -> int:
        """How many fragments of IPv4 and IPv6 this host has received."""
        words = run(*self.command(host, "cat", "/proc/net/snmp6")).split()
        return self.counter(host, "ReasmReqds") + int(words[words.index("Ip6ReasmReqds") + 1])

    def narrow(self, host: str, mtu: int) -> None:
        """Give the path to a host this MTU. The path from it stays as it is."""
        route = ("route", "replace", self.addresses[host].strip("[]"), "dev", f"to-{host}")
        run("ip", "-n", namespace_of("router"), *route, "mtu", "lock", f"{mtu}")

    def count_packets(self, sender: str, receiver: str, least: int, most: int) -> Callable[[], int]:
        """A function that counts the packets of `least` to `most` bytes from now on."""
        # Otherwise the router would get several datagrams as one packet.
        run("ip", "-n", namespace_of(sender), "link", "set", "dev", "eth0", "gso_max_segs", "1")
        tables = self.command("router", "iptables" if self._families[0] else "ip6tables", "-w")
        source, target = (self.addresses[host].strip("[]") for host in (sender, receiver))
        rule = ("-s", source, "-d", target, "-m", "length", "--length", f"{least}:{most}")
        run(*tables, "-A", "FORWARD", *rule)
        number = run(*tables, "-S", "FORWARD").count("-A FORWARD")
        return lambda: int(run(*tables, "-nvxL", "FORWARD", f"{number}").split()[0])

    def _make(self, stack: ExitStack) -> None:
        stack.enter_context(made_namespace("router"))
        router = namespace_of("router")
        settings = ["net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1"]
        run(*self.command("router", "sysctl", "-qw", *settings))
        for number, host in enumerate(self.ipv4, 1):
            stack.enter_context(made_namespace(host))
            files = FILES / namespace_of(host)
            files.mkdir(parents=True)
            stack.callback(shutil.rmtree, files)
            link = f"to-{host}"
            there = namespace_of(host)
            run(
                *("ip", "-n", router, "link", "add", link, "mtu", f"{MTU}", "type", "veth"),
                *("peer", "name", "eth0", "netns", there),
            )
            run("ip", "-n", there, "link", "set", "dev", "eth0", "mtu", f"{MTU}", "up")
            run("ip", "-n", there, "link", "set", "dev", "lo", "up")
            run("ip", "-n", router, "link", "set", "dev", link, "up")
            for has_family, address, bits in zip(
                self._families, (self.ipv4[host], self.ipv6[host]), (24, 64), strict=True
            ):
                if has_family:
                    gateway = f"{address[:-1]}1"
                    without_wait = ["nodad"] if bits == 64 else []
                    add = ["address", "add", "dev"]
                    run("ip", "-n", there, *add, "eth0", f"{address}/{bits}", *without_wait)
                    run("ip", "-n", router, *add, link, f"{gateway}/{bits}", *without_wait)
                    run("ip", "-n", there, "route", "add", "default", "via", gateway)
            if host in self._mtus:
                run("ip", "-n", router, "link", "set", "dev", link, "mtu", f"{self._mtus[host]}")
            assert number < 250, "each host has a network of its own"
        if self._drops_icmp:
            rule = ["-w", "-A", "OUTPUT", "-p", "icmp", "-j", "DROP"]
            run(*self.command("router", "iptables", *rule))
            too_big = ["-p", "icmpv6", "--icmpv6-type", "packet-too-big", "-j", "DROP"]
            run(*self.command("router", "ip6tables", "-w", "-A", "OUTPUT", *too_big))
