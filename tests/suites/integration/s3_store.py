"""A real S3 server with a private CA, and a user who follows the guide to off-site backups."""

import json
import os
import re
import secrets
import select
import shutil
import socket
import socketserver
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

import pytest

from tests.child_programs import run_program
from tests.gateways.shared.authority import Authority
from tests.suites.integration.replicas import free_ports, wait_until
from tests.suites.manual import CodeBlock, blocks

GUIDES = ("guides/operate/back-up.md", "guides/operate/recover.md")
STALL_BYTES = 100_000
"""Only the upload of a large value sends this much over one connection."""
needs_restic = pytest.mark.skipif(
    not (shutil.which("restic") and shutil.which("minio")),
    reason="restic or minio is not installed",
)


def guide_blocks(heading: str, language: str = "sh") -> list[CodeBlock]:
    """The blocks of code in one section of the guides."""
    found = [
        block for page in GUIDES for block in blocks(page, language) if heading in block.headings
    ]
    assert found, f"the guides have no commands below {heading}"
    return found


def guide(heading: str, language: str = "sh") -> list[str]:
    """Their texts, with each command on one line."""
    return [block.text.replace("\\\n", "") for block in guide_blocks(heading, language)]


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a local port. It can stall an upload halfway."""

    daemon_threads = True

    def __init__(self, host: str, target_port: int) -> None:
        super().__init__((host, 0), socketserver.BaseRequestHandler)
        self._target = ("127.0.0.1", target_port)
        self.stalls_uploads = False
        self.has_stalled = False

    def finish_request(self, request: Any, _address: Any) -> None:
        sent_bytes = 0
        stalls = self.stalls_uploads
        with suppress(OSError), socket.create_connection(self._target) as server:
            while True:
                ready = select.select([request, server], [], [])[0][0]
                if not (data := ready.recv(16_384)):
                    return
                if ready is server:
                    request.sendall(data)
                elif stalls and (sent_bytes := sent_bytes + len(data)) > STALL_BYTES:
                    self.has_stalled = True
                else:
                    server.sendall(data)


class S3Store:
    """minio behind a relay at `host`. The user's directory `home` has only restic.env."""

    def __init__(self, directory: Path, host: str) -> None:
        self._directory = directory
        self.home = directory / "home"
        self.home.mkdir(parents=True)
        (directory / "certs").mkdir()
        self._authority = Authority(directory, "ca")
        certificate, key = self._authority.issue("minio", host=host)
        certificate.rename(directory / "certs/public.crt")
        key.rename(directory / "certs/private.key")
        (self._port,) = free_ports(1, socket.SOCK_STREAM)
        self.relay = Relay(host, self._port)
        (text,) = guide("Create the repository", "ini")
        text = text.replace("s3.example.com", f"{host}:{self.relay.server_address[1]}")
        text = re.sub(r"\.\.\.", lambda _: secrets.token_hex(10), text)
        text += f"RESTIC_CACERT={self._authority.file}\n"
        (self.home / "restic.env").write_text(text)
        self.settings: dict[str, str] = dict(re.findall(r"(\w+)=(.*)", text))

    def start(self) -> None:
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self._directory),
            "MINIO_UPDATE": "off",
            "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_BROWSER": "off",
            "MINIO_ROOT_USER": self.settings["AWS_ACCESS_KEY_ID"],
            "MINIO_ROOT_PASSWORD": self.settings["AWS_SECRET_ACCESS_KEY"],
        }
        options = ["--quiet", "--certs-dir=certs", f"--address=127.0.0.1:{self._port}"]
        self._process = subprocess.Popen(
            ["minio", "server", *options, "data"], cwd=self._directory, env=environment
        )
        wait_until(self._is_ready)

    def _is_ready(self) -> bool:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self._authority.file)
        context.check_hostname = False  # the certificate has the relay's address
        connection = HTTPSConnection("127.0.0.1", self._port, timeout=10, context=context)
        with suppress(OSError), closing(connection):
            connection.request("GET", "/minio/health/cluster")
            return connection.getresponse().status == 200
        return False

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()

    def run(self, script: str, **variables: str) -> str:
        """The output of the user's commands, which must succeed."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.home), **variables}
        done = run_program(
            ["bash", "-eo", "pipefail", "-c", script], cwd=self.home, env=environment
        )
        assert done.returncode == 0, f"{script}: {done.stdout}{done.stderr}"
        return done.stdout

    def fetch(self) -> str:
        """Fetch the latest backup, and return LOST-ID."""
        listing = self.run(*guide("Fetch the backup"))
        return str(re.findall(r"\b[0-9a-f]{32}\b", listing)[-1])

    def clusters(self) -> list[str]:
        """The cluster ID of each snapshot, oldest first."""
        listing = self.run("restic snapshots --no-lock --json", **self.settings)
        return [snapshot["hostname"] for snapshot in json.loads(listing)]

    def objects(self, folder: str) -> set[str]:
        """The names in a folder of the repository, such as `snapshots` or `locks`."""
        found = self._directory.glob(f"data/backups/raftudp/{folder}/*/xl.meta")
        return {path.parent.name for path in found}

    def assert_encrypted(self, random_value: bytes, *texts: bytes) -> None:
        """All are in the fetched backup, and not in the bucket. Compression alone would not hide
        a random value.
        """
        files = (self._directory / "data/backups").rglob("*")
        stored = b"".join(path.read_bytes() for path in files if path.is_file())
        assert len(stored) > len(random_value)
        for part in (random_value[:32], random_value[-32:], *texts):
            assert part in (self.home / "raftudp.backup").read_bytes()
            assert part not in stored

    def assert_no_secrets(self, log: str) -> None:
        assert self.settings["RESTIC_PASSWORD"] not in log
        assert self.settings["AWS_SECRET_ACCESS_KEY"] not in log


@contextmanager
def s3_store(directory: Path, host: str = "127.0.0.1") -> Iterator[S3Store]:
    """A running store without a repository."""
    store = S3Store(directory, host)
    threading.Thread(target=store.relay.serve_forever, daemon=True).start()
    try:
        store.start()
        yield store
    finally:
        store.stop()
        store.relay.shutdown()
        store.relay.server_close()
