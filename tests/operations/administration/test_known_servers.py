"""`recover`, `init` and `why` hear from each known server, whichever source names it."""

import copy
from collections.abc import Sequence
from operator import call
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from raftudp.cli import recover as command
from raftudp.client.connection import link
from raftudp.client.coroutines import run_blocking
from raftudp.client.inspection import explanation
from raftudp.client.methods import survey
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.places import Places
from raftudp.errors import FoundingError, RecoveryError
from raftudp.formats.wire.admin_messages import CreateCluster, OpenCluster
from raftudp.system.kubernetes import stuck_pods
from tests.in_memory_cluster import CLUSTER, InMemoryClient, Node
from tests.operations.administration.administrator import Administrator, Killed, administrator_of

THREE = ["ss-0", "ss-1", "ss-2"]
OLD = [f"127.0.0.1:600{number}" for number in range(3)]
"""The first addresses of these servers."""
NEW = "127.0.0.1:700{}"


def why(admin: Administrator) -> Finding:
    with admin.connect() as client:
        asked = Evidence(client.status(), Places(str(admin.path)))
        return diagnose_cluster(run_blocking(survey, client, asked, call))


def mark_members(admin: Administrator, names: Sequence[str]) -> None:
    admin.mark(current_members=tuple((name, admin.servers[name]) for name in names))


def remove(admin: Administrator, *names: str) -> None:
    """Remove and stop these members."""
    with admin.connect() as client:
        for name in names:
            client.remove_member(name)
    admin.wait(0.2)
    admin.stop(*names)
    mark_members(admin, [one.name for one in admin.status("ss-0").membership.members])


def set_apart(admin: Administrator, node: Node) -> None:
    """Only clients reach this machine. It goes by its address, because it may have a namesake."""
    node.send_messages = lambda _messages: None
    admin.cluster.nodes[node.address] = node


def start_empty(admin: Administrator, name: str, address: str) -> None:
    node = Node(name, ((name, address),), pod=7, now_us=admin.cluster.now_us)
    node.replica.note_marker(tells_of_cluster=True)
    set_apart(admin, node)


def replace_machine(admin: Administrator, name: str) -> None:
    """List an empty server of this name, at a new address."""
    admin.servers[name] = f"127.0.0.1:800{name[-1]}"
    start_empty(admin, name, admin.servers[name])


def start_cluster(admin: Administrator, servers: dict[str, str], cluster: Cluster) -> None:
    """Start a cluster on new machines. Its log is longer than that of the old ones."""
    nodes = admin.cluster.nodes
    admin.cluster.cut_off |= nodes.keys() - servers.keys()
    for name in servers:
        if name in nodes:
            set_apart(admin, nodes.pop(name))
        nodes[name] = Node(name, tuple(servers.items()), pod=9, now_us=admin.cluster.now_us)

    members = (Member(name, at, nodes[name].identity.instance_id) for name, at in servers.items())
    creation = CreateCluster(cluster, Membership(tuple(members)))
    client = InMemoryClient(admin.cluster)
    client.cluster = cluster
    for name in servers:
        client.command(nodes[name], creation)
    admin.wait_for_members(*servers)
    client.command(admin.cluster.leader(), OpenCluster(cluster))
    client.open_session(admin.cluster.leader())
    admin.wait(0.2)


def move(admin: Administrator, names: Sequence[str], address: str = NEW) -> None:
    """The cluster runs on new machines, which only the marker file names."""
    servers = {name: address.format(name[-1]) for name in names}
    start_cluster(admin, servers, CLUSTER)
    admin.mark(current_members=tuple(servers.items()))


@pytest.fixture
def old(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Administrator:
    """Three machines, of which only ss-2 has data."""
    monkeypatch.setattr(explanation, "listening", lambda _: {})
    old = administrator_of(tmp_path, empty=["ss-0", "ss-1"])
    old.wait_for_state("quorum-lost", *THREE)
    return old


@pytest.mark.parametrize("names", [THREE, ["ss-3", "ss-4", "ss-5"]])
def test_a_cluster_that_has_moved_is_not_recovered(old: Administrator, names: list[str]) -> None:
    move(old, names)

    with pytest.raises(RecoveryError, match="does not need a recovery"):
        old.recover("ss-2")

    found = why(old)
    assert found.cause == "removed" and not found.advises_recovery
    assert f"The cluster works: {names[-1]} leads" in found.text
    assert OLD[2] in found.text and f"{names[1]}={NEW.format(names[1][-1])}" in found.text


@pytest.mark.parametrize(
    ("names", "gone"),
    [(THREE, [NEW.format(number) for number in range(3)]), (["ss-3", "ss-4"], ["ss-3", "ss-4"])],
)
def test_silent_members_of_the_marker_file_must_be_declared_gone(
    old: Administrator, names: list[str], gone: list[str]
) -> None:
    """A server whose name answers on its old machine is named by its address."""
    move(old, names)
    old.stop(*names)
    options = " ".join(f"--gone {name}" for name in gone)

    found = why(old)
    assert found.footnote.endswith(options) and "recover" not in (found.command or "")

    with pytest.raises(RecoveryError, match=f"{options}$"):
        old.recover("ss-2", gone[1:])
    assert old.recover("ss-2", gone).survivor == "ss-2"


def test_the_newer_of_two_namesakes_is_recovered(old: Administrator) -> None:
    move(old, THREE)
    survivor = old.cluster.nodes["ss-2"]
    for name in ("ss-0", "ss-1"):
        del old.cluster.nodes[name]
        start_empty(old, name, NEW.format(name[-1]))

    recovered = old.recover("ss-2")

    assert survivor.replica.latest_status.cluster == recovered.cluster
    assert old.status(OLD[2]).cluster == CLUSTER


def test_an_empty_replacement_does_not_hide_the_old_machine(old: Administrator) -> None:
    old.stop("ss-0")
    replace_machine(old, "ss-0")

    with pytest.raises(RecoveryError, match=f"--gone {OLD[0]}$"):
        old.recover("ss-2")
    assert old.recover("ss-2", [OLD[0]]).is_new


def test_an_empty_replica_that_answers_at_two_addresses_counts_once(old: Administrator) -> None:
    alias = copy.copy(old.cluster.nodes["ss-0"])
    alias.address = old.servers["ss-0"] = "127.0.0.1:9000"
    old.cluster.nodes[alias.address] = alias

    assert old.recover("ss-2").is_new
    assert str(old.shown).count("ss-0 is empty") == 1


def test_a_listed_server_counts_although_its_old_machine_answers(old: Administrator) -> None:
    move(old, ["ss-0", "ss-1"])
    old.servers |= old.marked().servers
    old.stop("ss-0", "ss-1")

    with pytest.raises(RecoveryError, match=f"--gone {NEW.format(0)} --gone {NEW.format(1)}$"):
        old.recover("ss-2")


def test_a_short_host_name_does_not_hide_another_site(
    old: Administrator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link, "start_thread", lambda _look_up: None)
    for name, node in old.cluster.nodes.items():
        node.address = old.servers[name] = f"host-{name}:1"
    move(old, THREE, address="host-ss-{}.site-b:1")

    with pytest.raises(RecoveryError, match="does not need a recovery"):
        old.recover("ss-2")


def test_a_member_counts_although_another_name_answers_at_its_address(old: Administrator) -> None:
    old.mark(current_members=(("ss-3", OLD[0]),))

    with pytest.raises(RecoveryError, match=r"--gone ss-3$"):
        old.recover("ss-2")
    assert old.recover("ss-2", ["ss-3"]).is_new


def test_the_members_of_a_replica_that_was_not_listed_are_asked_too(tmp_path: Path) -> None:
    """Only ss-1 knows ss-3. Only ss-3 knows ss-4, because it has missed its removal."""
    admin = administrator_of(tmp_path, 5, stopped=["ss-3", "ss-4"])
    remove(admin, "ss-4")
    admin.lose_quorum("ss-0", "ss-2")
    admin.resume("ss-3")
    mark_members(admin, THREE)

    with pytest.raises(RecoveryError, match="ss-4 does not answer"):
        admin.recover("ss-1", names=THREE)


def scale_down(path: Path, removed: Sequence[str] = ("ss-3", "ss-4")) -> Administrator:
    """Five listed servers, of which the last two have no pods. Only ss-0 has data."""
    admin = administrator_of(path, 5)
    remove(admin, *removed)
    admin.stop("ss-3", "ss-4")
    admin.lose_quorum("ss-1", "ss-2")
    mark_members(admin, THREE)
    admin.settings = admin.settings._replace(without_pods=list)
    return admin


@pytest.mark.parametrize("gone", [[], ["ss-3", "ss-4"]])
def test_servers_that_have_left_kubernetes_are_dropped(tmp_path: Path, gone: list[str]) -> None:
    scaled_down = scale_down(tmp_path)
    recovered = scaled_down.recover("ss-0", gone)

    assert recovered.notices == ()
    assert "ss-3" not in str(scaled_down.shown)


@pytest.mark.parametrize("source", ["marker", "replica"])
def test_a_server_without_a_pod_counts_while_it_is_called_a_member(
    tmp_path: Path, source: str
) -> None:
    if source == "marker":
        scaled_down = scale_down(tmp_path)
        mark_members(scaled_down, [*THREE, "ss-3"])
    else:
        scaled_down = scale_down(tmp_path, removed=["ss-4"])

    with pytest.raises(RecoveryError, match=r"--accept-data-loss --gone ss-3$"):
        scaled_down.recover("ss-0")


def test_the_refusal_says_that_a_silent_server_was_removed(tmp_path: Path) -> None:
    admin = administrator_of(tmp_path)
    remove(admin, "ss-2")
    admin.lose_quorum("ss-1")

    with pytest.raises(RecoveryError, match="ss-2 was removed: if it stays off, use --gone"):
        admin.recover("ss-0")
    assert admin.recover("ss-0", ["ss-2", "127.0.0.1:9000"]).is_new


def test_empty_servers_are_not_sent_away_after_a_recovery(old: Administrator) -> None:
    move(old, ["ss-3", "ss-4"])
    old.wipe("ss-2")

    assert why(old).cause == "catching-up"


def test_explain_asks_the_members_of_the_marker_file(old: Administrator) -> None:
    move(old, ["ss-3", "ss-4"])

    with old.connect() as client:
        assert "The cluster works: ss-4 leads" in client.explain().text


def test_an_old_address_of_another_cluster_counts_as_silent(old: Administrator) -> None:
    del old.cluster.nodes["ss-0"]
    strangers = {"ss-0": OLD[0], "ss-9": "127.0.0.1:9000"}
    start_cluster(old, strangers, CLUSTER._replace(cluster_id=b"x" * 16))
    set_apart(old, old.cluster.nodes.pop("ss-0"))
    old.stop("ss-9")
    replace_machine(old, "ss-0")

    found = why(old)
    assert f"Another cluster answers at {OLD[0]}" in found.text
    assert "Start" not in found.text and found.footnote.endswith(f"--gone {OLD[0]}")

    with pytest.raises(RecoveryError, match=f"(?s)Another cluster answers.*--gone {OLD[0]}$"):
        old.recover("ss-2")
    recovered = old.recover("ss-2", [OLD[0]])
    assert "switched off" not in str([old.shown, recovered.notices])


def test_a_namesake_may_be_the_same_machine(old: Administrator) -> None:
    old.stop("ss-0")
    replace_machine(old, "ss-0")

    found = why(old)
    with pytest.raises(RecoveryError) as refusal:
        old.recover("ss-2")
    recovered = old.recover("ss-2", [OLD[0]])

    for text in (found.text, str(refusal.value), str(old.shown), str(recovered.notices)):
        assert f"than {OLD[0]}, and may be the same machine" in text
        assert "Start " not in text and "Keep " not in text


def test_a_total_loss_at_new_addresses_needs_no_declaration(old: Administrator) -> None:
    for name in THREE:
        old.stop(name)
        replace_machine(old, name)
    addresses = f"{OLD[0]}, {OLD[1]} and {OLD[2]}"

    found = why(old)
    assert found.cause == "total-loss" and "--gone" not in str(found)
    assert addresses in found.text

    old.on_confirm = Mock(side_effect=Killed)
    with pytest.raises(Killed):
        old.init_after_loss(CLUSTER.cluster_id)
    assert addresses in old.shown[0]


def test_an_unlisted_namesake_does_not_hide_a_member_in_a_total_loss(old: Administrator) -> None:
    """Only the machine of ss-2 has data, and it is switched off."""
    old.stop("ss-2")
    del old.cluster.nodes["ss-1"]
    start_empty(old, "ss-2", OLD[1])
    old.wait_for_state("returning", "ss-0")  # it no longer hears ss-2
    replace_machine(old, "ss-1")

    with pytest.raises(FoundingError, match=r"--gone ss-2$"):
        old.init_after_loss(CLUSTER.cluster_id, ["ss-0", "ss-1"])


@pytest.mark.parametrize("names", [THREE, ["ss-3", "ss-4", "ss-5"]])
def test_a_cluster_that_has_moved_is_not_replaced(old: Administrator, names: list[str]) -> None:
    old.wipe("ss-2")
    move(old, names)
    refusal = rf"(?s)no total loss.* at {NEW.format(names[0][-1])}.*separate copy.*new key"

    with pytest.raises(FoundingError, match=refusal):
        old.init_after_loss(CLUSTER.cluster_id)
    with pytest.raises(FoundingError, match=refusal):
        old.init()


def test_the_command_asks_kubernetes_for_missing_pods(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scaled_down = scale_down(tmp_path)
    monkeypatch.setattr(stuck_pods.KubernetesApi, "of_this_pod", object)
    monkeypatch.setattr(stuck_pods, "without_pods", lambda _api, _namespace, names: list(names))
    monkeypatch.setattr(command, "marker_at", lambda _: scaled_down.marker)
    monkeypatch.setattr(command, "client_of", lambda *_: scaled_down.connect())
    servers = ",".join(f"{name}={address}" for name, address in scaled_down.servers.items())
    options = ["--servers", servers, "--marker", "configmap:default/raftudp-marker"]
    options += ["--from", "ss-0", "--accept-data-loss", "--yes", CLUSTER.cluster_id.hex()]

    result = CliRunner().invoke(command.recover, options)

    assert result.exit_code == 0, result.output
