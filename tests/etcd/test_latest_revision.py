"""The revision after which a new watch starts."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from raftudp.etcd.context.latest_revision import LatestRevision


@pytest.mark.parametrize(("cluster_id", "expected"), [(b"old", (50, 0)), (b"new", (7, 1))])
def test_a_watch_starts_with_the_known_revision_only_in_the_same_cluster(
    cluster_id: bytes, expected: tuple[int, int]
) -> None:
    """The news of another cluster cancels all watches, so it must come before the new one."""
    revisions, news = [7, 50], []

    async def revision() -> int:
        return revisions.pop()

    async def start_after_an_outage() -> tuple[int, int]:
        client = SimpleNamespace(cluster_id=b"old")
        keyspace = SimpleNamespace(revision=revision)
        served: Any = SimpleNamespace(
            client=client, keyspace=keyspace, start_task=asyncio.create_task
        )
        latest = LatestRevision(served, lambda: news.append(client.cluster_id))
        await latest.refresh(requires_leader=False)
        latest.is_late, client.cluster_id = True, cluster_id
        await latest.refresh(requires_leader=False)
        return latest.revision, len(news)

    assert asyncio.run(start_after_an_outage()) == expected
