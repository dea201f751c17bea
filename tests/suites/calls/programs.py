"""Starts three replicas and a gateway, with the functions that their commands use."""

import asyncio
import os
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from raftudp import AsyncClient, Client
from raftudp.client.steps import AdminSteps
from raftudp.formats.wire.envelope import KeyRing
from raftudp.gateways.shared.access.management import add_token, rights_from
from raftudp.gateways.shared.access.token_file import create_token_file
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.running import Api, serve
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.cluster_creation import create_cluster
from raftudp.server.runtime import replica_process
from raftudp.server.runtime.configuration import configuration_from
from raftudp.server.runtime.setting import LogFormat
from raftudp.system.marker.file_marker import FileMarker
from raftudp.system.network.udp import UdpSocket
from tests.suites.calls.scheduler import Thread, scheduler

HOST = "127.0.0.1"
REPLICAS = ("leader", "follower-1", "follower-2")
ETHERNET_BYTES = 1_472
KEY_FILE = Path("key")
TOKEN_FILE = Path("token")
SOCKET_FILE = Path("socket")
VALUE = b"v" * 64
KEYS = [f"key-{number:02}" for number in range(64)]
"""One for each caller."""
TOKEN_NAME = "load"


class LocalSocket(socket.socket):
    """A Unix socket that a gateway takes for TCP. Real TCP has timers in the kernel."""

    def getsockname(self) -> tuple[str, int]:
        return HOST, 1

    def setsockopt(self, *_: object) -> None:
        pass

    def accept(self) -> tuple[socket.socket, tuple[str, int]]:
        return LocalSocket(fileno=super().accept()[0].detach()), (HOST, 2)


class Cluster:
    """Replicas with a key, and some data. Their files are in the working directory."""

    def __init__(self, *, has_disks: bool) -> None:
        KEY_FILE.write_text(KeyRing.generate_text(os.urandom(32)))
        KEY_FILE.chmod(0o600)
        create_token_file(TOKEN_FILE)
        UdpSocket.route_bytes = lambda *_: ETHERNET_BYTES
        sockets = [UdpSocket(HOST, 0, is_server=True) for _ in REPLICAS]
        sockets.sort(key=lambda one: str(one.local_address))  # clients sort addresses
        replica_process._bind = lambda settings: sockets[REPLICAS.index(settings.name)]
        replica_process._handle_signals = lambda *_, **__: None  # only a main thread can
        self.addresses = tuple(f"{HOST}:{one.local_address[1]}" for one in sockets)
        servers = list(zip(REPLICAS, self.addresses, strict=True))
        for name, address in servers:
            options = {
                "name": name,
                "listen": address,
                "servers": ",".join(map("=".join, servers)),
                "key_file": str(KEY_FILE),
                "data_directory": name if has_disks else None,
                "data_bytes_maximum": "1GiB",
            }
            _start(name, partial(replica_process.run_replica, configuration_from(options)))
        self.helper = Client(self.addresses, key_file=KEY_FILE)
        """Its calls are not counted."""
        settings = CommandSettings(in_memory=not has_disks)
        create_cluster(servers, FileMarker(Path("marker")), AdminSteps(self.helper), settings)
        if self.helper.status()[0].answer.role != "leader":
            self.helper.transfer(REPLICAS[0])
        add_token(self.helper, TOKEN_NAME, rights_from([""], [""], []))
        self.helper.transact(put=dict.fromkeys(KEYS, VALUE))

    async def async_client(self) -> AsyncClient:
        return AsyncClient(self.addresses, key_file=KEY_FILE)

    def revisions(self) -> dict[str, int]:
        return {item.key.decode(): item.revision for item in self.helper.list("key-")}

    @contextmanager
    def gateway(self, api: Api) -> Iterator[None]:
        """A gateway at `SOCKET_FILE`. It uses asyncio's event loop: uvloop has its own clock."""
        settings = GatewaySettings(self.addresses, KEY_FILE, TOKEN_FILE)
        stops = []

        def on_start(gateway: object) -> None:
            loop = asyncio.get_running_loop()
            stops.append(partial(loop.call_soon_threadsafe, gateway.stopping.set))

        with LocalSocket(socket.AF_UNIX) as listener:
            SOCKET_FILE.unlink(missing_ok=True)
            listener.bind(str(SOCKET_FILE))
            serving = serve(settings, api, listener, GatewayLog(LogFormat.JSON, "info"), on_start)
            thread = _start("front", partial(asyncio.run, serving))
            time.sleep(0.05)
            yield
            stops[0]()
            thread.join()


def _start(program: str, run: Callable[[], object]) -> Thread:
    thread = Thread(run)
    with scheduler.program(program):
        thread.start()
    return thread
