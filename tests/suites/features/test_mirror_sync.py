"""`sync` of a mirror waits for all earlier writes, and for nothing else."""

import threading
import time

import pytest

from raftudp import AsyncClient, ClientError, InvalidRequest, LocalCluster, NoAnswer
from raftudp.client.client_base import state_of
from raftudp.client.keys import watches
from raftudp.common.connection import ConnectionSettings
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster


def test_sync_waits_for_the_writes_of_another_client(
    real: RealCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen: list[dict[str, int]] = []

    def slowly(contents: dict[str, int]) -> None:
        time.sleep(0.02)
        seen.append(contents)

    monkeypatch.setattr(watches, "BUSY_WAIT_MS", watches.WAIT_MS)
    with (
        real.client(timeout=TIMEOUT_S) as client,
        real.client(timeout=TIMEOUT_S) as writer,
        client.view("sync/", int).mirror(on_change=slowly) as mirror,
    ):
        for number in range(5):
            writer.put("sync/a", str(number))
            mirror.sync()
            assert seen[-1] == mirror.copy() == {"a": number}
        writer.delete("sync/a")
        writer.put("elsewhere", "")
        mirror.sync()
        assert seen[-1] == mirror.copy() == {}
        assert len(seen) == 7
    with pytest.raises(ClientError, match="mirror is closed"):
        mirror.sync()


def test_sync_fails_in_on_change_and_while_it_blocks(real: RealCluster) -> None:
    refused = threading.Event()
    go_on = threading.Event()

    def on_change(contents: dict[bytes, bytes]) -> None:
        if contents:
            with pytest.raises(InvalidRequest, match="in `on_change`"):
                mirror.sync()
            refused.set()
            go_on.wait()

    with (
        real.client(timeout=TIMEOUT_S) as client,
        client.mirror("blocks/", on_change=on_change) as mirror,
    ):
        client.put("blocks/a", "")
        assert refused.wait(TIMEOUT_S)
        with pytest.raises(NoAnswer):
            mirror.sync(timeout=0.2)
        go_on.set()
        mirror.sync()


async def test_sync_with_asyncio(real: RealCluster) -> None:
    async with AsyncClient(real.servers, key_file=real.key_file, timeout=TIMEOUT_S) as client:
        mirror = client.view("async/", int).mirror()
        for number in range(5):
            await client.put("async/a", str(number))
            await client.put("elsewhere", "")
            await mirror.sync(TIMEOUT_S)
            assert mirror["a"] == number
        await mirror.close()
        with pytest.raises(ClientError, match="mirror is closed"):
            await mirror.sync()


def test_sync_follows_a_new_cluster_with_lower_revisions(real: RealCluster) -> None:
    with LocalCluster(1) as old, old.client(timeout=TIMEOUT_S) as client:
        with real.client(timeout=TIMEOUT_S) as writer:
            revision = writer.put("new/a", "new").revision
        while client.put("new/b", "old").revision <= revision:
            pass
        with client.mirror("new/") as mirror:
            new = ConnectionSettings(real.servers, real.key_file, None)
            state_of(client).destination.move_to(new, is_found_up=False)
            client.begin_anew()
            mirror.sync()
            assert mirror.copy() == {b"new/a": b"new"}
