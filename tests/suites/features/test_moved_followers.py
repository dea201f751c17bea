"""A reading client finds its confirmers again after the followers have got new IP addresses."""

from functools import partial
from pathlib import Path
from typing import Any

import pytest

from raftudp.client.connection import link
from raftudp.client.session.confirmed_reads import PAUSE_READS_MAXIMUM
from raftudp.formats.wire.batches import encrypt_batch
from raftudp.formats.wire.client_messages import ConfirmedRead
from raftudp.system.network.addresses import look_up_for, parse_host_port
from raftudp.system.network.udp import SocketAddress
from tests.suites.integration.replicas import RealCluster, free_ports


def test_reads_are_confirmed_by_followers_that_have_moved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: set[type] = set()
    former_ports: dict[int, int] = {}

    def record(encryptor: Any, prefixes: Any, requests: Any) -> Any:
        sent.update(type(request) for _, request in requests)
        return encrypt_batch(encryptor, prefixes, requests)

    def look_up(family: int, host: str, port: int) -> list[SocketAddress]:
        # Only the first lookup of a follower gives its former address, which the client keeps.
        return look_up_for(family)(host, former_ports.pop(port, port))

    with RealCluster(tmp_path, 3, host="localhost") as cluster:
        with cluster.client() as client:
            leader = cluster.leader(client)
        for name, address in cluster.addresses.items():
            if name != leader:
                _, port = parse_host_port(address)
                (former_ports[port],) = free_ports(1)

        monkeypatch.setattr(link, "encrypt_batch", record)
        monkeypatch.setattr(link, "look_up_for", lambda family: partial(look_up, family))
        with cluster.client() as client:
            client.put("k", "v")
            for _ in range(20 * PAUSE_READS_MAXIMUM):
                assert client.get("k").value == b"v"
                if ConfirmedRead in sent:
                    break

    assert ConfirmedRead in sent
