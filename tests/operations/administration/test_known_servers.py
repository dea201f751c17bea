"""`recover`, `init` and `why` hear from each known server, whichever source names it."""

import copy
from collections.abc import Sequence
from contextlib import nullcontext
from operator import call
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp import Client
from raftudp.cli import recover as command
from raftudp.client.blocking_state import BlockingState
from raftudp.client.coroutines import run_blocking
from raftudp.client.inspection import explanation
from raftudp.client.methods import survey
from raftudp.core.consensus.vocabulary import Membership
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.places import Places
from raftudp.diagnosis.reports import ServerReport
from raftudp.errors import FoundingError, RecoveryError
from raftudp.formats.wire.client_messages import Follower, LeaderHint
from raftudp.operations.administration.cluster_creation import create_cluster, replace_lost_cluster
from raftudp.system.kubernetes import stuck_pods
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
        asked = Evidence(reports, Places(str(self.path)))
        return diagnose_cluster(run_blocking(survey, self, asked, call))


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


def move(operator: Operator, names: Sequence[str], address: str = "new-{}:1") -> list[Working]:
    """Start the cluster on new machines, which only the marker file names."""
    servers = [Working(name, address.format(name)) for name in names]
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


def replace_machine(operator: Operator, name: str) -> None:
    """List an empty server of this name, at a new address."""
    replacement = Server(name, f"other-{name}:1")
    replacement.lose_memory()
    operator.servers[name] = operator.by_address[replacement.address] = replacement


class Confirmed(Exception):
    """Ends a command at its confirmation, whose lines it carries."""


def init_after_loss(operator: Operator, names: Sequence[str] = THREE) -> None:
    def confirm(_cluster_id: bytes, lines: Sequence[str]) -> None:
        raise Confirmed(*lines)

    listed = [(name, operator[name].address) for name in names]
    arguments = (listed, operator.marker, operator, operator.settings)
    replace_lost_cluster(*arguments, lost=FIRST.cluster_id, confirm=confirm)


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


def test_an_empty_replacement_does_not_hide_the_old_machine(old: Diagnosed) -> None:
    old["ss-0"].stop()
    replacement = Server("ss-0", "elsewhere:1")
    replacement.lose_memory()
    old.servers["ss-0"] = old.by_address[replacement.address] = replacement

    with pytest.raises(RecoveryError, match=r"--gone host-ss-0:1$"):
        old.recover("ss-2")
    assert old.recover("ss-2", ["host-ss-0:1"]).is_new


def test_an_empty_replica_that_answers_at_two_addresses_counts_once(old: Diagnosed) -> None:
    alias = copy.copy(old["ss-0"])
    alias.address = "alias:1"
    old.servers["ss-0"] = old.by_address[alias.address] = alias

    assert old.recover("ss-2").is_new
    assert str(old.shown).count("ss-0 is empty") == 1


def test_a_listed_server_counts_although_its_old_machine_answers(old: Diagnosed) -> None:
    for server in move(old, ["ss-0", "ss-1"]):
        old.servers[server.name] = server
        server.stop()

    with pytest.raises(RecoveryError, match=r"--gone new-ss-0:1 --gone new-ss-1:1$"):
        old.recover("ss-2")


def test_a_short_host_name_does_not_hide_another_site(old: Diagnosed) -> None:
    move(old, THREE, address="host-{}.site-b:1")

    with pytest.raises(RecoveryError, match="does not need a recovery"):
        old.recover("ss-2")


def test_a_member_counts_although_another_name_answers_at_its_address(old: Diagnosed) -> None:
    old.mark(current_members=(("ss-3", old["ss-0"].address),))

    with pytest.raises(RecoveryError, match=r"--gone ss-3$"):
        old.recover("ss-2")
    assert old.recover("ss-2", ["ss-3"]).is_new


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


def test_the_refusal_says_that_a_silent_server_was_removed(tmp_path: Path) -> None:
    operator = Operator(tmp_path / "marker", 3, empty=["ss-1"])
    set_members(operator, ["ss-0", "ss-1"])
    operator["ss-0"].membership = Membership(operator.membership.members[:2], ("ss-2",))
    operator["ss-2"].stop()

    with pytest.raises(RecoveryError, match="ss-2 was removed: if it stays off, use --gone"):
        operator.recover("ss-0")
    assert operator.recover("ss-0", ["ss-2", "unnamed:1"]).is_new


def test_empty_servers_are_not_sent_away_after_a_recovery(old: Diagnosed) -> None:
    move(old, ["ss-3", "ss-4"])
    old.wipe("ss-2")
    for name in THREE:
        old[name].state = "quorum-lost"

    assert old.why().cause == "catching-up"


def test_explain_asks_the_members_of_the_marker_file(
    old: Diagnosed, monkeypatch: pytest.MonkeyPatch
) -> None:
    move(old, ["ss-3", "ss-4"])

    async def ask_servers(_client, questions):
        servers = (old.by_address[str(question.server)] for question, _ in questions)
        return {server.address: server.status() for server in servers}

    monkeypatch.setattr(BlockingState, "ask_servers", ask_servers)
    listed = [old[name].address for name in THREE]
    with Client(listed, key=bytes(32), marker=str(old.path)) as client:
        assert "The cluster works: ss-3 leads" in client.explain().text


def test_an_old_address_of_another_cluster_counts_as_silent(old: Diagnosed) -> None:
    stranger = old["ss-0"]
    stranger.cluster = FIRST._replace(cluster_id=b"x" * 16)
    stranger.membership = Membership((stranger.member, Server("ss-9", "never-asked:1").member))
    stranger.log = (9, 99)
    replace_machine(old, "ss-0")

    found = old.why()
    assert "Another cluster answers at host-ss-0:1" in found.text
    assert "Start" not in found.text and found.footnote.endswith("--gone host-ss-0:1")

    with pytest.raises(RecoveryError, match=r"(?s)Another cluster answers.*--gone host-ss-0:1$"):
        old.recover("ss-2")
    recovered = old.recover("ss-2", ["host-ss-0:1"])
    assert "switched off" not in str([old.shown, recovered.notices])


def test_a_namesake_may_be_the_same_machine(old: Diagnosed) -> None:
    old["ss-0"].stop()
    replace_machine(old, "ss-0")

    found = old.why()
    with pytest.raises(RecoveryError) as refusal:
        old.recover("ss-2")
    recovered = old.recover("ss-2", ["host-ss-0:1"])

    for text in (found.text, str(refusal.value), str(old.shown), str(recovered.notices)):
        assert "than host-ss-0:1, and may be the same machine" in text
        assert "Start " not in text and "Keep " not in text


def test_a_total_loss_at_new_addresses_needs_no_declaration(old: Diagnosed) -> None:
    for name in THREE:
        old[name].stop()
        replace_machine(old, name)

    found = old.why()
    assert found.cause == "total-loss" and "--gone" not in str(found)
    assert "host-ss-0:1, host-ss-1:1 and host-ss-2:1" in found.text

    with pytest.raises(Confirmed, match="host-ss-0:1, host-ss-1:1 and host-ss-2:1"):
        init_after_loss(old)


def test_an_unlisted_namesake_does_not_hide_a_member_in_a_total_loss(old: Diagnosed) -> None:
    """Only the machine of ss-2 has data, and it is switched off."""
    old["ss-2"].stop()
    old.by_address[old["ss-1"].address] = Server("ss-2", old["ss-1"].address)
    replace_machine(old, "ss-1")

    with pytest.raises(FoundingError, match=r"--gone ss-2$"):
        init_after_loss(old, ["ss-0", "ss-1"])


@pytest.mark.parametrize("names", [THREE, ["ss-3", "ss-4", "ss-5"]])
def test_a_cluster_that_has_moved_is_not_replaced(old: Diagnosed, names: list[str]) -> None:
    move(old, names)
    old.wipe("ss-2")
    listed = [(name, old[name].address) for name in THREE]
    refusal = rf"(?s)no total loss.* at new-{names[0]}:1.*separate copy.*new key"

    with pytest.raises(FoundingError, match=refusal):
        init_after_loss(old)
    with pytest.raises(FoundingError, match=refusal):
        create_cluster(listed, old.marker, old, old.settings)


def test_the_command_asks_kubernetes_for_missing_pods(
    scaled_down: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stuck_pods.KubernetesApi, "of_this_pod", object)
    monkeypatch.setattr(stuck_pods, "without_pods", lambda _api, _namespace, names: list(names))
    monkeypatch.setattr(command, "marker_at", lambda _: scaled_down.marker)
    monkeypatch.setattr(command, "client_of", lambda *_: nullcontext(scaled_down))
    monkeypatch.setattr(command, "AdminSteps", lambda client: client)
    servers = ",".join(f"{one.name}={one.address}" for one in scaled_down.servers.values())
    options = ["--servers", servers, "--marker", "configmap:default/raftudp-marker"]
    options += ["--from", "ss-0", "--accept-data-loss", "--yes", FIRST.cluster_id.hex()]

    result = CliRunner().invoke(command.recover, options)

    assert result.exit_code == 0, result.output
