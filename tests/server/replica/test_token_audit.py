"""The leader writes an audit line for each change of a token."""

from typing import Any

import pytest
from structlog.testing import capture_logs

from raftudp.common.old_data.levels import KEYSPACE
from raftudp.core.store.commands import CompareAndSet, Delete, Put, PutWithTtl, Transaction
from raftudp.core.store.keys.commands import DeleteRange, PutKey, Txn
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock, Source, SwitchRestore
from raftudp.feature_level import RESTORES, TIME_PER_KEY
from raftudp.formats.encoding.stored_tokens import StoredTokens, TokenHash
from raftudp.formats.wire.admin_messages import RaiseLevel
from raftudp.gateways.shared.access.tokens import record_key
from raftudp.server.runtime.log.telemetry import LINES_PER_SECOND, Telemetry
from tests.in_memory_cluster import (
    ELECTION_US,
    InMemoryClient,
    InMemoryCluster,
    Node,
)

KEY = record_key("reports")
HASHES = (TokenHash(b"\xab" * 32), TokenHash(b"\xcd" * 32, 2_211_580_800))
RECORD = StoredTokens(["settings/"], ["reports/"], ["why"], HASHES)


def audit_lines(cluster: InMemoryCluster) -> list[dict[str, object]]:
    """The new lines of all replicas."""
    with capture_logs() as lines:
        for name, node in cluster.nodes.items():
            telemetry = Telemetry(name)
            while node.watcher.reports:
                telemetry.handle_request(node.watcher.reports.pop(0), 0)
    return [line for line in lines if line["event"] == "audit"]


def test_many_prefixes_take_several_lines(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """Each has the token's key and expiry, by which the manual's search finds it."""
    prefixes = [f"{number:0500}" for number in range(16)]
    client.execute(Put(KEY, RECORD._replace(read=prefixes).encode()))

    lines: list[dict[str, Any]] = audit_lines(cluster)
    assert [prefix for line in lines for prefix in line["read"]] == prefixes
    assert all(line["keys"] == [KEY.decode()] and line["expires"] for line in lines)
    assert max(len(repr(line)) for line in lines) < 4_096


def test_each_change_has_one_line(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """Also if it is sent to a follower first, and repeated. The line has no value."""
    operations = [
        CompareAndSet(KEY, None, b"hash"),
        Put(KEY, b"hash"),
        Put(b"other", KEY),
        Transaction((), (), (KEY, b"other")),
        Delete(KEY),
    ]
    for sequence, operation in enumerate(operations, 1):
        for node in (cluster.follower(), cluster.leader(), cluster.leader()):
            client.send(node, client.write(node, {sequence: operation}))
    lines = audit_lines(cluster)
    assert [(line["operation"], line["outcome"]) for line in lines] == [
        ("add-token", "done"),
        ("change-token", "done"),
        ("remove-token", "done"),
        ("remove-token", "not done"),
    ]
    assert (lines[0]["keys"], lines[0]["address"]) == ([KEY.decode()], "10.0.0.9")
    assert "hash" not in repr(lines)


def test_a_line_has_the_rights_and_expiry(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    client.execute(CompareAndSet(KEY, None, RECORD.encode()))
    client.execute(Put(KEY, RECORD.encode()))
    client.execute(Transaction((), ((b"other", b""), (KEY, RECORD.encode())), ()))

    lines = audit_lines(cluster)
    granted = [
        [line.get(name) for name in ("read", "write", "rights", "expires")] for line in lines
    ]
    assert (
        granted == [[["settings/"], ["reports/"], ["why"], ["never", "2040-01-31T00:00:00Z"]]] * 3
    )
    assert "abab" not in repr(lines) and "cdcd" not in repr(lines)


def test_a_line_has_the_time_to_live(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """A token that the same transaction deletes has none."""
    client.command(leader, RaiseLevel(TIME_PER_KEY))
    client.execute(PutWithTtl(KEY, b"hash", 1_500, None, None))
    client.execute(Transaction((), ((KEY, b"hash"),), (record_key("other"),), ttl_ms=60_000))
    client.execute(Put(KEY, b"hash"))
    puts = ((b"a", b""), (KEY, b"hash"), (record_key("other"), b"hash"))
    client.execute(Transaction((), puts, (), ttls_ms=(1_000, 2_000, 0)))

    assert [line.get("ttl_s") for line in audit_lines(cluster)] == [1.5, 60, None, None, 2, None]


@pytest.mark.parametrize("expires_s", [10**12, 10**18, 10**30])
def test_an_impossible_expiry_does_not_end_the_leader(
    cluster: InMemoryCluster, client: InMemoryClient, expires_s: int
) -> None:
    client.execute(Put(KEY, RECORD._replace(hashes=(TokenHash(b"a", expires_s),)).encode()))

    (line,) = audit_lines(cluster)
    assert (line["outcome"], line.get("expires")) == ("done", None)


def test_transactions_of_etcd_change_no_token_and_have_no_line(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """The store hides the tokens from them."""
    client.command(leader, RaiseLevel(KEYSPACE))
    client.execute(Put(KEY, b"hash"))
    assert len(audit_lines(cluster)) == 1
    for step in (PutKey(KEY, b"other", 0, False, False), DeleteRange(KEY, b"")):
        client.execute(Txn((), (step,), ()))
    assert (client.get(leader, KEY), audit_lines(cluster)) == (b"hash", [])


def test_no_line_is_suppressed(cluster: InMemoryCluster, client: InMemoryClient) -> None:
    """A restore adds many tokens at once."""
    puts = tuple((record_key(str(number)), b"hash") for number in range(2 * LINES_PER_SECOND))
    client.execute(Transaction((), puts, ()))
    assert len(audit_lines(cluster)) == len(puts)


def test_a_leader_that_steps_down_logs_an_unknown_outcome(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    """The next leader may commit the change."""
    cluster.cut_off.add(leader.name)
    client.send(leader, client.write(leader, {1: Delete(KEY)}))
    cluster.run(ELECTION_US)
    assert [line["outcome"] for line in audit_lines(cluster)] == ["unknown"]


def test_a_change_among_other_writes_has_its_line(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    other = Put(b"other", b"")
    client.send(leader, client.write(leader, {1: other, 2: Put(KEY, b"hash"), 3: other}))
    assert [line["keys"] for line in audit_lines(cluster)] == [[KEY.decode()]]


def test_a_restore_has_a_line_and_one_for_each_changed_token(
    cluster: InMemoryCluster, client: InMemoryClient, leader: Node
) -> None:
    client.command(leader, RaiseLevel(RESTORES))
    for name in ("changed", "gone", "same"):
        client.execute(Put(record_key(name), RECORD.encode() if name == "same" else b"other"))
    audit_lines(cluster)
    keys = [record_key(name) for name in ("added", "changed", "same")]
    records = [record_of(1, KeyValue(key, RECORD.encode(), 1, 1, 1, 0)) for key in keys]

    client.execute(BeginRestore(7, "monday", Source.SAME_CLUSTER, 3, 1_000, expects_empty=False))
    client.execute(RestoreBlock(7, 0, (RecordsSlice(keys, records),)))
    client.execute(SwitchRestore(7, 1, 0))

    lines = audit_lines(cluster)
    assert [line.get("write") for line in lines] == [None, ["reports/"], ["reports/"], None]
    assert [line["message"] for line in lines] == [
        "restore: done.",
        "add-token 'added': done.",
        "change-token 'changed': done.",
        "remove-token 'gone': done.",
    ]
