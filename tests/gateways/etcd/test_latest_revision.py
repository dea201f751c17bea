"""The revision after which a new watch starts."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from raftudp.errors import NoAnswer
from raftudp.gateways.etcd.context import latest_revision
from raftudp.gateways.etcd.context.latest_revision import LatestRevision


@pytest.mark.parametrize(("cluster_id", "expected"), [(b"old", (50, 0)), (b"new", (7, 1))])
def test_a_watch_starts_with_the_known_revision_only_in_the_same_cluster(
    cluster_id: bytes, expected: tuple[int, int]
) -> None:
    """The news of another cluster cancels all watches, so it must come before the new one."""
    revisions = [7, 50]
    news = []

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
        latest.is_late = True
        client.cluster_id = cluster_id
        await latest.refresh(requires_leader=False)
        return latest.revision, len(news)

    assert asyncio.run(start_after_an_outage()) == expected


def test_a_watch_does_not_fail_with_the_read_of_an_earlier_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """That read may have had only a moment left."""
    monkeypatch.setattr(latest_revision, "PATIENCE_S", 0)
    error = NoAnswer("no answer", "silent")

    async def start_two() -> list[object]:
        served: Any = SimpleNamespace(
            client=SimpleNamespace(cluster_id=b"c"),
            keyspace=SimpleNamespace(revision=AsyncMock(side_effect=[error, error, 7])),
            start_task=asyncio.create_task,
        )
        latest = LatestRevision(served, lambda: None)
        both = (latest.refresh(requires_leader=False) for _ in range(2))
        return list(await asyncio.gather(*both, return_exceptions=True))

    assert asyncio.run(start_two()) == [error, None]
