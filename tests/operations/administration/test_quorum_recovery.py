"""Recovery is possible only after a lost quorum, and only from the most recent data.

Of two recoveries at the same time, one succeeds. More refusals are in
tests/diagnosis/situations.txt.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from raftudp.client.session.refusals import UnsafeRecovery
from raftudp.client.steps import AdminSteps
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.core.consensus.replication_messages import AppendEntries
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Put
from raftudp.errors import RecoveryError
from raftudp.formats.wire.admin_messages import RecoverEpoch
from raftudp.server.replica.storage import MemoryStorage
from raftudp.system.marker.content import MarkerState
from tests.in_memory_cluster import CLUSTER, InMemoryClient
from tests.operations.administration.administrator import Administrator, Killed, administrator_of

NAMES = ["ss-0", "ss-1", "ss-2"]
STEPS = 16
"""The number of points at which a recovery can be killed."""


@pytest.fixture
def lost(tmp_path: Path) -> Administrator:
    """Three servers, two of which restarted without their data."""
    return administrator_of(tmp_path, empty=["ss-1", "ss-2"])


@pytest.fixture
def silent(tmp_path: Path) -> Administrator:
    """Three servers: ss-1 restarted without its data, and ss-2 is stopped with its data."""
    return administrator_of(tmp_path, empty=["ss-1"], stopped=["ss-2"])


def log_end(admin: Administrator, name: str) -> str:
    status = admin.status(name)
    return f"up to term {status.last_log_term}, index {status.last_log_index}"


def start_epoch_alone(admin: Administrator, name: str, epoch: Cluster) -> None:
    """This replica starts a recovery epoch, and reaches no other one."""
    admin.cluster.cut_off.add(name)
    InMemoryClient(admin.cluster).command(admin.cluster.nodes[name], RecoverEpoch(epoch))


def vacate(admin: Administrator, name: str) -> None:
    """This replica restarts empty. It is cut off when its former instance has lost its place."""
    admin.wipe(name)
    admin.wait_until(lambda: admin.status("ss-0").membership.member(name).instance_id is None)
    admin.cluster.cut_off.add(name)
    admin.wipe(name)


def test_the_surviving_server_continues_in_a_new_epoch(lost: Administrator) -> None:
    """The marker file says *recovering*, the server gets the new epoch, the marker file says
    *recovered*, and the cluster is opened.
    """
    lost.steps_left = STEPS
    recovered = lost.recover()
    assert lost.steps_left == 0
    assert recovered.is_new
    assert recovered.cluster[:2] == (CLUSTER.cluster_id, 2)
    assert recovered.cluster.epoch_id != CLUSTER.epoch_id
    assert recovered.survivor == "ss-0"
    assert lost.told == ["ss-0"]
    assert lost.opened == [recovered.cluster]
    content = lost.marked()
    assert content.state is MarkerState.RECOVERED
    assert content.cluster == recovered.cluster
    assert content.membership.members == lost.cluster.membership.members[:1]
    assert lost.status("ss-0").is_open


def test_a_survivor_that_refuses_gives_way_to_another(tmp_path: Path) -> None:
    """The command ends at once, and its advice works."""
    lost = administrator_of(tmp_path, size=5, empty=["ss-2", "ss-3", "ss-4"])
    with (
        patch.object(AdminSteps, "recover_epoch", side_effect=UnsafeRecovery.of("ss-0")) as asked,
        pytest.raises(RecoveryError, match="another replica with --gone ss-0"),
    ):
        lost.recover()
    assert asked.call_count == 1

    lost.stop("ss-0")
    assert lost.recover("ss-1", gone=["ss-0"]).survivor == "ss-1"


def test_what_will_be_done_is_shown_before(lost: Administrator) -> None:
    """Whose data is kept, which servers are empty, and what may be lost."""
    before = lost.marked()
    lost.on_confirm = lambda: check(lost.marked() == before and not lost.told)
    end = log_end(lost, "ss-0")
    lost.recover()
    (text,) = lost.shown
    assert lost.confirmed_id == CLUSTER.cluster_id
    assert CLUSTER.cluster_id.hex() in text
    assert "recovery epoch 2" in text
    assert f"continue with the data of ss-0, {end}" in text
    assert "ss-1 is empty" in text
    assert "Writes that ss-0 does not have are lost" in text


def check(is_so: bool) -> None:
    assert is_so


def test_nothing_is_changed_if_the_id_is_not_typed(lost: Administrator) -> None:
    """The marker file is unchanged, and no server got a request."""
    lost.on_confirm = Mock(side_effect=Killed)
    with pytest.raises(Killed):
        lost.recover()
    assert lost.state() is MarkerState.CREATED
    assert not lost.told


@pytest.mark.parametrize("steps", range(STEPS))
def test_a_recovery_that_is_killed_anywhere_is_finished_by_the_next_run(
    lost: Administrator, steps: int
) -> None:
    """There is only one new epoch."""
    lost.steps_left = steps
    with pytest.raises(Killed):
        lost.recover()

    recovered = lost.recover()
    assert recovered.cluster.epoch == 2
    assert lost.state() is MarkerState.RECOVERED
    assert set(lost.opened) == {recovered.cluster}
    assert lost.told == ["ss-0"]
    assert not lost.recover().is_new


def test_of_two_recoveries_at_once_one_succeeds(lost: Administrator) -> None:
    """The other one fails with an error, and changes nothing."""
    other = Administrator(lost.cluster, lost.path)
    lost.before_marking[MarkerState.RECOVERING] = lambda: check(other.recover().is_new)
    with pytest.raises(
        RecoveryError, match="Another recovery was faster: from ss-0, in recovery epoch 2"
    ):
        lost.recover()
    assert not lost.told
    assert not lost.opened
    assert lost.state() is MarkerState.RECOVERED


@pytest.mark.parametrize(
    ("change", "text"),
    [
        (lambda it: it.path.unlink(), "marker was removed. Put a copy of it back"),
        (lambda it: it.mark(state=MarkerState.CREATING), "cluster 74.*, in the state founding"),
    ],
)
def test_a_change_while_the_id_is_typed(
    lost: Administrator, change: Callable[[Administrator], None], text: str
) -> None:
    """No server starts a new epoch."""
    lost.on_confirm = lambda: change(lost)
    with pytest.raises(RecoveryError, match=f"Nothing was changed.*{text}"):
        lost.recover()
    assert not lost.told


def test_a_server_that_restarts_while_the_id_is_typed_is_not_recovered(tmp_path: Path) -> None:
    """The others came back for a while, and gave its new instance the data."""
    admin = administrator_of(tmp_path, stopped=["ss-1", "ss-2"])

    def restart() -> None:
        admin.resume("ss-1", "ss-2")
        admin.wipe("ss-0")
        admin.wait_for_members("ss-0")
        admin.stop("ss-1", "ss-2")

    admin.on_confirm = restart
    with pytest.raises(RecoveryError, match=r"Nothing was changed.*ss-0 restarted in the meantime"):
        admin.recover("ss-0", gone=["ss-1", "ss-2"])
    assert not admin.told


def two_administrators(tmp_path: Path) -> tuple[Administrator, Administrator]:
    """Two administrators of the same cluster. Three of its five servers lost their data."""
    admin = administrator_of(tmp_path, 5, empty=["ss-2", "ss-3", "ss-4"])
    return admin, Administrator(admin.cluster, admin.path)


def test_a_recovery_that_was_superseded_while_it_stalled_is_never_opened(tmp_path: Path) -> None:
    """It wrote ss-0 into the marker file and stalled.

    Another recovery used ss-1. Then the first one continued.
    """
    admin, other = two_administrators(tmp_path)

    def die_and_be_superseded() -> None:
        admin.stop("ss-0")
        assert other.recover("ss-1", gone=["ss-0"]).cluster.epoch == 3
        admin.resume("ss-0")

    admin.cluster.cut_off.add("ss-0")
    admin.before_marking[MarkerState.RECOVERED] = die_and_be_superseded
    with pytest.raises(
        RecoveryError, match="Another recovery was faster: from ss-1, in recovery epoch 3"
    ):
        admin.recover("ss-0")
    assert admin.opened == []
    assert [cluster.epoch for cluster in other.opened] == [3]


def test_a_server_is_not_recovered_after_another_one_was_chosen(tmp_path: Path) -> None:
    """It did not answer during the first recovery, and the second one used ss-1."""
    admin, other = two_administrators(tmp_path)

    def be_superseded_and_wake() -> None:
        assert other.recover("ss-1", gone=["ss-0"]).cluster.epoch == 3
        admin.resume("ss-0")

    admin.before_marking[MarkerState.RECOVERING] = lambda: admin.stop("ss-0")
    admin.on_pause = be_superseded_and_wake
    with pytest.raises(
        RecoveryError, match="Another recovery was faster: from ss-1, in recovery epoch 3"
    ):
        admin.recover("ss-0")
    assert admin.told == []


def test_a_recovery_ends_if_its_server_loses_its_data(tmp_path: Path) -> None:
    """The text says what to do: recover from another server, in the next epoch."""
    admin = administrator_of(tmp_path, 5, empty=["ss-2", "ss-3", "ss-4"])
    admin.before_marking[MarkerState.RECOVERING] = lambda: admin.wipe("ss-0")
    with pytest.raises(RecoveryError, match="lost its data before it started recovery epoch 2"):
        admin.recover("ss-0")
    assert admin.state() is MarkerState.RECOVERING
    recovered = admin.recover("ss-1")
    assert recovered.cluster.epoch == 3
    assert admin.opened == [recovered.cluster]


def test_a_recovery_whose_epoch_has_lost_its_quorum_can_be_replaced(tmp_path: Path) -> None:
    """Its server lost its data before the cluster was opened. Only ss-1 has got a copy."""
    admin = administrator_of(tmp_path, 3, empty=["ss-1", "ss-2"])

    def lose_the_survivor() -> None:
        admin.wait_for_members("ss-1")
        admin.lose_quorum("ss-0")

    admin.cluster.cut_off.add("ss-2")
    admin.before_marking[MarkerState.RECOVERED] = lose_the_survivor
    with pytest.raises(RecoveryError, match="is not open to clients yet"):
        admin.recover("ss-0")
    assert admin.recover("ss-1").cluster.epoch == 3


def test_an_interrupted_recovery_from_a_silent_server_can_be_replaced(tmp_path: Path) -> None:
    """Its epoch was never open to clients."""
    admin = administrator_of(tmp_path, 4, empty=["ss-2", "ss-3"])
    interrupted(admin, "ss-0")
    admin.stop("ss-0")
    assert admin.recover("ss-1", gone=["ss-0"]).cluster.epoch == 3


def test_a_recovery_that_never_began_is_not_finished_beside_a_silent_server(tmp_path: Path) -> None:
    admin = administrator_of(tmp_path, 5, empty=["ss-2", "ss-3", "ss-4"])
    interrupted(admin, "ss-0")
    admin.stop("ss-1")

    with pytest.raises(RecoveryError, match="ss-1 does not answer"):
        admin.recover("ss-0")


def interrupted(admin: Administrator, survivor: str, gone: Sequence[str] = ()) -> None:
    """Kill the recovery when the marker file says *recovering*."""
    with patch.object(AdminSteps, "recover_epoch", side_effect=Killed), pytest.raises(Killed):
        admin.recover(survivor, gone)
    assert admin.state() is MarkerState.RECOVERING


def test_an_interrupted_recovery_from_a_running_server_is_not_replaced(tmp_path: Path) -> None:
    """It can be finished, and the text says from which server."""
    admin = administrator_of(tmp_path, 4, empty=["ss-2", "ss-3"])
    interrupted(admin, "ss-0")
    with pytest.raises(RecoveryError, match=r"To finish it:\nraftudp recover .* --from ss-0 "):
        admin.recover("ss-1")
    assert admin.recover("ss-0").cluster.epoch == 2


def came_back(tmp_path: Path, *, is_behind: bool = True) -> Administrator:
    """A recovery from ss-0 was killed before ss-0 was told. Then the others came back with their
    data, although they had been declared gone, and went on with new writes. ss-0 can miss those.
    """
    admin = administrator_of(tmp_path, 4, stopped=["ss-2", "ss-3"])
    interrupted(admin, "ss-0", ["ss-2", "ss-3"])
    admin.resume("ss-2", "ss-3")
    if is_behind:
        admin.cluster.cut_off.add("ss-0")
    admin.wait_for_members("ss-1", "ss-2", "ss-3")
    admin.cluster.write(Put(b"new", b"1"))
    return admin


@pytest.mark.parametrize("is_behind", [True, False])
def test_a_quorum_that_came_back_ends_an_interrupted_recovery(
    tmp_path: Path, is_behind: bool
) -> None:
    """To finish it would discard what was written since."""
    admin = came_back(tmp_path, is_behind=is_behind)
    shown = len(admin.shown)
    for survivor in ("ss-0", "ss-1"):
        with pytest.raises(RecoveryError, match="does not need a recovery"):
            admin.recover(survivor)
    assert admin.told == [] and len(admin.shown) == shown


def test_an_interrupted_recovery_is_not_finished_with_older_data(tmp_path: Path) -> None:
    """When the quorum is lost later, another server has the latest writes."""
    admin = came_back(tmp_path)
    admin.lose_quorum("ss-2", "ss-3")
    with pytest.raises(RecoveryError, match="ss-1 has more recent data"):
        admin.recover("ss-0")
    assert admin.recover("ss-1").cluster.epoch == 3
    assert admin.told == ["ss-1"]


def test_servers_may_come_back_before_a_recovery_is_finished(tmp_path: Path) -> None:
    """All are asked again after the administrator has typed the ID."""
    admin = came_back(tmp_path, is_behind=False)
    admin.stop("ss-2", "ss-3")

    admin.on_confirm = lambda: admin.resume("ss-2", "ss-3")
    with pytest.raises(RecoveryError, match="other servers came back"):
        admin.recover("ss-0", gone=["ss-2", "ss-3"])
    assert admin.told == []


def test_a_quorum_that_came_back_is_not_discarded(tmp_path: Path) -> None:
    """The surviving server has already started the new epoch, which is not open. The others serve
    clients in the epoch before.
    """
    admin = came_back(tmp_path)
    start_epoch_alone(admin, "ss-0", admin.marked().cluster)
    with pytest.raises(RecoveryError, match="ss-1, ss-2 and ss-3 came back with a majority"):
        admin.recover("ss-0")
    assert admin.state() is MarkerState.RECOVERING
    assert admin.told == [] and admin.opened == []
    admin.stop("ss-1", "ss-2", "ss-3")
    with pytest.raises(RecoveryError, match="ss-1, ss-2 and ss-3 do not answer"):
        admin.recover("ss-0")
    assert admin.recover("ss-0", gone=["ss-1", "ss-2", "ss-3"]).cluster.epoch == 2


def test_what_is_discarded_is_shown_before_a_recovery_is_finished(tmp_path: Path) -> None:
    """Servers that were declared gone may have come back with new writes."""
    admin = came_back(tmp_path)
    admin.lose_quorum("ss-2", "ss-3")
    start_epoch_alone(admin, "ss-0", admin.marked().cluster)
    end = log_end(admin, "ss-1")

    admin.recover("ss-0")
    assert f"- ss-1 discards its data, {end}, and gets the data from ss-0." in admin.shown[-1]


def test_a_server_that_is_silent_for_a_while_is_waited_for(lost: Administrator) -> None:
    """It gets the request again."""
    lost.before_marking[MarkerState.RECOVERING] = lambda: lost.stop("ss-0")
    lost.on_pause = lambda: lost.resume("ss-0")
    assert lost.recover().cluster.epoch == 2


def test_a_server_that_stays_silent_is_named(lost: Administrator) -> None:
    """The next run continues, or uses another server."""

    lost.before_marking[MarkerState.RECOVERING] = lambda: lost.stop("ss-0")
    with pytest.raises(RecoveryError, match="did not start recovery epoch 2 within 2 s"):
        lost.recover()
    lost.resume("ss-0")
    assert lost.recover().cluster.epoch == 2


def test_unreachable_is_not_gone(silent: Administrator) -> None:
    """The network may separate this client from a majority.

    Only the administrator can declare servers gone.
    """
    with pytest.raises(RecoveryError, match=r"--from ss-0 --accept-data-loss --gone ss-2$"):
        silent.recover()
    assert silent.state() is MarkerState.CREATED
    assert silent.recover(gone=["ss-2"]).is_new
    told = "ss-2 does not answer. When it reaches ss-0, it gives up its old data."
    assert told in silent.shown[-1]


@pytest.mark.parametrize("gone", [(), ("ss-1",)])
def test_a_second_recovery_does_not_report_success_while_the_majority_is_silent(
    lost: Administrator, gone: Sequence[str]
) -> None:
    """It fails, and its advice contains a command that works."""
    lost.recover()
    lost.wait_for_members(*NAMES)
    lost.stop("ss-1", "ss-2")
    lost.isolate_all()
    with pytest.raises(RecoveryError, match="No majority answers with its data") as error:
        lost.recover(gone=gone)
    assert "do not answer, and may still have data. Start them in" in str(error.value) or gone
    command = str(error.value).splitlines()[-1]
    assert command.endswith("--from ss-0 --accept-data-loss --gone ss-1 --gone ss-2")
    assert lost.recover(gone=["ss-1", "ss-2"]).cluster.epoch == 3


def test_a_recovered_cluster_that_waits_for_a_leader_is_no_success(lost: Administrator) -> None:
    """A majority answers, so `status` is advised."""
    lost.recover()
    lost.wait_for_members(*NAMES)
    lost.isolate_all()
    with pytest.raises(RecoveryError, match=r"does not need a recovery(.|\n)* -c status$"):
        lost.recover()


def test_a_quorum_that_comes_back_while_the_id_is_typed_is_not_recovered(
    silent: Administrator,
) -> None:
    """All servers are asked again before anything is changed."""
    silent.on_confirm = lambda: silent.resume("ss-2")
    with pytest.raises(
        RecoveryError, match=r"ss-2 answers and still has its data. Leave out --gone "
    ):
        silent.recover(gone=["ss-2"])
    assert silent.state() is MarkerState.CREATED


def test_members_without_an_instance_count(tmp_path: Path) -> None:
    """Two of four members are left. That is no majority, no matter which other servers exist."""
    admin = administrator_of(tmp_path, 4)
    vacate(admin, "ss-2")
    admin.lose_quorum("ss-3")
    assert admin.recover("ss-0").is_new


@pytest.mark.parametrize("behind", ["ss-0", "ss-3"], ids=["lower index", "longer log, lower term"])
def test_only_the_most_recent_data_is_used(tmp_path: Path, behind: str) -> None:
    """The last term counts first, then the index. The text has the command for that server."""
    admin = administrator_of(tmp_path, 4)
    admin.settings = admin.settings._replace(key_file="key file")
    leader = admin.cluster.nodes["ss-3"]
    writer = admin.cluster.connect()
    admin.cluster.cut_off.add(behind)
    writer.send(leader, writer.write(leader, dict.fromkeys(range(1, 9), Put(b"a", b"1"))))
    admin.wait(2)
    admin.lose_quorum(*admin.servers.keys() - {behind, "ss-1"})

    with pytest.raises(RecoveryError, match="--from ss-1") as caught:
        admin.recover(behind)
    assert f"{admin.path} --key-file '{Path('key file').absolute()}'" in str(caught.value)
    assert f"{behind} has data {log_end(admin, behind)}" in str(caught.value)
    assert admin.state() is MarkerState.CREATED
    assert admin.recover("ss-1").is_new


def test_the_highest_epoch_goes_before_the_longest_log(tmp_path: Path) -> None:
    """A server in an older epoch has outdated data."""
    admin = administrator_of(tmp_path, stopped=["ss-0"])
    with admin.connect(["ss-1", "ss-2"]) as client:
        for name in ("ss-1", "ss-2", "ss-1"):
            client.transfer(name)
    admin.stop("ss-1")
    admin.wipe("ss-2")
    admin.resume("ss-0")
    admin.recover(gone=["ss-1"])
    admin.wait_for_members("ss-2")
    admin.lose_quorum("ss-2")
    admin.resume("ss-1")
    admin.isolate_all()
    assert admin.status("ss-1").last_log_term > admin.status("ss-0").last_log_term

    with pytest.raises(RecoveryError, match="--from ss-0"):
        admin.recover("ss-1")
    assert admin.recover("ss-0").cluster.epoch == 3


@pytest.mark.parametrize("name", ["ss-1", "ss-2"])
def test_an_empty_or_silent_server_can_not_be_recovered_from(
    lost: Administrator, name: str
) -> None:
    """The error names a server that has data."""
    lost.stop("ss-2")
    what = "is empty" if name == "ss-1" else "does not answer"
    with pytest.raises(RecoveryError, match=f"{name} {what}, and ss-0 has more recent data"):
        lost.recover(name, gone=["ss-2"])


def test_an_unknown_server_is_an_error(lost: Administrator) -> None:
    """For --from and for --gone."""
    with pytest.raises(RecoveryError, match="ss-9 is not in the list of servers"):
        lost.recover("ss-9")
    with pytest.raises(RecoveryError, match="--gone ss-9: there is no such server"):
        lost.recover(gone=["ss-9"])


def test_members_that_were_not_given_are_asked_too(tmp_path: Path) -> None:
    """The list of servers may be older than the membership, and the other members may have a
    quorum.
    """
    admin = administrator_of(tmp_path, 5, empty=["ss-1", "ss-2"])
    with pytest.raises(RecoveryError, match="does not need a recovery"):
        admin.recover(names=["ss-0", "ss-1", "ss-2"])


def test_servers_of_an_older_epoch_are_not_recovered_from(tmp_path: Path) -> None:
    """A server that does not answer may have the data of the later epoch."""
    admin = administrator_of(tmp_path)
    vacate(admin, "ss-2")
    admin.stop("ss-1")
    admin.recover("ss-0", gone=["ss-1"])
    admin.stop("ss-0", "ss-2")
    admin.resume("ss-1")

    with pytest.raises(RecoveryError, match="ss-2 does not answer"):
        admin.recover("ss-1", gone=["ss-0"])
    assert admin.recover("ss-1", gone=["ss-0", "ss-2"]).cluster.epoch == 3


def test_a_learner_without_data_can_not_be_recovered_from(lost: Administrator) -> None:
    """It has joined the cluster, but does not know a membership."""
    lost.stop("ss-0")
    leader, learner, _ = lost.cluster.nodes.values()
    heartbeat = AppendEntries(2, 1, 3, 2, 3, ())
    addressed = AddressedMessage(leader.identity, learner.identity, CLUSTER, heartbeat)
    learner.iterate([addressed], [], lost.cluster.now_us)
    assert lost.status("ss-1").cluster == CLUSTER

    with pytest.raises(RecoveryError, match="no server that answers has data"):
        lost.recover("ss-1")


def test_a_marker_file_of_another_cluster_is_an_error(lost: Administrator) -> None:
    """The list of servers or the marker file is wrong."""
    lost.mark(cluster=Cluster(b"o" * 16, 1, b"p" * 16))
    with pytest.raises(RecoveryError, match="Cluster ID mismatch"):
        lost.recover()


def test_an_older_copy_of_the_marker_file_is_noticed(lost: Administrator) -> None:
    """A server is in a later epoch."""
    start_epoch_alone(lost, "ss-0", CLUSTER._replace(epoch=4, epoch_id=b"f" * 16))
    with pytest.raises(RecoveryError, match="is out of date"):
        lost.recover()


def test_a_recovery_by_another_copy_of_the_marker_file_is_noticed(tmp_path: Path) -> None:
    """Each copy has led to a recovery epoch 2. A new one would discard the data of the other."""
    admin = administrator_of(tmp_path, empty=["ss-2"])
    ours = CLUSTER._replace(epoch=2, epoch_id=b"f" * 16)
    admin.mark(state=MarkerState.RECOVERED, cluster=ours)
    start_epoch_alone(admin, "ss-0", ours)
    start_epoch_alone(admin, "ss-1", ours._replace(epoch_id=b"g" * 16))

    with pytest.raises(RecoveryError):
        admin.recover()
    assert not admin.told and not admin.opened


def test_a_recovered_cluster_that_is_not_open_yet_is_opened_by_the_next_run(
    lost: Administrator,
) -> None:
    """The error says so."""
    lost.cluster.cut_off.add("ss-0")
    lost.before_marking[MarkerState.RECOVERED] = lambda: lost.stop("ss-0")
    with pytest.raises(RecoveryError, match="Run the same command again"):
        lost.recover()
    lost.resume("ss-0")
    again = lost.recover()
    assert not again.is_new
    assert lost.opened == [again.cluster]
    assert len(lost.shown) == 1


@pytest.mark.parametrize("state", [MarkerState.RECOVERING, MarkerState.RECOVERED])
def test_a_recovery_can_be_finished_after_its_server_was_removed(
    lost: Administrator, state: MarkerState
) -> None:
    """The others continued without it.

    A command that names it opens the cluster, also if the server is missing in the list of servers.
    """
    recovered = lost.recover()
    lost.wait_for_members(*NAMES)
    with lost.connect() as client:
        client.remove_member("ss-0")
    lost.wipe("ss-0")
    lost.mark(state=state)
    lost.opened.clear()
    lost.recover("ss-0", names=["ss-1", "ss-2"])
    assert lost.opened == [recovered.cluster]
    assert lost.state() is MarkerState.RECOVERED


def test_the_next_step_after_a_recovery_with_one_server_left(lost: Administrator) -> None:
    """The others must start again. Until then the surviving server has the only copy."""
    lost.stop("ss-1", "ss-2")
    warning, notice = lost.recover("ss-0", ["ss-1", "ss-2"]).notices
    assert warning.startswith("Keep ss-1 and ss-2 switched off until they can reach ss-0")
    assert "Only ss-0 has the data. Start ss-1 and ss-2 again as soon as they can" in notice


@pytest.mark.parametrize("durability", ["disk", "memory"])
def test_an_empty_server_may_have_another_directory(tmp_path: Path, durability: str) -> None:
    """Before the confirmation: with the right directory, nothing is lost."""
    with patch.object(MemoryStorage, "durability", durability):
        admin = administrator_of(tmp_path, empty=["ss-1", "ss-2"])
        admin.recover()
    assert ("without its data directory" in admin.shown[0]) == (durability == "disk")
