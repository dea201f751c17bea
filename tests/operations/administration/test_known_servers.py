"""`recover` and `why` hear from each known server, whichever source names it."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest

from raftudp.client.inspection import explanation
from raftudp.core.consensus.vocabulary import Membership
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.places import Places
from raftudp.diagnosis.reports import ServerReport
from raftudp.errors import RecoveryError
from raftudp.formats.wire.client_messages import Follower, LeaderHint
from tests.operations.administration.fake_servers import Server
from tests.operations.administration.recovery_operator import FIRST, Operator

THREE = ["ss-0", "ss-1", "ss-2"]


class Diagnosed(Operator):
    """The servers of an `Operator`, as `why` asks them."""

    cluster_id = None

    def ask_history(self, _servers: Sequence[str]) -> dict[str, object]:
        return {}

    def why(self, listed: Sequence[str] = THREE) -> Finding:
        servers = [self[name] for name in listed]
        reports = [ServerReport(one.address, one.name, one.status(), None) for one in servers]
        return diagnose_cluster(explanation.gather(self, reports, Places(str(self.path))))


class Working(Server):
    """A member of a cluster that works."""

    leader = LeaderHint("", "")

    def status(self):
        return super().status()._replace(leader=self.leader)


def set_members(operator: Operator, names: Sequence[str]) -> None:
    """Let these servers and the marker file know only these members."""
    members = tuple(operator.membership.member(name) for name in names)
    for name in names:
        if operator[name].cluster is not None:
            operator[name].membership = Membership(members)
    operator.mark(current_members=tuple((one.name, one.address) for one in members))


def move(operator: Operator, names: Sequence[str]) -> list[Working]:
    """Start the cluster on new machines, which only the marker file names."""
    servers = [Working(name, f"new-{name}:1") for name in names]
    for server in servers:
        server.life = 9
    for server in servers:
        server.cluster = FIRST
        server.membership = Membership(tuple(one.member for one in servers))
        server.state = "ready"
        server.log = (3, 20)
        server.leader = LeaderHint(servers[0].name, servers[0].address)
        operator.by_address[server.address] = server

    servers[0].followers = tuple(Follower(name, 20, 0, 9, 9) for name in names[1:])
    operator.mark(current_members=tuple((one.name, one.address) for one in servers))
    return servers


@pytest.fixture
def old(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Diagnosed:
    """Three machines, of which only ss-2 has data."""
    monkeypatch.setattr(explanation, "listening", lambda _: {})
    return Diagnosed(tmp_path / "marker", 3, empty=["ss-0", "ss-1"])


@pytest.mark.parametrize("names", [THREE, ["ss-3", "ss-4", "ss-5"]])
def test_a_cluster_that_has_moved_is_not_recovered(old: Diagnosed, names: list[str]) -> None:
    move(old, names)

    with pytest.raises(RecoveryError, match="does not need a recovery"):
        old.recover("ss-2")

    found = old.why()
    assert found.cause == "removed" and not found.advises_recovery
    assert f"The cluster works: {names[0]} leads" in found.text
    assert "host-ss-2:1" in found.text and f"{names[1]}=new-{names[1]}:1" in found.text


@pytest.mark.parametrize(
    ("names", "gone"),
    [(THREE, [f"new-{name}:1" for name in THREE]), (["ss-3", "ss-4"], ["ss-3", "ss-4"])],
)
def test_silent_members_of_the_marker_file_must_be_declared_gone(
    old: Diagnosed, names: list[str], gone: list[str]
) -> None:
    """A server whose name answers on its old machine is named by its address."""
    for server in move(old, names):
        server.stop()
    options = " ".join(f"--gone {name}" for name in gone)

    found = old.why()
    assert found.footnote.endswith(options) and "recover" not in (found.command or "")

    with pytest.raises(RecoveryError, match=f"{options}$"):
        old.recover("ss-2", gone[1:])
    assert old.recover("ss-2", gone).survivor == "ss-2"


def test_the_newer_of_two_namesakes_is_recovered(old: Diagnosed) -> None:
    *lost, survivor = move(old, THREE)
    for server in lost:
        server.lose_memory()
    old.servers["new ss-2"] = survivor

    recovered = old.recover("ss-2", expected=THREE)

    assert survivor.cluster == recovered.cluster and old["ss-2"].cluster == FIRST


def test_an_empty_replacement_at_a_new_address_needs_no_declaration(old: Diagnosed) -> None:
    old["ss-0"].stop()
    replacement = Server("ss-0", "elsewhere:1")
    replacement.lose_memory()
    old.servers["ss-0"] = old.by_address[replacement.address] = replacement

    assert old.recover("ss-2").is_new


def test_the_members_of_a_replica_that_was_not_listed_are_asked_too(tmp_path: Path) -> None:
    """Only ss-1 knows ss-3, and only ss-3 knows ss-4."""
    operator = Operator(tmp_path / "marker", 5, empty=["ss-0", "ss-2"])
    set_members(operator, THREE)
    operator["ss-1"].membership = Membership(operator.membership.members[:4])
    operator["ss-1"].log = (2, 11)
    operator["ss-4"].stop()

    with pytest.raises(RecoveryError, match="ss-4 does not answer"):
        operator.recover("ss-1", expected=THREE)


@pytest.fixture
def scaled_down(tmp_path: Path) -> Operator:
    """Five listed servers, of which the last two have no pods. Only ss-0 has data."""
    operator = Operator(tmp_path / "marker", 5, empty=["ss-1", "ss-2"])
    set_members(operator, THREE)
    operator["ss-3"].stop()
    operator["ss-4"].stop()
    operator.settings = operator.settings._replace(without_pods=list)
    return operator


@pytest.mark.parametrize("gone", [[], ["ss-3", "ss-4"]])
def test_servers_that_have_left_kubernetes_are_dropped(
    scaled_down: Operator, gone: list[str]
) -> None:
    recovered = scaled_down.recover("ss-0", gone)

    assert recovered.notices == ()
    assert "ss-3" not in str(scaled_down.shown)


@pytest.mark.parametrize("source", ["marker", "replica"])
def test_a_server_without_a_pod_counts_while_it_is_called_a_member(
    scaled_down: Operator, source: str
) -> None:
    four = scaled_down.membership.members[:4]
    if source == "marker":
        scaled_down.mark(current_members=tuple((one.name, one.address) for one in four))
    else:
        scaled_down["ss-0"].membership = Membership(four)

    with pytest.raises(RecoveryError, match=r"--accept-data-loss --gone ss-3$"):
        scaled_down.recover("ss-0")
