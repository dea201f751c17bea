"""The clients' methods for inspection and administration, and `LocalCluster` with its failures."""

from pathlib import Path
from typing import Any

import pytest

import raftudp
from raftudp import Client, LocalCluster
from raftudp.client import many_keys
from raftudp.client.client_base import keyspace_of
from raftudp.client.coroutines import run_blocking
from raftudp.client.restore_requests import RestoreRequests
from raftudp.client.steps import AdminSteps
from raftudp.core.store.restores.commands import BeginRestore, Source
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.local.local_cluster import close_clients, initialize, wait_until_answering
from tests.marks import thorough
from tests.suites.features.tried import tries
from tests.suites.integration.replicas import STABLE_LEADER, TIMEOUT_S, RealCluster, wait_until


@tries(
    *("Reported", "DiagnosisAnswer", "HistoryAnswer", "Cluster", "Dump"),
    Client="status ask_status ask_diagnosis ask_history cluster cluster_id epoch store",
    ServerReport="cause",
    StatusAnswer="incarnation",
)
def test_what_a_server_reports(client: Any, real: RealCluster, done: Any) -> None:
    revision = done(client.put("a", "1")).revision
    address = real.addresses["ss-0"]
    (report,) = done(client.status(timeout=TIMEOUT_S))
    assert isinstance(report, raftudp.ServerReport) and not report.cause
    assert isinstance(answer := report.answer, raftudp.StatusAnswer) and answer.incarnation
    assert (answer.name, answer.role) == ("ss-0", "leader")
    assert isinstance(client.cluster, raftudp.Cluster) and client.cluster == answer.cluster
    assert (client.cluster_id, client.epoch) == (client.cluster.cluster_id, 1)
    reported = done(client.ask_status([address], timeout=TIMEOUT_S))[address]
    assert isinstance(reported, raftudp.Reported) and reported.answer.name == "ss-0"
    diagnosis = done(client.ask_diagnosis([address], timeout=TIMEOUT_S))[address]
    assert isinstance(diagnosis, raftudp.DiagnosisAnswer) and diagnosis.figures
    history = done(client.ask_history([address], timeout=TIMEOUT_S))[address]
    assert (
        isinstance(history, raftudp.HistoryAnswer) and history.commit_index >= answer.commit_index
    )
    dump = done(client.store("ss-0", "a"))
    assert isinstance(dump, raftudp.Dump) and list(dump.items) == [(b"a", b"1", revision)]


@tries(
    *("Explanation", "ServerExplanation", "Comparison", "ServerDigest", "FeatureLevel"),
    "Administered",
    Client="explain compare feature_level raise_feature_level",
)
def test_what_the_cluster_reports(client: Any, done: Any) -> None:
    explanation = done(client.explain(timeout=TIMEOUT_S))
    assert isinstance(explanation, raftudp.Explanation) and "leads" in explanation.servers[0].text
    assert [type(server) for server in explanation.servers] == [raftudp.ServerExplanation]
    comparison = done(client.compare())
    assert isinstance(comparison, raftudp.Comparison) and comparison.equal
    assert [type(server) for server in comparison.servers] == [raftudp.ServerDigest]
    assert isinstance(done(client.raise_feature_level()), raftudp.Administered)
    level = done(client.feature_level(timeout=TIMEOUT_S))
    assert isinstance(level, raftudp.FeatureLevel) and level.level == level.newest


@tries(Client="transfer remove_member add_member stop")
@pytest.mark.parametrize("client", [raftudp.Client, *thorough(raftudp.AsyncClient)], indirect=True)
def test_leader_and_members_change(client: Any, done: Any, tmp_path: Path) -> None:
    with RealCluster(tmp_path, 3, options=STABLE_LEADER) as three, three.client() as observer:
        own = type(client)(three.servers, key_file=three.key_file, timeout=TIMEOUT_S)

        def members() -> list[str]:
            answers = [report.answer for report in observer.status() if report.answer]
            leaders = [answer for answer in answers if answer.role == "leader"]
            return sorted(one.name for leader in leaders for one in leader.membership.members)

        try:
            first = three.leader(observer)
            target, removed = (name for name in three.names if name != first)
            done(own.transfer(target))
            wait_until(lambda: three.leader(observer) == target)
            done(own.remove_member(removed))
            wait_until(lambda: members() == sorted([first, target]))
            done(own.add_member(removed))
            wait_until(lambda: members() == three.names)
            done(own.stop(removed))
            assert three.wait_until_ended(removed) == 0
        finally:
            done(own.close())


@tries(
    *("NoAnswer", "OutcomeUnknown"),
    LocalCluster="names client leader kill start wipe partition heal pause resume wait_until_ready",
)
def test_three_replicas_tolerate_one_failure() -> None:
    """A replica that has lost its data gets it back. A write without an answer is unknown."""
    with LocalCluster() as local:
        client = local.client(timeout=TIMEOUT_S)
        client.put("a", "1")
        first = local.leader()
        local.kill(first)
        assert client.increment("a") == 2 and local.leader() != first
        local.start(first)
        local.wait_until_ready()
        cut = local.leader()
        local.partition(cut, [name for name in local.names if name != cut])
        assert client.increment("a") == 3
        wait_until(lambda: local.leader() != cut)
        local.heal()
        local.wait_until_ready()
        local.wipe(first)
        local.wait_until_ready()
        wait_until(lambda: [item.value for item in client.store(first, "a").items] == [b"3"])
        assert client.increment("a") == 4
        for name in local.names:
            local.pause(name)
        with pytest.raises(raftudp.OutcomeUnknown):
            client.put("b", "", timeout=2)
        with pytest.raises(raftudp.NoAnswer):
            client.get("a", timeout=0.3)
        assert client.explain(timeout=1).cause != "none"
        for name in local.names:
            local.resume(name)
        wait_until_answering(local, local.names)
        assert client.increment("a") == 5
        close_clients(local)
        with pytest.raises(raftudp.ClientError, match="closed"):
            client.get("a")


@tries(
    *("FoundingError", "ChangesLost", "Compacted"),
    Client="begin_anew advance_revision",
    LocalCluster="addresses directory key_file marker_file",
)
def test_a_disk_keeps_the_data_until_it_is_lost(tmp_path: Path) -> None:
    with LocalCluster(1, directory=tmp_path / "new", has_disks=True) as local:
        assert local.directory == local.key_file.parent == local.marker_file.parent
        with Client(local.addresses, key_file=local.key_file, timeout=TIMEOUT_S) as client:
            first = client.put("a", "1").revision
            local.kill("ss-0")
            local.start("ss-0")
            assert client.increment("a") == 2
            assert client.advance_revision(5_000, timeout=TIMEOUT_S) >= 5_000
            client.put("a", "3")
            run_blocking(keyspace_of(client).compact, client.put("a", "4").revision)
            with pytest.raises(raftudp.Compacted):
                client.get("a", revision=first)
            with pytest.raises(raftudp.ChangesLost), client.watch("a", after=first) as watch:
                next(watch)
            local.wipe("ss-0")
            client.begin_anew()
            assert client.cluster is None
            with pytest.raises(raftudp.FoundingError):
                initialize(local, client, CommandSettings(TIMEOUT_S))


@tries(
    *("Found", "Fetched", "RestoreInProgress"),
    Client="lifetimes",
    ConditionalChange="size_bytes",
)
def test_the_steps_of_imports_backups_and_restores() -> None:
    with LocalCluster(1) as local, local.client(timeout=TIMEOUT_S) as client:
        new = raftudp.ConditionalChange(b"a", None, b"1")
        assert list(many_keys.change_all(client, [new], timeout=TIMEOUT_S)) == [(new, None)]

        late = raftudp.ConditionalChange(b"a", b"0", b"2")
        ((_, found),) = many_keys.change_all(client, [late], timeout=TIMEOUT_S)
        assert isinstance(found, raftudp.Found) and late.size_bytes > 0
        assert client.list() == [found.item]
        assert list(client.lifetimes([b"a"])) == [(b"a", None)]

        steps = AdminSteps(client)
        token = bytes(16)
        wait_until(lambda: steps.fetch_backup(token, 0, None, timeout=TIMEOUT_S).block.data)
        fetched = steps.fetch_backup(token, 0, None, timeout=TIMEOUT_S)
        assert isinstance(fetched, raftudp.Fetched)
        again = steps.ask_for_block(token, 0, fetched.server, timeout=TIMEOUT_S)
        assert again().block.data == fetched.block.data
        steps.report_backup(token, fetched.server, timeout=TIMEOUT_S)

        begin = BeginRestore(1, "monday", Source.SAME_CLUSTER, 2, 0, False)
        RestoreRequests(client).execute(begin, timeout=TIMEOUT_S)
        with pytest.raises(raftudp.RestoreInProgress):
            client.put("a", "2")


def test_administrative_steps_spare_a_working_cluster(real: RealCluster, other: Client) -> None:
    steps = AdminSteps(other)
    address = real.addresses["ss-0"]
    answer = other.status(timeout=TIMEOUT_S)[0].answer
    assert answer is not None and answer.cluster is not None and answer.membership is not None
    foreign = answer.cluster._replace(cluster_id=b"x" * 16)
    ignored = (raftudp.OutcomeUnknown, raftudp.NotDone)  # the server does not answer
    with pytest.raises(ignored):
        steps.create_cluster(address, foreign, answer.membership, timeout=0.2)
    with pytest.raises(ignored):
        steps.recover_epoch(address, foreign._replace(epoch=2), timeout=0.2)
    with pytest.raises(ignored):
        steps.skip_command(answer.commit_index, timeout=0.2)
    assert steps.open_cluster(answer.cluster, timeout=TIMEOUT_S).server == address
    assert other.put("a", "1") and other.cluster == answer.cluster
