"""The released version and the present one in one cluster, as in a rolling update and back."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp import Client, Dump, NotDone
from raftudp.consensus.messages import AppendEntries
from raftudp.consensus.vocabulary import Entry, EntryKind, Member, Membership, SnapshotHead
from raftudp.disk.files import RealFiles
from raftudp.disk.manifest import Manifest, read_manifest, write_manifest
from raftudp.encoding.snapshots import SnapshotEncoder
from raftudp.wire.codec import encode_message
from tests.integration.cluster_status import wait_for_voters
from tests.integration.released_version import ReleasedWriter, released_source
from tests.integration.replicas import TIMEOUT_S, RealCluster, clean_environment, until_timeout
from tests.integration.writers import Writers, check_nothing_lost

pytestmark = pytest.mark.timeout(600)
LONG_TIMEOUT_S = 2 * TIMEOUT_S


def cluster_of(source: Path, durability: str, tmp_path: Path) -> RealCluster:
    """Three replicas that run the version in `source`. They are not started yet."""
    names = ["ss-0", "ss-1", "ss-2"]
    disks = {name: tmp_path / f"data-{name}" for name in names} if durability == "disk" else None
    cluster = RealCluster(tmp_path, 3, disks=disks)
    cluster.sources = dict.fromkeys(names, source)
    return cluster


@pytest.mark.parametrize("durability", ["memory", "disk"])
def test_update_and_back(durability: str, tmp_path: Path) -> None:
    """Each of three replicas is updated, then each goes back to the released version, while clients
    of both versions write. At each step every replica leads once. No write is lost, done twice or
    refused, and the replicas hold the same data.
    """
    source = released_source(tmp_path)
    cluster = cluster_of(source, durability, tmp_path)
    names = [*cluster.sources]
    with cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        wait_for_voters(client, *names)
        with ReleasedWriter(source, cluster, client) as released, Writers(client, 2) as writers:
            each_leads(cluster, client, writers)
            for name in names:
                restart(cluster, client, name, None)
                each_leads(cluster, client, writers)
            for name in names:
                restart(cluster, client, name, source)
                each_leads(cluster, client, writers)
        for told in (writers, released.writers):
            assert told.acknowledged
            check_nothing_lost(client, told)
            assert not any(one.unknown or one.not_done for one in told.told)
        check_same_data(client, names)


def restart(cluster: RealCluster, client: Client, name: str, source: Path | None) -> None:
    """Stop a replica gracefully, and start it in the version of `source`, or in the present one."""
    cluster.terminate(name)
    assert cluster.wait_until_ended(name) == 0
    if source is None:
        del cluster.sources[name]
    else:
        cluster.sources[name] = source
    cluster.start(name)
    wait_for_voters(client, *cluster.names)


def each_leads(cluster: RealCluster, client: Client, writers: Writers) -> None:
    """Give leadership to each replica in turn; writes go on under each."""
    for name in cluster.names:
        if cluster.leader(client) != name:
            client.transfer(name)
        for _ in until_timeout():
            if cluster.leader(client) == name:
                break
        else:
            raise AssertionError(f"{name} does not become leader")
        writers.wait_for_more(50, TIMEOUT_S)


def check_same_data(client: Client, names: list[str]) -> None:
    """All replicas hold the same keys, values and revisions, once all have applied the same."""
    dumps: list[Dump] = []
    for _ in until_timeout():
        dumps = [client.store(name) for name in names]
        if len({dump.applied_index for dump in dumps}) == 1:
            break
    assert len({dump.applied_index for dump in dumps}) == 1
    assert all(dump.items == dumps[0].items for dump in dumps)


OLD_READER = """
import json, sys
from raftudp.disk.files import RealFiles
from raftudp.disk.manifest import read_manifest
from raftudp.encoding.snapshots import SnapshotDecoder
from raftudp.errors import ConfigurationError, DecodeError
from raftudp.wire.codec import decode_message
from pathlib import Path
refused = []
for read in (
    lambda: decode_message(bytes.fromhex(sys.argv[1])),
    lambda: SnapshotDecoder().feed(bytes.fromhex(sys.argv[2])),
    lambda: read_manifest(RealFiles(Path(sys.argv[3]))),
):
    try:
        read()
    except (ConfigurationError, DecodeError) as error:
        refused.append(type(error).__name__)
print(json.dumps(refused))
"""


def test_the_released_version_reads_nothing_behind_a_feature_level(tmp_path: Path) -> None:
    """It rejects the entry that raises the level, and snapshots and data directories with a level.
    So it can't take a transaction for invalid bytes, as it would.
    """
    source = released_source(tmp_path)
    entries = (Entry(1, EntryKind.LEVEL, 1), Entry(1, EntryKind.COMMAND, b"transaction"))
    message = encode_message(AppendEntries(1, 1, 1, 1, 1, entries))
    membership = Membership((Member("ss-0", "host:1", b"i" * 16),))
    snapshot = SnapshotEncoder().head(SnapshotHead(9, 1, membership, 1, 1, None, 1))
    files = RealFiles(tmp_path / "data")
    (tmp_path / "data").mkdir()
    write_manifest(files, Manifest("ss-0", 1, 1))
    assert read_manifest(files) == Manifest("ss-0", 1, 1)
    told = subprocess.run(
        [sys.executable, "-c", OLD_READER, message.hex(), snapshot.hex(), str(tmp_path / "data")],
        cwd=source,
        env=clean_environment(),
        capture_output=True,
        check=True,
    )
    assert json.loads(told.stdout) == ["DecodeError", "DecodeError", "ConfigurationError"]


@pytest.mark.parametrize("durability", ["memory", "disk"])
def test_transactions_need_a_finished_update(durability: str, tmp_path: Path) -> None:
    """Until the update is finished, transactions are refused, no matter which version leads.
    Afterwards an old replica can't join again: it gets a message that says what to do, and the
    others continue without it.
    """
    source = released_source(tmp_path)
    cluster = cluster_of(source, durability, tmp_path)
    names = [*cluster.sources]
    with cluster, cluster.client(timeout=LONG_TIMEOUT_S) as client:
        wait_for_voters(client, *names)
        for name in names:
            with pytest.raises(NotDone, match=r"ss-\d runs 0\.1\.0.*finish the update"):
                client.transact(put={"a": "1"})
            restart(cluster, client, name, None)
        assert client.transact(expect={"a": None}, put={"a": "1", "b": "2"})
        assert not client.transact(expect={"a": None}, put={"a": "3"})

        old = next(name for name in names if name != cluster.leader(client))
        cluster.terminate(old)
        assert cluster.wait_until_ended(old) == 0
        cluster.sources[old] = source
        cluster.start(old)
        if durability == "disk":
            assert cluster.wait_until_ended(old) == 2
            assert "run the version that wrote it, or a later one" in cluster.log(old)
        else:
            for _ in until_timeout():
                if any(cluster.lines(name, "outdated_version") for name in names):
                    break
            else:
                raise AssertionError("no leader reports the old version")
            cluster.kill(old)
        assert client.transact(expect={"a": "1"}, put={"a": "4"}, delete=["b"])
        del cluster.sources[old]
        cluster.start(old)
        wait_for_voters(client, *names)
        check_same_data(client, names)
        assert [item.value for item in client.store(old).items] == [b"4"]
