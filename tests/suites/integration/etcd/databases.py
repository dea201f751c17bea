"""Patroni and PostgreSQL on the loopback address."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psycopg

from tests.suites.integration.etcd.servers import program, running, tcp_ports


class Database:
    """Patroni with its PostgreSQL server."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.directory = directory / name
        self._port, self.api_port = tcp_ports(2)

    @contextmanager
    def run(self, etcd3: dict[str, object], **dcs: object) -> Iterator[subprocess.Popen[bytes]]:
        """`dcs`: further dynamic settings of a new cluster."""
        address = f"127.0.0.1:{self._port}"
        api = f"127.0.0.1:{self.api_port}"
        settings = {
            "scope": "test",
            "name": self.name,
            "etcd3": etcd3,
            "restapi": {"listen": api, "connect_address": api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": 20, "loop_wait": 1, "retry_timeout": 9, **dcs},
                "initdb": ["no-sync", {"auth": "trust"}],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self.directory / "data"),
                "pgpass": str(self.directory / "pgpass"),
                "bin_dir": str(Path(program("postgres")).resolve().parent),
                "parameters": {"fsync": "off", "unix_socket_directories": ""},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator", "password": "replicator"},
                },
            },
        }
        self.directory.mkdir(exist_ok=True)
        (self.directory / "patroni.yml").write_text(json.dumps(settings))
        # PostgreSQL refuses to run as root. In this namespace, root has another number.
        as_user = [] if os.getuid() else ["unshare", "--map-user=65534", "--map-group=65534"]
        command = [*as_user, sys.executable, "-m", "patroni", "patroni.yml"]
        try:
            with running(command, self.directory / "patroni.log") as process:
                yield process
        finally:
            self.stop_postgres()

    def stop_postgres(self) -> None:
        with suppress(FileNotFoundError, ProcessLookupError):
            lines = (self.directory / "data/postmaster.pid").read_text().split()
            os.kill(int(lines[0]), signal.SIGQUIT)

    def connect(self) -> psycopg.Connection:
        address = f"host=127.0.0.1 port={self._port} user=postgres connect_timeout=10"
        return psycopg.connect(address, autocommit=True)

    def query(self, text: str) -> object:
        """The first value of the result; None if there is none, or no connection."""
        with suppress(psycopg.Error), self.connect() as connection:
            return connection.execute(text).fetchone()[0]
        return None

    @property
    def is_primary(self) -> bool:
        return self.query("select not pg_is_in_recovery()") is True
