"""A cluster is created once.

An interrupted creation continues, and never creates a second cluster. More refusals are in
tests/diagnosis/situations.txt.
"""

from collections.abc import Collection, Sequence
from itertools import chain, repeat
from pathlib import Path
from socket import EAI_NONAME, gaierror
from unittest.mock import Mock, patch

import pytest

from raftudp.client.connection import link
from raftudp.client.steps import AdminSteps
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.errors import BackupError, FoundingError, NotDone, OutcomeUnknown
from raftudp.formats.wire.admin_messages import CreateCluster, RecoverEpoch
from raftudp.server.replica.storage import MemoryStorage
from raftudp.system.marker.content import MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.in_memory_cluster import CLUSTER, InMemoryClient, InMemoryCluster
from tests.marks import thorough
from tests.operations.administration.administrator import Administrator, Killed, administrator_of

NAMES = ["ss-0", "ss-1", "ss-2"]
FIRST_TWO = "ss-0=127.0.0.1:6000,ss-1=127.0.0.1:6001"
SERVERS = f"{FIRST_TWO},ss-2=127.0.0.1:6002"


@pytest.fixture
def admin(tmp_path: Path) -> Administrator:
    """Three empty replicas."""
    return Administrator(InMemoryCluster(3), tmp_path / "marker")


@pytest.fixture
def lost(admin: Administrator) -> Cluster:
    """A cluster was created, and then all servers lost their data."""
    cluster = admin.init().cluster
    admin.wipe(*NAMES)
    return cluster


def join_another_cluster(admin: Administrator, name: str) -> None:
    cluster = admin.cluster
    cluster.cut_off.add(name)
    other = CreateCluster(Cluster(b"o" * 16, 1, b"p" * 16), cluster.membership)
    InMemoryClient(cluster).command(cluster.nodes[name], other)


def test_a_cluster_is_created(admin: Administrator) -> None:
    """All servers get the membership, the marker file records the creation, and the cluster is
    opened to clients.
    """
    created = admin.init()
    assert created.is_new
    assert created.notices == ()
    assert admin.told == NAMES
    assert admin.cluster.leader().replica.latest_status.is_open
    assert admin.opened == [created.cluster]
    assert admin.state() is MarkerState.CREATED
    assert created.cluster.epoch == 1


@pytest.mark.parametrize(
    ("after_3_s", "timeout_s", "opened_s"),
    [
        ("heard", 60, 3),
        ("dead", 60, 3),
        ("empty", 60, 3),
        ("hidden", 9, 6),
        *thorough(("hidden", 300, 40)),
    ],
)
def test_the_opening_waits_for_a_running_member_that_the_leader_has_not_heard(
    admin: Administrator, after_3_s: str, timeout_s: float, opened_s: float
) -> None:
    """The leader would not know that member's version, and begin at the lowest level."""
    admin.settings = admin.settings._replace(timeout_s=timeout_s)
    admin.cluster.cut_off.add("ss-0")

    def change() -> None:
        match after_3_s if admin.now_s >= 3 else "hidden":
            case "heard":
                admin.cluster.cut_off.clear()
            case "dead":
                admin.stop("ss-0")
            case "empty":
                admin.wipe("ss-0")

    admin.on_pause = change
    created = admin.init()
    assert admin.opened == [created.cluster]
    assert opened_s <= admin.now_s < opened_s + 1
    assert "waiting until the leader reaches ss-0" in admin.lines


def test_the_wait_for_an_unheard_member_continues_during_an_election(admin: Administrator) -> None:
    admin.settings = admin.settings._replace(timeout_s=60)
    admin.cluster.cut_off.add("ss-0")

    def change() -> None:
        if 1 < admin.now_s < 3:
            admin.isolate_all()
        else:
            admin.cluster.cut_off = {"ss-0"} if admin.now_s < 6 else set()

    admin.on_pause = change
    admin.init()
    assert 6 <= admin.now_s < 7


def test_creating_again_changes_nothing(admin: Administrator) -> None:
    """The result has the same cluster ID.

    The servers only get the request to open the cluster again.
    """
    first = admin.init()
    admin.told.clear()
    again = admin.init()
    assert not again.is_new
    assert again.cluster == first.cluster
    assert admin.told == []


def test_a_cluster_that_is_down_is_still_named(admin: Administrator) -> None:
    """Its ID comes from the marker file. A notice says that no server answered."""
    first = admin.init()
    admin.stop(*NAMES)
    again = admin.init()
    assert again.cluster == first.cluster
    assert len(again.notices) == 1


def start_late(admin: Administrator, name: str) -> None:
    """This replica answers only after 1 s. Until then, there must be no marker file."""
    start_s = admin.now_s + 1

    def appear() -> None:
        if name in admin.cluster.cut_off:
            assert admin.state() is None
        if admin.now_s > start_s:
            admin.resume(name)

    admin.stop(name)
    admin.on_pause = appear


def test_a_silent_server_is_waited_for(admin: Administrator) -> None:
    """The cluster is created only when all servers answer."""
    start_late(admin, "ss-1")
    assert admin.init().is_new
    assert admin.lines.count("waiting for ss-1") == 1


def test_a_server_that_never_answers_is_named(admin: Administrator) -> None:
    """No marker file is created."""
    admin.stop("ss-2")
    with pytest.raises(FoundingError, match="no answer from ss-2"):
        admin.init()
    assert admin.state() is None
    assert admin.told == []


def test_a_name_that_is_not_resolved_is_reported(
    admin: Administrator, monkeypatch: pytest.MonkeyPatch
) -> None:
    """At once, and again in the final error: waiting and starting servers does not help."""
    look_up = Mock(side_effect=gaierror(EAI_NONAME, "Name or service not known"))
    monkeypatch.setattr(link, "look_up_for", lambda _family: look_up)
    monkeypatch.setattr(link, "start_thread", lambda work: work())
    admin.servers["ss-2"] = "c.invalid:3"

    with pytest.raises(FoundingError, match=r"\(can't resolve c.invalid \(.*\)\)"):
        admin.init()
    assert sum(line.startswith("can't resolve c.invalid (") for line in admin.lines) == 1


def test_another_name_at_an_address_is_an_error(admin: Administrator) -> None:
    """The list of servers is wrong, and waiting would not help."""
    admin.servers["ss-7"] = admin.servers.pop("ss-0")
    with pytest.raises(FoundingError, match=":6000 is ss-0, not ss-7"):
        admin.init()


def test_a_server_of_another_cluster_is_refused(admin: Administrator) -> None:
    """Its cluster may have data, and the marker file of that cluster is missing."""
    join_another_cluster(admin, "ss-1")
    with pytest.raises(FoundingError, match="Its marker file") as refused:
        admin.init()
    *_, last = str(refused.value).splitlines()
    assert last == "raftudp backup --servers 127.0.0.1:6000,127.0.0.1:6001,127.0.0.1:6002 backup"
    assert admin.state() is None


@pytest.mark.parametrize(("epoch", "state"), [(1, MarkerState.CREATED), (2, MarkerState.RECOVERED)])
def test_a_lost_marker_file_is_written_again(
    admin: Administrator, epoch: int, state: MarkerState
) -> None:
    """When all members answer and agree. Nothing else is changed."""
    admin.cluster.create_cluster()
    if epoch == 2:
        admin.cluster.recover()
        admin.wait_for_members(*NAMES)
    admin.wipe("ss-0")  # the membership then names its former instance too
    admin.wait_for_members("ss-0")
    start_late(admin, "ss-1")

    created = admin.init(NAMES[:1])

    assert (created.cluster, created.is_new) == (admin.cluster.identity, False)
    assert admin.told == []
    content = admin.marked()
    assert (content.state, dict(content.servers)) == (state, admin.servers)


@pytest.mark.parametrize("change", ["silent", "restarted", "other epoch", "not open"])
def test_a_lost_marker_file_is_not_guessed(admin: Administrator, change: str) -> None:
    """A member may belong to a later recovery epoch, or the cluster may not be complete."""
    cluster = admin.cluster.create_cluster(is_open=change != "not open")
    cluster.cut_off.add("ss-0")
    if change == "silent":
        admin.stop("ss-0")
    elif change == "restarted":
        admin.wipe("ss-0")
    elif change == "other epoch":
        recovery = RecoverEpoch(CLUSTER._replace(epoch=2))
        InMemoryClient(cluster).command(cluster.nodes["ss-0"], recovery)

    with pytest.raises(FoundingError, match="To write the marker file again, start all members"):
        admin.init()
    assert admin.state() is None


def interrupted(admin: Administrator, *, tell: int) -> None:
    """Interrupt the creation after so many servers got the membership."""
    admin.steps_left = 2 + 2 * tell  # two rounds of status requests come first
    with pytest.raises(Killed):
        admin.init()
    assert admin.state() is MarkerState.CREATING
    assert admin.told == NAMES[:tell]


@pytest.mark.parametrize("told", [0, 1, 2])
def test_an_interrupted_creation_continues(admin: Administrator, told: int) -> None:
    """The next run finishes the same cluster, wherever the first run was interrupted."""
    interrupted(admin, tell=told)
    content = admin.marked()
    created = admin.init()
    assert created.cluster == content.cluster
    assert admin.state() is MarkerState.CREATED


def test_a_creation_that_reached_no_server_can_not_continue_after_a_restart(
    admin: Administrator,
) -> None:
    """No other cluster is created silently. The error says what to do."""
    interrupted(admin, tell=0)
    admin.wipe("ss-1")
    with pytest.raises(
        FoundingError, match=r"another cluster instead:\nraftudp init .* --after-total-loss"
    ):
        admin.init()
    assert admin.state() is MarkerState.CREATING
    assert admin.told == []


def test_a_creation_continues_without_a_member_that_restarted(admin: Administrator) -> None:
    """While any replica has joined, a majority of the original instances is enough."""
    interrupted(admin, tell=1)
    admin.wipe("ss-2")
    assert admin.init().is_new
    assert admin.told == ["ss-0", "ss-1"]


def test_no_server_gets_the_membership_while_a_silent_one_may_be_empty(
    admin: Administrator,
) -> None:
    """If no server has joined yet, all instances in the membership must answer first."""
    interrupted(admin, tell=0)
    admin.stop("ss-1")
    with pytest.raises(FoundingError, match="Run the same command again"):
        admin.init()
    assert admin.told == []


def test_a_creation_continues_only_with_its_own_servers(admin: Administrator) -> None:
    """Another list of servers would be another cluster."""
    interrupted(admin, tell=0)
    with pytest.raises(FoundingError, match=f"To finish it:\nraftudp init --servers {SERVERS} "):
        admin.init(NAMES[:2])


def test_a_creation_ends_at_a_member_of_another_cluster(admin: Administrator) -> None:
    """It joined that cluster after the first run."""
    interrupted(admin, tell=0)
    join_another_cluster(admin, "ss-1")
    with pytest.raises(
        FoundingError, match=r"ss-1 belongs to another cluster, 6f.* address 127.0.0.1:6001"
    ):
        admin.init()


def test_a_creation_ends_if_its_marker_file_changes(admin: Administrator) -> None:
    """The cluster is not opened."""
    admin.before_marking[MarkerState.CREATED] = admin.path.unlink
    with pytest.raises(FoundingError, match="marker was changed by somebody else while"):
        admin.init()
    assert not admin.opened


def test_a_cluster_that_may_be_open_is_not_called_closed(admin: Administrator) -> None:
    """The outcome of one attempt was unknown, and later ones found no leader."""
    errors = chain([OutcomeUnknown("sent", "7")], repeat(NotDone("no leader")))
    with (
        patch.object(AdminSteps, "open_cluster", side_effect=errors),
        pytest.raises(FoundingError, match="may or may not be open to clients yet"),
    ):
        admin.init()


def test_a_cluster_that_can_not_be_opened_yet_is_created(admin: Administrator) -> None:
    """The attempts end with the timeout. The error says to run `init` again, which opens it."""
    admin.cluster.now_us = 10**9  # a real clock does not begin with the command
    latest_end_s = admin.now_s + 2 * admin.settings.timeout_s
    admin.before_marking[MarkerState.CREATED] = admin.isolate_all
    with pytest.raises(FoundingError, match="Run the same command again"):
        admin.init()
    assert admin.now_s < latest_end_s
    assert admin.state() is MarkerState.CREATED

    admin.cluster.cut_off.clear()
    assert not admin.init().is_new
    assert len(admin.opened) == 1


@pytest.mark.parametrize(
    ("count", "durability", "warns"),
    [(1, "memory", True), (2, "memory", True), (2, "disk", False), (3, "memory", False)],
)
def test_few_servers_without_disks_are_warned_of(
    tmp_path: Path, count: int, durability: str, warns: bool
) -> None:
    """Fewer than three servers without disks tolerate no restart."""
    with patch.object(MemoryStorage, "durability", durability):
        created = Administrator(InMemoryCluster(count), tmp_path / "marker").init()
    assert bool(created.notices) is warns
    result = "all data is lost" if count == 1 else "the cluster stops"
    assert all(f"no disk, {result}" in notice for notice in created.notices)


def test_two_runs_at_once_create_one_cluster(admin: Administrator) -> None:
    """The run that finds another marker file continues with that cluster."""
    interrupted(admin, tell=0)
    content = admin.marked()
    reads = iter([None])
    with patch.object(admin.marker, "read", lambda: next(reads, admin.marked())):
        created = admin.init()
    assert created.cluster == content.cluster


@pytest.mark.parametrize("is_lost", [False, True], ids=["new cluster", "lost marker file"])
def test_a_marker_file_that_comes_and_goes_is_an_error(admin: Administrator, is_lost: bool) -> None:
    """Another run was faster, and somebody removed its file. No server is told anything."""
    if is_lost:
        admin.cluster.create_cluster()
    with (
        patch.object(FileMarker, "create", return_value=False),
        pytest.raises(FoundingError, match="was removed while the cluster was created"),
    ):
        admin.init()
    assert not admin.told and not admin.opened


def test_deleted_pods_are_named(admin: Administrator) -> None:
    """Only pods of servers that do not answer may be deleted."""
    admin.stop("ss-1")

    def replace_stuck(names: Collection[str]) -> Sequence[str]:
        admin.resume(*names)
        return list(names)

    admin.settings = admin.settings._replace(replace_stuck=replace_stuck)
    assert admin.init().is_new
    told = [line for line in admin.lines if line.startswith("deleted")]
    assert told == ["deleted pods of an older revision that do not run: ss-1"]


def test_a_creation_continues_with_members_that_were_replaced(admin: Administrator) -> None:
    """The first run ended before the cluster was complete, and two members have restarted since.

    A server that joined the cluster counts as a member.
    """
    interrupted(admin, tell=2)
    content = admin.marked()
    admin.wait_for_members(*NAMES)
    for name in ("ss-1", "ss-2"):
        admin.wipe(name)
        admin.wait_for_members(name)
    created = admin.init()
    assert created.cluster == content.cluster
    assert admin.state() is MarkerState.CREATED


def test_a_creation_can_not_finish_if_too_many_restarted(admin: Administrator) -> None:
    """One server joined, and two restarted empty.

    The error comes at once, and says how to create another cluster.
    """
    interrupted(admin, tell=1)
    admin.wipe("ss-1", "ss-2")
    with pytest.raises(FoundingError, match="First stop ss-0 and start them empty") as caught:
        admin.init()
    assert "--after-total-loss" in str(caught.value)
    assert admin.now_s == 0


@pytest.mark.parametrize(
    "state", [MarkerState.CREATED, MarkerState.RECOVERING, MarkerState.RECOVERED]
)
def test_init_reports_a_total_loss_and_creates_nothing(
    admin: Administrator, state: MarkerState
) -> None:
    """The marker file is unchanged, and the text has the exact command."""
    admin.init()
    marked = admin.mark(state=state)
    admin.wipe(*NAMES)
    admin.told.clear()
    with pytest.raises(FoundingError, match="Total loss") as caught:
        admin.init()
    assert (
        f"raftudp init --servers {SERVERS} --marker {admin.path}"
        f" --after-total-loss {marked.cluster.cluster_id.hex()}"
    ) in str(caught.value)
    assert admin.marked() == marked
    assert admin.told == []


def test_init_opens_a_recovered_cluster(tmp_path: Path) -> None:
    """In the current recovery epoch."""
    admin = administrator_of(tmp_path, empty=["ss-1", "ss-2"])
    later = admin.recover().cluster
    assert admin.init().cluster == later
    assert admin.opened == [later, later]


def test_after_a_total_loss_a_new_cluster_is_created(admin: Administrator, lost: Cluster) -> None:
    """The administrator must confirm it. It has another ID. Its epoch lets
    the revisions continue above those of the lost one.
    """
    created = admin.init_after_loss(lost.cluster_id)
    assert created.is_new
    assert created.cluster.cluster_id != lost.cluster_id
    assert created.cluster.epoch == 2
    assert admin.state() is MarkerState.CREATED
    (shown,) = admin.shown
    assert admin.confirmed_id == lost.cluster_id
    assert f"\nraftudp restore --servers {SERVERS} " in created.notices[-1]
    assert "that data is lost too" in shown


@pytest.mark.parametrize("named", [2, 3])
def test_a_silent_member_must_be_declared_gone_before_a_new_cluster_replaces_it(
    admin: Administrator, lost: Cluster, named: int
) -> None:
    """Whether --servers names it or not. The advised command works."""
    admin.stop("ss-2")
    with pytest.raises(FoundingError, match="ss-2 does not answer, and may still have") as caught:
        admin.init_after_loss(lost.cluster_id, NAMES[:named])
    assert str(caught.value).splitlines()[-1] == (
        f"raftudp init --servers {FIRST_TWO} --marker {admin.path}"
        f" --after-total-loss {lost.cluster_id.hex()} --gone ss-2"
    )
    assert admin.shown == []
    assert admin.init_after_loss(lost.cluster_id, NAMES[:2], gone=["ss-2"]).is_new


def test_a_member_that_joined_later_may_have_the_data(admin: Administrator) -> None:
    """It is not among the first members, and --servers does not name it."""
    admin.stop("ss-2")
    lost = admin.init(NAMES[:2]).cluster.cluster_id
    admin.mark(current_members=tuple(admin.servers.items()))
    admin.wipe("ss-0", "ss-1")
    with pytest.raises(FoundingError, match="ss-2 is a member by the marker file"):
        admin.init(NAMES[:2])
    with pytest.raises(FoundingError, match="ss-2 does not answer, and may still have"):
        admin.init_after_loss(lost, NAMES[:2])


def test_a_server_is_not_named_and_declared_gone(admin: Administrator, lost: Cluster) -> None:
    """A server in both --servers and --gone is a mistake."""
    with pytest.raises(FoundingError, match="ss-2 can't be in both --servers and --gone"):
        admin.init_after_loss(lost.cluster_id, gone=["ss-2"])


@pytest.mark.parametrize(
    ("state", "empty", "stopped"),
    [
        ("returning", ["ss-1"], ["ss-0", "ss-2"]),
        ("total-loss", NAMES, []),
        ("quorum-lost", ["ss-1", "ss-2"], []),
    ],
)
def test_no_cluster_is_created_if_an_empty_server_knows_of_one(
    tmp_path: Path, state: str, empty: list[str], stopped: list[str]
) -> None:
    """The command has no marker file or another one than the servers, and a member that has the
    data may be stopped.
    """
    admin = administrator_of(tmp_path, empty=empty, stopped=stopped)
    admin.wait_for_state(state, "ss-1")
    admin.path.unlink()

    with pytest.raises(FoundingError, match="ss-1 knows that a cluster exists already"):
        admin.init(["ss-1"])
    assert admin.state() is None


def test_a_server_that_returns_with_data_during_the_confirmation_is_noticed(
    admin: Administrator,
) -> None:
    """All servers are asked again before the marker file is changed."""
    lost = admin.init().cluster
    with_data = {"ss-1": admin.cluster.nodes["ss-1"]}
    admin.wipe(*NAMES)

    admin.on_confirm = lambda: admin.cluster.nodes.update(with_data)
    with pytest.raises(FoundingError, match="Nothing was changed"):
        admin.init_after_loss(lost.cluster_id)
    assert admin.shown and admin.state() is MarkerState.CREATED


def test_the_wrong_cluster_is_not_given_up(admin: Administrator, lost: Cluster) -> None:
    """The cluster ID shows which cluster the administrator means."""
    with pytest.raises(FoundingError, match="Cluster ID mismatch"):
        admin.init_after_loss(b"o" * 16)
    assert admin.state() is MarkerState.CREATED


def test_an_interrupted_creation_after_a_total_loss_continues(
    admin: Administrator, lost: Cluster
) -> None:
    """The same command continues with the new cluster."""
    interruption = patch.object(AdminSteps, "create_cluster", side_effect=KeyboardInterrupt)
    with interruption, pytest.raises(KeyboardInterrupt):
        admin.init_after_loss(lost.cluster_id)
    begun = admin.marked()
    assert admin.init_after_loss(lost.cluster_id).cluster == begun.cluster


def test_two_runs_after_a_total_loss_create_one_cluster(
    admin: Administrator, lost: Cluster
) -> None:
    """The second run finds the marker file of the first, and continues with its cluster."""
    other = Cluster(b"w" * 16, 1, b"v" * 16)
    nodes = admin.cluster.nodes.values()
    members = Membership(tuple(Member(n.name, n.address, n.identity.instance_id) for n in nodes))
    admin.on_confirm = lambda: admin.mark(
        state=MarkerState.CREATING, cluster=other, membership=members
    )
    assert admin.init_after_loss(lost.cluster_id).cluster == other
    assert "continuing with that cluster" in "\n".join(admin.lines)


def test_a_restore_can_refuse_before_the_cluster_is_created(admin: Administrator) -> None:
    with pytest.raises(BackupError):
        admin.init(before_creation=Mock(side_effect=BackupError("too large")))
    assert not admin.told and not admin.path.exists()
