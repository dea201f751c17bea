"""A network on which replicas and clients send blocks, and the metrics that show it."""

import re

from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.relay import DrawnFaults
from tests.suites.integration.replicas import RealCluster

ETHERNET = DrawnFaults(datagram_bytes=1_472)
"""Loopback needs no blocks, so the relay passes only datagrams of Ethernet's size."""


def metrics_of(cluster: RealCluster, name: str) -> str:
    return Http(cluster.http[name])("GET /metrics").body.decode()


def peers_with_blocks(cluster: RealCluster, leader: str) -> set[str]:
    """The followers to which the leader sends blocks."""
    return set(re.findall(r'raftudp_peer_blocks{peer="(.*)"} 1', metrics_of(cluster, leader)))
