"""The addresses in the list of members.

See raftudp/gateways/etcd/README.md#the-list-of-members.
"""

import asyncio
import json
import socket
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from cryptography import x509

from raftudp.common import pem
from raftudp.errors import ClientError
from raftudp.formats.wire.replica_states import LEADER
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.proxies import ip_address_in
from raftudp.gateways.shared.tls_files import read_blocks
from raftudp.limits import ETCD_GATEWAY_PREFIX
from raftudp.system.network.addresses import HostPort, is_loopback

INTERVAL_S: Final = 1.0
ANNOUNCED_S: Final = 600
"""Time to live of the key in which a gateway announces its address. It is long enough to outlast a
restart of the gateway.
"""
RENEWAL_S: Final = ANNOUNCED_S / 3
PATIENCE_S: Final = 0.5
"""How long a `MemberList` call waits for the first read of the gateways' announcements, and again
for the DNS look-up of the host name by which the caller reached this gateway.
"""
NAMES_MAXIMUM: Final = 16
NAMES_S: Final = 60.0
"""Period in which at most `NAMES_MAXIMUM` host names are looked up. The limit is needed because
callers without a token choose the names.
"""
_NOT_ANNOUNCED: Final = (
    "Other gateways can't list this one as a member: its address is not known, or not in its"
    " certificate. Set --advertise-urls, unless callers use a proxy or a Service."
)


class Announcement(NamedTuple):
    """Where a gateway listens. The store has these fields as JSON."""

    url: str
    ip: str
    port: int
    machine: str
    """The host name of the gateway's machine. A loopback `ip` is listed only for callers on that
    machine.
    """
    cluster: str
    """The ID of the cluster that the gateway serves, in hexadecimal. It lets readers ignore
    announcements that came with the backup of another cluster.
    """


class MemberUrls:
    """Announces this gateway's URL in the store, and reads the URLs of all gateways for
    `MemberList`.
    """

    def __init__(self, gateway: Gateway, settings: EtcdSettings) -> None:
        self._gateway = gateway
        self._settings = settings
        self._machine = socket.gethostname()
        self._announced: list[Announcement] = []
        self._has_begun = asyncio.Event()
        self._was_told = False
        self._look_ups: dict[str, asyncio.Task[list[str]]] = {}
        self._look_ups_end_s = 0.0

    async def for_caller(self, used_url: str) -> list[str]:
        """Return the gateway URLs for the member list of a caller that connected to `used_url`."""
        if self._settings.advertise_urls:
            return list(self._settings.advertise_urls)

        if not self._has_begun.is_set():
            with suppress(TimeoutError):
                await asyncio.wait_for(self._has_begun.wait(), PATIENCE_S)
        if len(self._announced) < 2:
            return [used_url]

        try:
            used = urlsplit(used_url)
            host = used.hostname or ""
            port = used.port
        except ValueError:
            return [used_url]

        ips = await self._ips_of(host)
        announced = self._announced
        # Go's client may name its first endpoint in the calls to all others.
        on_port = [one for one in announced if one.port == port]
        named = [one for one in on_port if one.ip in ips or host == one.machine.lower()]
        is_local = bool(ips) and all(map(is_loopback, ips))
        if is_local and not named:
            named = [one for one in on_port if one.machine == self._machine]
        if ips and not named:
            return [used_url]  # the URL is that of a proxy, which stands for all gateways

        others = [
            one.url
            for one in announced
            if one not in named and one.url.startswith(f"{used.scheme}://")
            if not is_loopback(one.ip) or (is_local and one.machine == self._machine)
        ]
        return sorted({used_url, *others})

    async def _ips_of(self, host: str) -> list[str]:
        """The IP addresses of a host; empty if they are not known."""
        if (ip := ip_address_in(host)) is not None:
            return [str(ip)]

        now_s = asyncio.get_running_loop().time()
        if now_s >= self._look_ups_end_s:
            self._look_ups = {}
            self._look_ups_end_s = now_s + NAMES_S

        if host not in self._look_ups:
            if len(self._look_ups) >= NAMES_MAXIMUM:
                return []
            self._look_ups[host] = asyncio.create_task(asyncio.to_thread(look_up, host))

        done, _ = await asyncio.wait([self._look_ups[host]], timeout=PATIENCE_S)
        return done.pop().result() if done else []

    async def follow(self) -> None:
        """Announce this gateway and read the announcements, until this is cancelled."""
        listen = self._settings.listen
        clock = asyncio.get_running_loop().time
        if listen is None or self._settings.advertise_urls:
            self._has_begun.set()
            return

        announced_in = None
        renewal_s = 0.0
        while not self._gateway.is_ready:
            await self._gateway.readiness_checked.wait()

        while True:
            statuses = [one for one in self._gateway.statuses.values() if one.cluster]
            led = next((one.cluster for one in statuses if one.role == LEADER), None)
            if led is not None and (led != announced_in or clock() >= renewal_s):
                with suppress(ClientError):
                    await self._announce(listen, led.cluster_id.hex())
                    announced_in = led
                    renewal_s = clock() + RENEWAL_S

            if statuses:
                with suppress(ClientError):  # the last list stays in use
                    await self._read(stale=led is None)

            self._has_begun.set()
            await asyncio.sleep(INTERVAL_S)

    async def _announce(self, listen: HostPort, cluster: str) -> None:
        gateway = self._gateway
        file = self._gateway.settings.tls_certificate_file

        ip = await asyncio.to_thread(own_ip, listen.host, list(gateway.statuses))
        host = await asyncio.to_thread(certified_host, file, ip) if ip and file else ip
        if not (ip and host):
            if not self._was_told:
                gateway.log.info("etcd_not_announced", message=_NOT_ANNOUNCED, address=ip)
            self._was_told = True
            return

        scheme = "https" if file else "http"
        url = f"{scheme}://{HostPort(host, listen.port)}"
        own = Announcement(url, ip, listen.port, self._machine, cluster)
        key = ETCD_GATEWAY_PREFIX + f"{self._machine}/{HostPort(ip, listen.port)}".encode()
        await gateway.client.put(key, json.dumps(own._asdict()), ttl=ANNOUNCED_S)

    async def _read(self, *, stale: bool) -> None:
        client = self._gateway.client
        announced = []
        for item in await client.list(ETCD_GATEWAY_PREFIX, stale=stale):
            with suppress(ValueError, LookupError, TypeError):  # skip the format of a later version
                fields = json.loads(item.value)
                values = [fields[name] for name in Announcement._fields]
                announced.append(Announcement(*values))

        cluster = (client.cluster_id or b"").hex()
        self._announced = [one for one in announced if one.cluster == cluster]


def look_up(host: str) -> list[str]:
    """The IP addresses of a host; none if it is unknown. This blocks."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []

    ips = [str(address[0]) for *_, address in found]
    return list(dict.fromkeys(ips))


def own_ip(listen_host: str, replicas: Iterable[str]) -> str | None:
    """The IP address on which the gateway listens, or None if it is unknown. For a wildcard
    `listen_host`, this is the local address that routes to the replicas. Blocks for DNS, but sends
    nothing to the replicas.
    """
    if listen_host not in ("0.0.0.0", "::"):  # noqa: S104  # it binds nothing
        return next(iter(look_up(listen_host)), None)

    found = []
    for replica in replicas:
        replica_host = replica.rpartition(":")[0].strip("[]")
        for ip in look_up(replica_host):
            family = socket.AF_INET6 if ":" in ip else socket.AF_INET
            with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
                probe.connect((ip, 1))
                found.append(probe.getsockname()[0])

    is_ipv4 = listen_host != "::"
    return min(found, key=lambda ip: (is_loopback(ip), is_ipv4 and ":" in ip), default=None)


def certified_host(certificate_file: Path, ip: str) -> str | None:
    """Return a host for which the certificate is valid: `ip` itself, or a DNS name for that
    address. Returns None if there is neither. This function blocks.

    Of several DNS names, the name that resolves to the fewest addresses is chosen, because a name
    with more addresses may be shared by all gateways.
    """
    try:
        own, *_ = (der for label, der in read_blocks(certificate_file) if label in pem.CERTIFICATES)
        extensions = x509.load_der_x509_certificate(own).extensions
        alternatives = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return None

    if ip in map(str, alternatives.get_values_for_type(x509.IPAddress)):
        return ip

    machine = socket.gethostname().lower()
    short = machine.partition(".")[0]
    names = [name.lower() for name in alternatives.get_values_for_type(x509.DNSName)]

    address_counts = {}
    for name in [name.replace("*", short, 1) for name in names]:
        ips = look_up(name)
        first_label = name.partition(".")[0]
        # Debian resolves a machine's own name to a loopback address, but only on that machine.
        is_own_name = first_label == short and ips and all(map(is_loopback, ips))
        if ip in ips or is_own_name:
            address_counts[name] = len(ips)
    return min(address_counts, key=address_counts.__getitem__, default=None)
