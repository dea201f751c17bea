"""Starts the servers of kazoo and RQ. They sync each write to disk before they answer."""

import os
import re
import socket
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from tests.suites.integration.etcd.servers import accepts
from tests.suites.integration.replicas import free_ports, until_timeout
from tests.suites.performance.etcd_members import program
from tests.suites.performance.measuring import AbsentError
from tests.suites.performance.sides import START_S, Side, output_of, package_version

CLASSPATH_VARIABLE = "ZOOKEEPER_CLASSPATH"
DEBIAN_JAR = "/usr/share/java/zookeeper.jar"


class Peer(Side):
    """Its constructor raises AbsentError if a part is not installed."""

    where: tuple[str, ...]
    """The option of a client that says where the server is."""
    versions: list[str]
    client: str
    """A key of `clients.CLIENTS`."""

    def _start_server(self, words: Sequence[str]) -> None:
        with (self.directory / "log").open("a") as log:
            self._processes.append(
                subprocess.Popen(
                    words,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    text=True,
                    cwd=self.directory,
                    start_new_session=True,
                )
            )

    def _start_error(self, name: str) -> AbsentError:
        return AbsentError(f"{name} did not start: {(self.directory / 'log').read_text()[-500:]}")


class Redis(Peer):
    """One server."""

    client = "rq"

    def __init__(self) -> None:
        advice = "install it, on Debian with `apt install redis-server`"
        self._program = program("redis-server", advice=advice)
        version = output_of([self._program, "--version"]).split()[2].removeprefix("v=")
        self.versions = [package_version("RQ"), f"Redis {version}"]
        super().__init__()

    def start(self) -> None:
        (port,) = free_ports(1, socket.SOCK_STREAM)
        disk = ("--appendonly", "yes", "--appendfsync", "always", "--save", "")
        self._start_server([self._program, "--bind", "127.0.0.1", "--port", str(port), *disk])
        if not any(accepts(port) for _ in until_timeout(timeout_s=START_S)):
            raise self._start_error("Redis")
        self.where = ("--servers", f"127.0.0.1:{port}")


class ZooKeeper(Peer):
    """Three servers. The clients go straight to the leader, which saves them a hop."""

    client = "kazoo"

    def __init__(self) -> None:
        advice = "on Debian, run `apt install default-jre-headless libzookeeper-java`"
        classpath = os.environ.get(CLASSPATH_VARIABLE, DEBIAN_JAR)
        self._java = [program("java", advice=advice), "-cp", classpath]
        try:
            version = output_of([*self._java, "org.apache.zookeeper.version.VersionInfoMain"])
        except AbsentError:
            raise AbsentError(
                f"ZooKeeper is not in {classpath}: {advice}, or set {CLASSPATH_VARIABLE}"
            ) from None
        number = re.findall(r"\d+\.\d+\.\d+", version)[0]
        self.versions = [package_version("kazoo"), f"ZooKeeper {number}"]
        super().__init__()

    def start(self) -> None:
        ports = free_ports(9, socket.SOCK_STREAM)
        clients = ports[:3]
        peers = ports[3:6]
        elections = ports[6:]
        members = [f"server.{n + 1}=127.0.0.1:{peers[n]}:{elections[n]}" for n in range(3)]
        for number, port in enumerate(clients, 1):
            data = self.directory / f"zookeeper-{number}"
            data.mkdir()
            (data / "myid").write_text(str(number))
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            self._start_server([*self._java, main, str(_write_settings(data, port, members))])
        for _ in until_timeout(0.2, 2 * START_S):
            modes = {_mode(port): port for port in clients}
            if modes.keys() == {"leader", "follower"}:
                self.where = ("--servers", f"127.0.0.1:{modes['leader']}")
                return
        raise self._start_error("ZooKeeper")


def _write_settings(data: Path, port: int, members: Sequence[str]) -> Path:
    lines = [
        *("tickTime=2000", "initLimit=10", "syncLimit=5"),  # as in ZooKeeper's sample
        *(f"dataDir={data}", "clientPortAddress=127.0.0.1", f"clientPort={port}"),
        "admin.enableServer=false",  # all three would use the same port
        *members,
    ]
    file = data / "zoo.cfg"
    file.write_text("\n".join(lines))
    return file


def _mode(port: int) -> str:
    """`leader` or `follower`. Empty while the server starts."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), 2) as connection:
        connection.sendall(b"srvr")
        with connection.makefile() as answer:
            return "".join(re.findall(r"Mode: (\w+)", answer.read()))
    return ""
