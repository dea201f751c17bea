"""A gateway whose log is not read refuses changes after its timeout, and does all else."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from socket import SOCK_STREAM
from subprocess import PIPE, Popen

import pytest

from raftudp import Client
from tests.suites.integration.replicas import (
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    free_ports,
    wait_until,
)

TOKEN = "t" * 32
KEY = "k" * 2_000
"""Its audit lines soon fill a pipe."""


@pytest.fixture
def real(tmp_path: Path) -> Iterator[RealCluster]:
    """The etcd gateway leaves its address in the store, where other tests would list it."""
    with RealCluster(tmp_path, 1) as own:
        yield own


@pytest.mark.parametrize("api", ["http", "etcd"])
def test_no_audit_line_vanishes(real: RealCluster, other: Client, tmp_path: Path, api: str) -> None:
    lease = other.grant_lease(600).id
    if api == "http":
        write = ("PUT", f"/v1/keys/{KEY}", "1")
        read = ("GET", f"/v1/keys/{KEY}")
        renew = ("PUT", f"/v1/leases/{lease:x}")
        token = f"Bearer {TOKEN}"
    else:
        write, read = (("POST", f"/v3/kv/{one}", f'{{"key": "{KEY}"}}') for one in ("put", "range"))
        renew = ("POST", "/v3/lease/keepalive", f'{{"ID": "{lease}"}}')
        token = TOKEN
    (port,) = free_ports(1, SOCK_STREAM)
    (tmp_path / "token").write_text(TOKEN)
    command = [sys.executable, "-m", "raftudp", api, f"--listen=127.0.0.1:{port}"]
    command += [f"--servers={real.servers}", f"--key-file={real.key_file}"]
    command += [f"--token-file={tmp_path / 'token'}", "--timeout=3"]

    def status(*request: str) -> int:
        with closing(HTTPConnection("127.0.0.1", port, TIMEOUT_S)) as connection:
            connection.request(*request, headers={"Authorization": token})
            with connection.getresponse() as response:
                assert response.status != 503 or b"no leader" not in response.read()
                return response.status

    def writes_until_refused() -> int:
        wait_until(lambda: status("GET", "/readyz") == 200)
        return next(done for done in count() if status(*write) == 503 or done > 1_000)

    with Popen(command, stdout=PIPE, env=clean_environment()) as gateway:
        try:
            next(line for line in gateway.stdout if b"started" in line)
            done = writes_until_refused()
            assert status(*read) == status(*renew) == status("GET", "/livez") == 200
            assert status("GET", "/readyz") == 503
            log = gateway.stdout.read(20_000)
            done += writes_until_refused()
            gateway.terminate()
            assert gateway.wait(TIMEOUT_S) == 0
            log += gateway.stdout.read()
        finally:
            gateway.kill()
    events = [json.loads(line)["event"] for line in log.splitlines()]
    assert events.count("audit") == done == max(item.version for item in other.list(""))
