"""What etcd's clients see after a restore."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from raftudp import AsyncClient
from raftudp.client.client_base import keyspace_of
from raftudp.client.keys.keyspace import Keyspace
from raftudp.client.keys.types import Range
from raftudp.core.store.keys.commands import PutKey
from raftudp.core.store.keys.records import KeyValue
from raftudp.errors import Compacted
from tests.suites.integration.backup_commands import answer, on
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

pytestmark = pytest.mark.timeout(300)


def call[T](cluster: RealCluster, function: Callable[[Keyspace], Awaitable[T]]) -> T:
    async def main() -> T:
        servers = cluster.servers.split(",")
        async with AsyncClient(servers, key_file=cluster.key_file, timeout=TIMEOUT_S) as client:
            return await function(keyspace_of(client))

    return asyncio.run(main())


def items(cluster: RealCluster) -> tuple[KeyValue, ...]:
    return call(cluster, lambda space: space.range(Range(b"\0", b"\0"))).items


def test_a_restore_keeps_leases_and_numbers(tmp_path: Path) -> None:
    """Into the same cluster, and into a new one. There, revisions continue above all of the old
    cluster, also those from after the backup.
    """

    async def fill(space: Keyspace) -> None:
        await space.grant(600, 7)
        await space.grant(500, 8)
        for wanted in (PutKey(b"a", b"1"), PutKey(b"b", lease=7), PutKey(b"a", b"2")):
            await space.put(wanted)

    async def check_leases(space: Keyspace) -> None:
        assert (await space.leases()).leases == (7, 8)
        lease = await space.time_to_live(7, with_keys=True)
        assert (lease.ttl, lease.keys) == (600, (b"b",))

    def numbers(cluster: RealCluster) -> list[KeyValue]:
        return [item._replace(mod_revision=0) for item in items(cluster)]

    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    file = tmp_path / "backup"
    with RealCluster(tmp_path / "old", 1) as old:
        call(old, fill)
        saved = numbers(old)
        cluster_id = answer(on(old, "backup", str(file)))["cluster_id"]
        assert json.loads(file.read_bytes().split(b"\n")[0])["raftudp_backup"] == 3
        call(old, lambda space: space.put(PutKey(b"b")))
        call(old, lambda space: space.revoke(7))
        restore = ("restore", str(file), "--yes", cluster_id, "--marker", str(old.marker_file))
        assert on(old, *restore, "--leases=live").returncode == 0
        assert numbers(old) == saved
        call(old, check_leases)
        last = call(old, lambda space: space.put(PutKey(b"lost"))).revision
    new = RealCluster(tmp_path / "new", 1)
    new.marker_file.unlink(missing_ok=True)
    try:
        new.start(new.names[0])
        for _ in range(2):  # the second run finds all keys restored
            options = ("--in-memory", "--marker", str(new.marker_file))
            assert on(new, "restore", str(file), *options).returncode == 0
        assert numbers(new) == saved
        call(new, check_leases)
        assert all(last < item.mod_revision < 2**53 for item in items(new))
        with pytest.raises(Compacted) as raised:
            call(new, lambda space: space.watch(b"a", after=last).read())
        after = raised.value.revision - 1
        assert not call(new, lambda space: space.watch(b"a", after=after).read(wait=False)).changes
    finally:
        new.end()
