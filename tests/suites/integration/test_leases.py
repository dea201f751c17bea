"""Keys with a time to live, with real replicas and clients."""

import asyncio
import time
from pathlib import Path

import pytest

from raftudp import AsyncClient, InvalidRequest
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, until_timeout

pytestmark = pytest.mark.timeout(300)
TTL_S = 1.0
LONG_TTL_S = 600.0
"""For keys that must not end during a test."""


def test_a_key_lives_at_least_for_its_time(tmp_path: Path) -> None:
    """Also if it is renewed and the leader is killed. Watches see its end as a deletion."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        began = time.monotonic()
        client.put("other", "stays", ttl=TTL_S)
        client.put("other", "stays")
        assert client.lifetime("other") is None
        written = client.put("k", "1", ttl=LONG_TTL_S)
        with client.watch("k") as watch:
            assert next(watch).value == b"1"
            assert client.renew("k", written.revision, TTL_S)
            cluster.kill(cluster.leader(client))
            for _ in range(3):
                began = time.monotonic()
                if not client.renew("k", written.revision, TTL_S):
                    written = client.put("k", "1", ttl=TTL_S)
            while (change := next(watch)).value is not None or change.revision < written.revision:
                pass
            assert time.monotonic() - began >= TTL_S
        assert client.get("k") is None
        assert not client.renew("k", written.revision, TTL_S)
        assert client.compare_and_set("k", None, "2", ttl=LONG_TTL_S).swapped
        assert not client.compare_and_set("k", None, "3", ttl=TTL_S).swapped
        assert client.compare_and_set("k", "2", "4", ttl=TTL_S).swapped
        for _ in until_timeout():
            if client.get("k") is None:
                break
        assert [item.key for item in client.list()] == [b"other"]


def test_the_first_lock_does_not_need_all_members(tmp_path: Path) -> None:
    """Nor does the first time to live. The next leader never hears the replica that is down."""
    with RealCluster(tmp_path, 3) as cluster, cluster.client(timeout=TIMEOUT_S) as client:
        cluster.kill(cluster.leader(client))
        with client.lock("lock"):
            assert client.put("k", "1", ttl=TTL_S)


def test_asyncio_has_the_same_calls(tmp_path: Path) -> None:
    """And the same errors, before anything is sent."""

    async def run(cluster: RealCluster) -> None:
        servers = list(cluster.addresses.values())
        async with AsyncClient(servers, key_file=cluster.key_file, timeout=TIMEOUT_S) as client:
            written = await client.put("k", "1", ttl=TIMEOUT_S)
            assert await client.renew("k", written.revision, 100)
            assert 50 < (await client.lifetime("k") or 0) < 150
            assert (await client.compare_and_set("k", "1", "2", ttl=TTL_S)).swapped
            for wrong in (0, 0.5, -1, 1e9, float("nan"), True, "5"):
                with pytest.raises(InvalidRequest, match="ttl is a number of seconds"):
                    await client.put("k", "1", ttl=wrong)

    with RealCluster(tmp_path, 1) as cluster:
        asyncio.run(run(cluster))
