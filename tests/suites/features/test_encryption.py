"""UDP traffic is encrypted and authenticated."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from raftudp import Client, NoAnswer
from raftudp.server.runtime.key_files.key_creation import new_key_text
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

pytestmark = pytest.mark.every_python


def test_a_relay_cannot_read_an_answer(real: RealCluster, other: Client) -> None:
    """A status has the addresses of the members as text."""
    address = real.addresses["ss-0"]
    seen = b""
    replica = ("127.0.0.1", int(address.partition(":")[2]))
    with socket.socket(type=socket.SOCK_DGRAM) as relay, ThreadPoolExecutor() as pool:
        relay.bind(("127.0.0.1", 0))
        relay.settimeout(0.05)
        own = f"127.0.0.1:{relay.getsockname()[1]}"
        asked = pool.submit(other.ask_status, [own], timeout=TIMEOUT_S)
        while not asked.done():
            with suppress(TimeoutError):
                datagram, sender = relay.recvfrom(65_536)
                if sender != replica:
                    caller = sender
                relay.sendto(datagram, caller if sender == replica else replica)
                seen += datagram
    assert address in str(asked.result()[own]) and address.encode() not in seen


def test_another_key_gets_no_answer(real: RealCluster, tmp_path: Path) -> None:
    file = tmp_path / "key"
    file.write_text(new_key_text())
    file.chmod(0o600)
    with Client(real.servers, key_file=file) as client, pytest.raises(NoAnswer):
        client.get("a", timeout=0.5)
