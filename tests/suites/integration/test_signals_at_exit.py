"""A copy of a signal can arrive when the program is already exiting."""

import signal
import subprocess
import sys
import time

import pytest

from raftudp import Client
from tests.suites.integration.replicas import ROOT, clean_environment, free_ports, wait_until


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_replica_keeps_its_exit_status(number: int) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    serve = ["serve", "--name", "a", "--listen", address, "--servers", f"a={address}"]
    with subprocess.Popen(
        [sys.executable, "-m", "raftudp", *serve], cwd=ROOT, env=clean_environment()
    ) as replica:
        try:
            with Client([address]) as client:
                wait_until(lambda: client.status()[0].answer)
            while replica.poll() is None:
                replica.send_signal(number)
                time.sleep(0.002)
        finally:
            replica.kill()
    assert replica.returncode == 0
