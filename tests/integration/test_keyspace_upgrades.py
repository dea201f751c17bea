"""What etcd's clients see after an update from an earlier version, and after a restore."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TypeVar

import pytest

from raftudp import AsyncClient, NotDone
from raftudp.client.keys import Compacted, Keyspace, KeyValue, PutKey, Range
from raftudp.client.keys.renewals import Renewals
from tests.integration.cluster_status import wait_for_voters
from tests.integration.released_version import (
    BEFORE_KEYSPACE_COMMIT,
    BEFORE_RENEWALS_COMMIT,
    released_source,
)
from tests.integration.replicas import TIMEOUT_S, RealCluster, clean_environment
from tests.integration.test_backups import answer, on
from tests.integration.test_many_keys import shell
from tests.integration.test_rolling_updates import cluster_of, restart

pytestmark = pytest.mark.timeout(300)
T = TypeVar("T")
VERIFY = """
import pathlib, sys
from raftudp.administration.backup_file import verify
verify(pathlib.Path(sys.argv[1]))
"""


def call(cluster: RealCluster, function: Callable[[Keyspace], Awaitable[T]]) -> T:
    async def main() -> T:
        servers = cluster.servers.split(",")
        async with AsyncClient(servers, key_file=cluster.key_file, timeout=TIMEOUT_S) as client:
            return await function(client.keys)

    return asyncio.run(main())


def items(cluster: RealCluster) -> tuple[KeyValue, ...]:
    return call(cluster, lambda space: space.range(Range(b"\0", b"\0"))).items


def test_the_way_back_stays_open_until_the_first_use(tmp_path: Path) -> None:
    """Until then both versions hold the same bytes, and `del --prefix` deletes one by one while a
    member is old. Afterwards old keys count their versions, and the old version says why it can't
    read the data.
    """
    source = released_source(tmp_path, BEFORE_KEYSPACE_COMMIT)
    with (
        cluster_of(source, "disk", tmp_path) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        wait_for_voters(client, *cluster.names)
        client.transact(put={"a": "1", "x1": "", "x2": ""})
        for name in ("ss-0", "ss-1"):
            restart(cluster, client, name, None)
        created = client.put("a", "2").revision
        with pytest.raises(NotDone, match=r"ss-2 runs 0\.4\.0.*finish the update"):
            call(cluster, Keyspace.enable)
        assert shell(client, "del --prefix x") == 0
        assert client.compare().equal
        restart(cluster, client, "ss-2", None)
        restart(cluster, client, "ss-0", source)
        restart(cluster, client, "ss-0", None)

        assert items(cluster) == (KeyValue(b"a", b"2", created, created, 1, 0),)
        changed = client.put("a", "3").revision
        cluster.kill("ss-1")
        cluster.start("ss-1")
        wait_for_voters(client, *cluster.names)
        assert items(cluster) == (KeyValue(b"a", b"3", created, changed, 2, 0),)
        assert client.compare().equal

        on(cluster, "backup", str(tmp_path / "backup"))
        cluster.terminate("ss-0")
        cluster.wait_until_ended("ss-0")
        cluster.sources["ss-0"] = source
        cluster.start("ss-0")
        assert cluster.wait_until_ended("ss-0") == 2
        assert "run the version that wrote it, or a later one" in cluster.log("ss-0")
    refused = subprocess.run(
        [sys.executable, "-c", VERIFY, str(tmp_path / "backup")],
        cwd=source,
        env=clean_environment(),
        capture_output=True,
        check=False,
    )
    assert b"has format 2, and this version of raftudp reads formats up to 1" in refused.stderr


def test_leases_are_renewed_by_old_and_new_leaders(tmp_path: Path) -> None:
    """At each step of an update from version 0.5.0, which renews only in the log."""

    async def renew(space: Keyspace) -> list[int]:
        return [one.ttl for one in (await Renewals(space).renew([7, 8])).values()]

    source = released_source(tmp_path, BEFORE_RENEWALS_COMMIT)
    with (
        cluster_of(source, "disk", tmp_path) as cluster,
        cluster.client(timeout=TIMEOUT_S) as client,
    ):
        wait_for_voters(client, *cluster.names)
        call(cluster, lambda space: space.grant(600, 7))
        assert call(cluster, renew) == [600, 0]
        for name in cluster.names:
            restart(cluster, client, name, None)
            assert call(cluster, renew) == [600, 0]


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
        assert on(old, *restore).returncode == 0
        assert numbers(old) == saved
        call(old, check_leases)
        last = call(old, lambda space: space.put(PutKey(b"lost"))).revision
    new = RealCluster(tmp_path / "new", 1)
    new.marker_file.unlink(missing_ok=True)
    try:
        new.start(new.names[0])
        for _ in range(2):  # the second run finds all keys restored
            assert on(new, "restore", str(file), "--marker", str(new.marker_file)).returncode == 0
        assert numbers(new) == saved
        call(new, check_leases)
        assert all(last < item.mod_revision < 2**53 for item in items(new))
        with pytest.raises(Compacted) as raised:
            call(new, lambda space: space.watch(b"a", after=last).read())
        after = raised.value.revision - 1
        assert not call(new, lambda space: space.watch(b"a", after=after).read(wait=False)).changes
    finally:
        new.end()
