"""A cluster is created once.

An interrupted creation continues, and never creates a second cluster. More refusals are in
tests/diagnosis/situations.txt.
"""

from collections.abc import Collection, Sequence
from pathlib import Path
from unittest.mock import patch

import pytest

from raftudp.client.results import Administered
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.errors import (
    BackupError,
    ClientError,
    FoundingError,
    NameNotResolved,
    NotDone,
    OutcomeUnknown,
)
from raftudp.formats.wire.client_messages import Follower
from raftudp.operations.administration.cluster_creation import (
    CreatedCluster,
    create_cluster,
    replace_lost_cluster,
)
from raftudp.system.marker.content import MarkerState
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration.fake_servers import FakeServers

EXPECTED = (("ss-0", "a:1"), ("ss-1", "b:2"), ("ss-2", "c:3"))


class Servers(FakeServers):
    """They commit the membership when a majority has joined."""

    def __init__(self, path: Path) -> None:
        super().__init__(path, EXPECTED)
        self.told: list[str] = []
        self.open_errors: list[ClientError] = []
        """Of the first attempts to open the cluster."""
        self.confirmed: list[tuple[bytes, *tuple[str, ...]]] = []

    def create_cluster(
        self, server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        told = self.by_address[server]
        member = membership.member(told.name)
        assert member is not None
        assert member.instance_id == told.instance_id
        self.told.append(told.name)
        told.cluster = cluster
        bound = [s for s in self.by_address.values() if s.cluster == cluster]
        if len(bound) >= 2:
            for one in bound:
                one.commit_index = 2
        return Administered(server)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        if self.open_errors:
            raise self.open_errors.pop(0)
        if not self.can_open:
            raise NotDone("no leader")
        self.opened.append(cluster)
        return Administered("a:1")

    def confirm(self, cluster_id: bytes, lines: Sequence[str]) -> None:
        self.confirmed.append((cluster_id, *lines))
        self.on_confirm()

    def replace_lost_cluster(
        self, lost: bytes, expected: Sequence[tuple[str, str]] = EXPECTED, gone: Sequence[str] = ()
    ) -> CreatedCluster:
        marker = FileMarker(self.path)
        return replace_lost_cluster(
            expected, marker, self, self.settings, lost=lost, gone=gone, confirm=self.confirm
        )

    def run_init(self, expected: Sequence[tuple[str, str]] = EXPECTED) -> CreatedCluster:
        return create_cluster(expected, FileMarker(self.path), self, self.settings)


@pytest.fixture
def servers(tmp_path: Path) -> Servers:
    return Servers(tmp_path / "marker")


@pytest.fixture
def lost(servers: Servers) -> Cluster:
    """A cluster was created, and then all servers lost their data."""
    cluster = servers.run_init().cluster
    servers.wipe(*servers.servers)
    return cluster


def test_the_request_to_join_names_its_member(servers: Servers) -> None:
    """Its address can lead to another replica after the survey."""
    with patch.object(servers, "create_cluster", wraps=servers.create_cluster) as create_cluster:
        servers.run_init()

    assert [call.args[0].name for call in create_cluster.call_args_list] == ["ss-0", "ss-1", "ss-2"]


def test_a_cluster_is_created(servers: Servers) -> None:
    """All servers get the membership, the marker file records the creation, and the cluster is
    opened to clients.
    """
    created = servers.run_init()
    assert created.is_new
    assert created.notices == ()
    assert servers.told == ["ss-0", "ss-1", "ss-2"]
    assert servers.opened == [created.cluster]
    assert servers.state() is MarkerState.CREATED
    assert created.cluster.epoch == 1


@pytest.mark.parametrize(
    ("after_26_s", "timeout_s", "opened_s"),
    [("heard", 60, 26), ("dead", 60, 26), ("empty", 60, 26), ("hidden", 300, 40), ("hidden", 9, 6)],
)
def test_the_opening_waits_for_a_running_member_that_the_leader_has_not_heard(
    servers: Servers, after_26_s: str, timeout_s: float, opened_s: float
) -> None:
    """The leader would not know that member's version, and begin at the lowest level."""
    servers.settings = servers.settings._replace(timeout_s=timeout_s)
    servers["ss-0"].followers = (Follower("ss-1", 2, 0, 1, 0), Follower("ss-2", 0, 1, None, None))
    servers["ss-0"].membership = Membership(tuple(one.member for one in servers.servers.values()))

    def change() -> None:
        match after_26_s if servers.now_s >= 26 else "hidden":
            case "heard":
                servers["ss-0"].followers = (Follower("ss-2", 2, 0, 1, 0),)
            case "dead":
                servers["ss-2"].stop()
            case "empty":
                servers.wipe("ss-2")

    servers.on_pause = change
    created = servers.run_init()
    assert servers.opened == [created.cluster]
    assert servers.now_s == pytest.approx(opened_s, abs=0.3)
    assert "waiting until the leader reaches ss-2" in servers.lines


def test_the_wait_for_an_unheard_member_continues_during_an_election(servers: Servers) -> None:
    servers.settings = servers.settings._replace(timeout_s=60)
    servers["ss-0"].membership = Membership(tuple(one.member for one in servers.servers.values()))

    def change() -> None:
        follower = Follower("ss-2", 0, 1, None, None if servers.now_s < 26 else 0)
        servers["ss-0"].followers = () if 5 < servers.now_s < 7 else (follower,)

    servers.on_pause = change
    servers.run_init()
    assert servers.now_s == pytest.approx(26, abs=0.3)


def test_creating_again_changes_nothing(servers: Servers) -> None:
    """The result has the same cluster ID.

    The servers only get the request to open the cluster again.
    """
    first = servers.run_init()
    servers.told.clear()
    again = servers.run_init()
    assert not again.is_new
    assert again.cluster == first.cluster
    assert servers.told == []


def test_a_cluster_that_is_down_is_still_named(servers: Servers) -> None:
    """Its ID comes from the marker file. A notice says that no server answered."""
    first = servers.run_init()
    servers.can_open = False
    again = servers.run_init()
    assert again.cluster == first.cluster
    assert len(again.notices) == 1


def test_a_silent_server_is_waited_for(servers: Servers) -> None:
    """The cluster is created only when all servers answer."""
    late = servers["ss-1"]
    late.is_up = False

    def appear() -> None:
        if not late.is_up:
            assert servers.state() is None
            late.is_up = servers.now_s > 3

    servers.on_pause = appear
    assert servers.run_init().is_new
    assert servers.lines.count("waiting for ss-1") == 1


def test_a_server_that_never_answers_is_named(servers: Servers) -> None:
    """No marker file is created."""
    servers["ss-2"].is_up = False
    with pytest.raises(FoundingError, match="no answer from ss-2"):
        servers.run_init()
    assert servers.state() is None
    assert servers.told == []


def test_a_name_that_is_not_resolved_is_reported(servers: Servers) -> None:
    """At once, and again in the final error: waiting and starting servers does not help."""
    servers["ss-2"].is_up = False
    servers.silence = NameNotResolved("can't resolve c", "c (DNS did not answer)")
    with pytest.raises(FoundingError, match=r"\(can't resolve c \(DNS did not answer\)\)"):
        servers.run_init()
    assert servers.lines.count("can't resolve c (DNS did not answer)") == 1


def test_another_name_at_an_address_is_an_error(servers: Servers) -> None:
    """The list of servers is wrong, and waiting would not help."""
    servers.by_address["a:1"].name = "ss-7"
    with pytest.raises(FoundingError, match="a:1 is ss-7, not ss-0"):
        servers.run_init()


def test_a_server_of_another_cluster_is_refused(servers: Servers) -> None:
    """Its cluster may have data, and the marker file of that cluster is missing."""
    servers["ss-1"].cluster = Cluster(b"o" * 16, 1, b"p" * 16)
    with pytest.raises(FoundingError, match="Its marker file") as refused:
        servers.run_init()
    *_, last = str(refused.value).splitlines()
    assert last == "raftudp backup --servers a:1,b:2,c:3 backup"
    assert servers.state() is None


def running_cluster(servers: Servers, epoch: int = 1) -> Cluster:
    """All servers are members of a cluster."""
    cluster = Cluster(b"o" * 16, epoch, b"p" * 16)
    members = tuple(Member(n, a, servers[n].instance_id, b"v" * 16) for n, a in EXPECTED)
    for server in servers.servers.values():
        server.cluster = cluster
        server.membership = Membership(members)
    return cluster


@pytest.mark.parametrize(("epoch", "state"), [(1, MarkerState.CREATED), (3, MarkerState.RECOVERED)])
def test_a_lost_marker_file_is_written_again(
    servers: Servers, epoch: int, state: MarkerState
) -> None:
    """When all members answer and agree. Nothing else is changed."""
    cluster = running_cluster(servers, epoch)
    late = servers["ss-1"]
    late.is_up = False

    def appear() -> None:
        assert servers.state() is None
        late.is_up = servers.now_s > 3

    servers.on_pause = appear
    created = servers.run_init(EXPECTED[:1])
    assert (created.cluster, created.is_new) == (cluster, False)
    assert servers.told == []
    content = servers.marked()
    assert (content.state, content.servers) == (state, list(EXPECTED))


@pytest.mark.parametrize("change", ["silent", "restarted", "other epoch", "not open"])
def test_a_lost_marker_file_is_not_guessed(servers: Servers, change: str) -> None:
    """A member may belong to a later recovery epoch, or the cluster may not be complete."""
    cluster = running_cluster(servers)
    third = servers["ss-2"]
    third.is_up = change != "silent"
    if change == "restarted":
        third.lose_memory()
    elif change == "other epoch":
        third.cluster = cluster._replace(epoch=2)
    for server in servers.servers.values():
        server.is_open = change != "not open"
    with pytest.raises(FoundingError, match="To write the marker file again, start all members"):
        servers.run_init()
    assert servers.state() is None


def interrupted(servers: Servers, *, tell: int) -> None:
    """Interrupt the creation after so many servers got the membership."""
    original = servers.create_cluster

    def dying(
        server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        if len(servers.told) == tell:
            raise KeyboardInterrupt
        return original(server, cluster, membership, timeout=timeout)

    with patch.object(servers, "create_cluster", dying), pytest.raises(KeyboardInterrupt):
        servers.run_init()
    assert servers.state() is MarkerState.CREATING


@pytest.mark.parametrize("told", [0, 1, 2])
def test_an_interrupted_creation_continues(servers: Servers, told: int) -> None:
    """The next run finishes the same cluster, wherever the first run was interrupted."""
    interrupted(servers, tell=told)
    content = servers.marked()
    created = servers.run_init()
    assert created.cluster == content.cluster
    assert servers.state() is MarkerState.CREATED


def test_a_creation_that_reached_no_server_can_not_continue_after_a_restart(
    servers: Servers,
) -> None:
    """No other cluster is created silently. The error says what to do."""
    interrupted(servers, tell=0)
    servers["ss-1"].lose_memory()
    with pytest.raises(
        FoundingError, match=r"another cluster instead:\nraftudp init .* --after-total-loss"
    ):
        servers.run_init()
    assert servers.state() is MarkerState.CREATING
    assert servers.told == []


def test_a_creation_continues_without_a_member_that_restarted(servers: Servers) -> None:
    """While any replica has joined, a majority of the original instances is enough."""
    interrupted(servers, tell=1)
    servers["ss-2"].lose_memory()
    assert servers.run_init().is_new
    assert servers.told == ["ss-0", "ss-1"]


def test_no_server_gets_the_membership_while_a_silent_one_may_be_empty(servers: Servers) -> None:
    """If no server has joined yet, all instances in the membership must answer first."""
    interrupted(servers, tell=0)
    servers["ss-1"].is_up = False
    with pytest.raises(FoundingError, match="Run the same command again"):
        servers.run_init()
    assert servers.told == []


def test_a_creation_continues_only_with_its_own_servers(servers: Servers) -> None:
    """Another list of servers would be another cluster."""
    interrupted(servers, tell=0)
    with pytest.raises(
        FoundingError, match="To finish it:\nraftudp init --servers ss-0=a:1,ss-1=b:2,ss-2=c:3 "
    ):
        servers.run_init(EXPECTED[:2])


def test_a_creation_ends_at_a_member_of_another_cluster(servers: Servers) -> None:
    """It joined that cluster after the first run."""
    interrupted(servers, tell=0)
    servers["ss-1"].cluster = Cluster(b"o" * 16, 1, b"p" * 16)
    with pytest.raises(FoundingError, match=r"ss-1 belongs to another cluster, 6f.* address b:2"):
        servers.run_init()


def test_a_creation_ends_if_its_marker_file_changes(servers: Servers) -> None:
    """The cluster is not opened."""
    servers.on_pause = servers.path.unlink
    with pytest.raises(FoundingError, match="marker was changed by somebody else while"):
        servers.run_init()
    assert not servers.opened


def test_a_cluster_that_may_be_open_is_not_called_closed(servers: Servers) -> None:
    """The outcome of one attempt was unknown, and later ones found no leader."""
    servers.can_open = False
    servers.open_errors = [OutcomeUnknown("sent", "7")]
    with pytest.raises(FoundingError, match="may or may not be open to clients yet"):
        servers.run_init()


def test_the_attempts_to_open_a_cluster_end_with_the_timeout(servers: Servers) -> None:
    """Without a leader, an attempt takes all the time that it gets."""
    servers.now_s = 1_000  # a real clock does not begin with the command
    latest_end_s = servers.now_s + 2 * servers.settings.timeout_s

    def wait_for_leader(_cluster: Cluster, *, timeout: float) -> Administered:
        servers.sleep(timeout)
        assert servers.now_s < latest_end_s
        raise NotDone("no leader")

    with patch.object(servers, "open_cluster", wait_for_leader), pytest.raises(FoundingError):
        servers.run_init()
    assert servers.state() is MarkerState.CREATED


def test_a_cluster_that_can_not_be_opened_yet_is_created(servers: Servers) -> None:
    """The error says to run `init` again, which then opens it."""
    servers.can_open = False
    with pytest.raises(FoundingError, match="Run the same command again"):
        servers.run_init()
    servers.can_open = True
    assert not servers.run_init().is_new
    assert len(servers.opened) == 1


@pytest.mark.parametrize(
    ("count", "durability", "warns"),
    [(1, "memory", True), (2, "memory", True), (2, "disk", False), (3, "memory", False)],
)
def test_few_servers_without_disks_are_warned_of(
    servers: Servers, count: int, durability: str, warns: bool
) -> None:
    """Fewer than three servers without disks tolerate no restart."""
    for server in servers.servers.values():
        server.durability = durability
        server.commit_index = 2
    created = servers.run_init(EXPECTED[:count])
    assert bool(created.notices) is warns
    result = "all data is lost" if count == 1 else "the cluster stops"
    assert all(f"no disk, {result}" in notice for notice in created.notices)


def test_two_runs_at_once_create_one_cluster(servers: Servers) -> None:
    """The run that finds another marker file continues with that cluster."""
    interrupted(servers, tell=0)
    content = servers.marked()
    marker = FileMarker(servers.path)
    reads = iter([None])
    with patch.object(marker, "read", lambda: next(reads, servers.marked())):
        created = create_cluster(EXPECTED, marker, servers, servers.settings)
    assert created.cluster == content.cluster


@pytest.mark.parametrize("is_lost", [False, True], ids=["new cluster", "lost marker file"])
def test_a_marker_file_that_comes_and_goes_is_an_error(servers: Servers, is_lost: bool) -> None:
    """Another run was faster, and somebody removed its file. No server is told anything."""
    if is_lost:
        running_cluster(servers)
    with (
        patch.object(FileMarker, "create", return_value=False),
        pytest.raises(FoundingError, match="was removed while the cluster was created"),
    ):
        servers.run_init()
    assert not servers.told and not servers.opened


def test_deleted_pods_are_named(servers: Servers) -> None:
    """Only pods of servers that do not answer may be deleted."""
    servers["ss-1"].is_up = False

    def replace_stuck(names: Collection[str]) -> Sequence[str]:
        for name in names:
            servers[name].is_up = True
        return list(names)

    settings = servers.settings._replace(replace_stuck=replace_stuck)
    assert create_cluster(EXPECTED, FileMarker(servers.path), servers, settings).is_new
    told = [line for line in servers.lines if line.startswith("deleted")]
    assert told == ["deleted pods of an older revision that do not run: ss-1"]


def test_a_creation_continues_with_members_that_were_replaced(servers: Servers) -> None:
    """The first run ended before the cluster was complete, and two members have restarted since.

    A server that joined the cluster counts as a member.
    """
    interrupted(servers, tell=2)
    content = servers.marked()
    for name in ("ss-1", "ss-2"):
        returned = servers[name]
        returned.lose_memory()
        returned.cluster = content.cluster
        returned.commit_index = 7
    created = servers.run_init()
    assert created.cluster == content.cluster
    assert servers.state() is MarkerState.CREATED


def test_a_creation_can_not_finish_if_too_many_restarted(servers: Servers) -> None:
    """One server joined, and two restarted empty.

    The error comes at once, and says how to create another cluster.
    """
    interrupted(servers, tell=1)
    servers.wipe("ss-1", "ss-2")
    with pytest.raises(FoundingError, match="First stop ss-0 and start them empty") as caught:
        servers.run_init()
    assert "--after-total-loss" in str(caught.value)
    assert servers.now_s == 0


@pytest.mark.parametrize(
    "state", [MarkerState.CREATED, MarkerState.RECOVERING, MarkerState.RECOVERED]
)
def test_init_reports_a_total_loss_and_creates_nothing(
    servers: Servers, state: MarkerState
) -> None:
    """The marker file is unchanged, and the text has the exact command."""
    servers.run_init()
    marked = servers.mark(state=state)
    servers.wipe(*servers.servers)
    servers.told.clear()
    with pytest.raises(FoundingError, match="Total loss") as caught:
        servers.run_init()
    assert (
        f"raftudp init --servers ss-0=a:1,ss-1=b:2,ss-2=c:3 --marker {servers.path}"
        f" --after-total-loss {marked.cluster.cluster_id.hex()}"
    ) in str(caught.value)
    assert servers.marked() == marked
    assert servers.told == []


def test_init_opens_a_recovered_cluster(servers: Servers) -> None:
    """In the current recovery epoch."""
    later = servers.run_init().cluster._replace(epoch=3, epoch_id=b"l" * 16)
    servers.mark(state=MarkerState.RECOVERED, cluster=later)
    assert servers.run_init().cluster == later
    assert servers.opened[-1] == later


def test_a_new_cluster_of_old_servers_is_refused(servers: Servers, lost: Cluster) -> None:
    """Its revisions would repeat those of the lost one."""
    servers["ss-1"].is_outdated = True
    with pytest.raises(FoundingError, match="Nothing was changed: ss-1 runs a version before"):
        servers.replace_lost_cluster(lost.cluster_id)


def test_after_a_total_loss_a_new_cluster_is_created(servers: Servers, lost: Cluster) -> None:
    """The administrator must confirm it. It has another ID. Its epoch lets
    the revisions continue above those of the lost one.
    """
    created = servers.replace_lost_cluster(lost.cluster_id)
    assert created.is_new
    assert created.cluster.cluster_id != lost.cluster_id
    assert created.cluster.epoch == 2
    assert servers.state() is MarkerState.CREATED
    ((asked, *lines),) = servers.confirmed
    assert asked == lost.cluster_id
    assert "\nraftudp restore --servers ss-0=a:1,ss-1=b:2,ss-2=c:3 " in created.notices[-1]
    assert "that data is lost too" in "\n".join(lines)


@pytest.mark.parametrize("named", [2, 3])
def test_a_silent_member_must_be_declared_gone_before_a_new_cluster_replaces_it(
    servers: Servers, lost: Cluster, named: int
) -> None:
    """Whether --servers names it or not. The advised command works."""
    servers["ss-2"].is_up = False
    with pytest.raises(FoundingError, match="ss-2 does not answer, and may still have") as caught:
        servers.replace_lost_cluster(lost.cluster_id, EXPECTED[:named])
    assert str(caught.value).splitlines()[-1] == (
        f"raftudp init --servers ss-0=a:1,ss-1=b:2 --marker {servers.path}"
        f" --after-total-loss {lost.cluster_id.hex()} --gone ss-2"
    )
    assert servers.confirmed == []
    assert servers.replace_lost_cluster(lost.cluster_id, EXPECTED[:2], gone=["ss-2"]).is_new


def test_a_member_that_joined_later_may_have_the_data(servers: Servers) -> None:
    """It is not among the first members, and --servers does not name it."""
    lost = servers.run_init(EXPECTED[:2]).cluster.cluster_id
    servers.mark(current_members=EXPECTED)
    servers.wipe(*servers.servers)
    servers["ss-2"].is_up = False
    with pytest.raises(FoundingError, match="ss-2 is a member by the marker file"):
        servers.run_init(EXPECTED[:2])
    with pytest.raises(FoundingError, match="ss-2 does not answer, and may still have"):
        servers.replace_lost_cluster(lost, EXPECTED[:2])


def test_a_server_is_not_named_and_declared_gone(servers: Servers, lost: Cluster) -> None:
    """A server in both --servers and --gone is a mistake."""
    with pytest.raises(FoundingError, match="ss-2 can't be in both --servers and --gone"):
        servers.replace_lost_cluster(lost.cluster_id, gone=["ss-2"])


@pytest.mark.parametrize("state", ["returning", "total-loss", "quorum-lost"])
def test_no_cluster_is_created_if_an_empty_server_knows_of_one(
    servers: Servers, state: str
) -> None:
    """The command has no marker file or another one than the servers, and a member that has the
    data may be stopped.
    """
    servers["ss-1"].state = state
    with pytest.raises(FoundingError, match="ss-1 knows that a cluster exists already"):
        servers.run_init()
    assert servers.state() is None


def test_a_server_that_returns_with_data_during_the_confirmation_is_noticed(
    servers: Servers, lost: Cluster
) -> None:
    """All servers are asked again before the marker file is changed."""

    def come_back() -> None:
        servers["ss-1"].cluster = lost

    servers.on_confirm = come_back
    with pytest.raises(FoundingError, match="Nothing was changed"):
        servers.replace_lost_cluster(lost.cluster_id)
    assert servers.state() is MarkerState.CREATED


def test_the_wrong_cluster_is_not_given_up(servers: Servers, lost: Cluster) -> None:
    """The cluster ID shows which cluster the administrator means."""
    with pytest.raises(FoundingError, match="Cluster ID mismatch"):
        servers.replace_lost_cluster(b"o" * 16)
    assert servers.state() is MarkerState.CREATED


def test_an_interrupted_creation_after_a_total_loss_continues(
    servers: Servers, lost: Cluster
) -> None:
    """The same command continues with the new cluster."""
    interruption = patch.object(servers, "create_cluster", side_effect=KeyboardInterrupt)
    with interruption, pytest.raises(KeyboardInterrupt):
        servers.replace_lost_cluster(lost.cluster_id)
    begun = servers.marked()
    assert servers.replace_lost_cluster(lost.cluster_id).cluster == begun.cluster


def test_two_runs_after_a_total_loss_create_one_cluster(servers: Servers, lost: Cluster) -> None:
    """The second run finds the marker file of the first, and continues with its cluster."""
    other = Cluster(b"w" * 16, 1, b"v" * 16)
    members = Membership(tuple(server.member for server in servers.servers.values()))
    servers.on_confirm = lambda: servers.mark(
        state=MarkerState.CREATING, cluster=other, membership=members
    )
    assert servers.replace_lost_cluster(lost.cluster_id).cluster == other
    assert "continuing with that cluster" in "\n".join(servers.lines)


def test_a_restore_can_refuse_before_the_cluster_is_created(tmp_path: Path) -> None:
    def refuse() -> None:
        raise BackupError("too large")

    servers = Servers(tmp_path / "marker")
    with pytest.raises(BackupError):
        create_cluster(
            EXPECTED, FileMarker(servers.path), servers, servers.settings, before_creation=refuse
        )
    assert not servers.told and not servers.path.exists()
