"""Recovery is possible only after a lost quorum, and only from the most recent data.

Of two recoveries at the same time, one succeeds. More refusals are in
tests/diagnosis/situations.txt.
"""

from collections.abc import Callable, Sequence
from pathlib import Path
from unittest.mock import patch

import pytest

from raftudp.client.session.refusals import UnsafeRecovery
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.errors import RecoveryError
from raftudp.system.marker.content import MarkerState
from tests.operations.administration.recovery_operator import CLUSTER_ID, FIRST, Operator, Stopped


@pytest.fixture
def lost(tmp_path: Path) -> Operator:
    """Three servers, two of which restarted without their data."""
    return Operator(tmp_path / "marker", empty=["ss-1", "ss-2"])


def test_the_surviving_server_continues_in_a_new_epoch(lost: Operator) -> None:
    """The marker file says *recovering*, the server gets the new epoch, the marker file says
    *recovered*, and the cluster is opened.
    """
    recovered = lost.recover()
    assert recovered.is_new
    assert recovered.cluster == (CLUSTER_ID, 2, (1).to_bytes(16))
    assert recovered.survivor == "ss-0"
    assert lost.told == [("ss-0", recovered.cluster)]
    assert lost.opened == [recovered.cluster]
    content = lost.marker.read()
    assert content.state is MarkerState.RECOVERED
    assert content.cluster == recovered.cluster
    assert content.membership == Membership((lost["ss-0"].member,))


def test_the_request_for_the_new_epoch_names_the_surviving_server(lost: Operator) -> None:
    """Its address can lead to another replica after the survey."""
    with patch.object(lost, "recover_epoch", wraps=lost.recover_epoch) as recover_epoch:
        lost.recover()

    address, _ = recover_epoch.call_args.args
    assert address.name == "ss-0"


def test_a_survivor_that_refuses_gives_way_to_another(tmp_path: Path) -> None:
    """The command ends at once, and its advice works."""
    lost = Operator(tmp_path / "marker", size=5, empty=["ss-2", "ss-3", "ss-4"])
    with (
        patch.object(lost, "recover_epoch", side_effect=UnsafeRecovery.of("ss-0")) as asked,
        pytest.raises(RecoveryError, match="another replica with --gone ss-0"),
    ):
        lost.recover()
    assert asked.call_count == 1

    lost["ss-0"].is_up = False
    assert lost.recover("ss-1", gone=["ss-0"]).survivor == "ss-1"


def test_an_old_server_is_not_shut_out(lost: Operator) -> None:
    """The administrator is told which version can recover this cluster."""
    lost["ss-1"].is_outdated = True
    before = lost.marker.read()
    with pytest.raises(RecoveryError, match=r"ss-1 runs a version before 0\.11\.0"):
        lost.recover()
    assert lost.marker.read() == before and not lost.told


def test_what_will_be_done_is_shown_before(lost: Operator) -> None:
    """Whose data is kept, which servers are empty, and what may be lost."""
    before = lost.marker.read()
    lost.on_confirm = lambda: check(lost.marker.read() == before and not lost.told)
    lost.recover()
    text = "\n".join(lost.shown[0])
    assert CLUSTER_ID.hex() in text
    assert "recovery epoch 2" in text
    assert "continue with the data of ss-0, up to term 2, index 10" in text
    assert "ss-1 is empty" in text
    assert "Writes that ss-0 does not have are lost" in text


def check(is_so: bool) -> None:
    assert is_so


def test_nothing_is_changed_if_the_id_is_not_typed(lost: Operator) -> None:
    """The marker file is unchanged, and no server got a request."""
    with pytest.raises(Stopped):
        lost.recover(confirm=lost.refuse)
    assert lost.state() is MarkerState.CREATED
    assert not lost.told


def steps_of_a_recovery(path: Path) -> int:
    operator = Operator(path, empty=["ss-1", "ss-2"])
    operator.steps_left = 1_000
    operator.recover()
    return 1_000 - operator.steps_left


def test_a_recovery_that_is_killed_anywhere_is_finished_by_the_next_run(tmp_path: Path) -> None:
    """There is only one new epoch, also if several runs were killed."""
    count = steps_of_a_recovery(tmp_path / "whole")
    assert count >= 10
    for stop in range(count):
        operator = Operator(tmp_path / f"marker-{stop}", empty=["ss-1", "ss-2"])
        operator.steps_left = stop
        with pytest.raises(Stopped):
            operator.recover()
        operator.steps_left = None
        recovered = operator.recover()
        assert recovered.cluster.epoch == 2
        assert operator.state() is MarkerState.RECOVERED
        assert set(operator.opened) == {recovered.cluster}
        assert {cluster for _, cluster in operator.told} == {recovered.cluster}
        assert not operator.recover().is_new


def test_of_two_recoveries_at_once_one_succeeds(lost: Operator) -> None:
    """The other one fails with an error, and changes nothing."""
    lost.marker.before_replace = lambda: check(lost.colleague().recover().is_new)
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
        (lambda it: it.mark(state=MarkerState.CREATING), "cluster 63.*, in the state founding"),
        (lambda it: setattr(it["ss-0"], "life", 9), "ss-0 restarted in the meantime"),
    ],
)
def test_a_change_while_the_id_is_typed(
    lost: Operator, change: Callable[[Operator], None], text: str
) -> None:
    """No server starts a new epoch."""
    lost.on_confirm = lambda: change(lost)
    with pytest.raises(RecoveryError, match=f"Nothing was changed.*{text}"):
        lost.recover()
    assert not lost.told


def two_operators(tmp_path: Path) -> tuple[Operator, Operator]:
    """Two administrators of the same cluster. Three of its five servers lost their data."""
    operator = Operator(tmp_path / "marker", 5, empty=["ss-2", "ss-3", "ss-4"])
    return operator, operator.colleague()


def test_a_recovery_that_was_superseded_while_it_stalled_is_never_opened(tmp_path: Path) -> None:
    """It wrote ss-0 into the marker file and stalled.

    Another recovery used ss-1. Then the first one continued.
    """
    operator, other = two_operators(tmp_path)

    def die_and_be_superseded() -> None:
        operator["ss-0"].is_up = False
        if not other.told:
            assert other.recover("ss-1", gone=["ss-0"]).cluster.epoch == 3
        operator["ss-0"].is_up = True

    operator.on_told = die_and_be_superseded
    with pytest.raises(
        RecoveryError, match="Another recovery was faster: from ss-1, in recovery epoch 3"
    ):
        operator.recover("ss-0")
    assert operator.opened == []
    assert [cluster.epoch for cluster in other.opened] == [3]


def test_a_server_is_not_recovered_after_another_one_was_chosen(tmp_path: Path) -> None:
    """It did not answer during the first recovery, and the second one used ss-1."""
    operator, other = two_operators(tmp_path)

    def be_superseded_and_wake() -> None:
        assert other.recover("ss-1", gone=["ss-0"]).cluster.epoch == 3
        operator["ss-0"].is_up = True

    operator.marker.before_replace = operator["ss-0"].stop
    operator.on_pause = be_superseded_and_wake
    with pytest.raises(
        RecoveryError, match="Another recovery was faster: from ss-1, in recovery epoch 3"
    ):
        operator.recover("ss-0")
    assert operator.told == []


def test_a_recovery_ends_if_its_server_loses_its_data(tmp_path: Path) -> None:
    """The text says what to do: recover from another server, in the next epoch."""
    operator = Operator(tmp_path / "marker", 5, empty=["ss-2", "ss-3", "ss-4"])
    operator.marker.before_replace = operator["ss-0"].lose_memory
    with pytest.raises(RecoveryError, match="lost its data before it started recovery epoch 2"):
        operator.recover("ss-0")
    assert operator.state() is MarkerState.RECOVERING
    recovered = operator.recover("ss-1")
    assert recovered.cluster.epoch == 3
    assert operator.opened == [recovered.cluster]


def test_a_recovery_whose_epoch_has_lost_its_quorum_can_be_replaced(tmp_path: Path) -> None:
    """Its server lost its data before the cluster was opened. A learner has a part of it."""
    operator = Operator(tmp_path / "marker", 3, empty=["ss-1", "ss-2"])

    def lose_the_survivor() -> None:
        learner = operator["ss-1"]
        learner.cluster = operator["ss-0"].cluster
        learner.membership = operator["ss-0"].membership
        learner.state = "quorum-lost"
        learner.log = (2, 5)
        operator["ss-0"].lose_memory()

    operator.on_told = lose_the_survivor
    operator.can_open = False
    with pytest.raises(RecoveryError, match="is not open to clients yet"):
        operator.recover("ss-0")
    operator.on_told = lambda: None
    operator.can_open = True
    assert operator.recover("ss-1").cluster.epoch == 3


def test_an_interrupted_recovery_from_a_silent_server_can_be_replaced(tmp_path: Path) -> None:
    """Its epoch was never open to clients."""
    operator = Operator(tmp_path / "marker", 4, empty=["ss-2", "ss-3"])
    interrupted(operator, "ss-0")
    operator["ss-0"].is_up = False
    assert operator.recover("ss-1", gone=["ss-0"]).cluster.epoch == 3


def test_a_recovery_that_never_began_is_not_finished_beside_a_silent_server(tmp_path: Path) -> None:
    operator = Operator(tmp_path / "marker", 5, empty=["ss-2", "ss-3", "ss-4"])
    interrupted(operator, "ss-0")
    operator["ss-1"].stop()

    with pytest.raises(RecoveryError, match="ss-1 does not answer"):
        operator.recover("ss-0")


def interrupted(operator: Operator, survivor: str, gone: Sequence[str] = ()) -> None:
    """Kill the recovery when the marker file says *recovering*."""
    with patch.object(operator, "recover_epoch", side_effect=Stopped), pytest.raises(Stopped):
        operator.recover(survivor, gone)
    assert operator.state() is MarkerState.RECOVERING


def test_an_interrupted_recovery_from_a_running_server_is_not_replaced(tmp_path: Path) -> None:
    """It can be finished, and the text says from which server."""
    operator = Operator(tmp_path / "marker", 4, empty=["ss-2", "ss-3"])
    interrupted(operator, "ss-0")
    with pytest.raises(RecoveryError, match=r"To finish it:\nraftudp recover .* --from ss-0 "):
        operator.recover("ss-1")
    assert operator.recover("ss-0").cluster.epoch == 2


def came_back(tmp_path: Path) -> Operator:
    """A recovery from ss-0 was killed before ss-0 was told. Then the others came back with their
    data, although they had been declared gone, and went on with new writes.
    """
    operator = Operator(tmp_path / "marker", 4)
    others = [operator[name] for name in ("ss-2", "ss-3")]
    for server in others:
        server.is_up = False
    interrupted(operator, "ss-0", ["ss-2", "ss-3"])
    for server in others:
        server.is_up = True
    for name in ("ss-1", "ss-2", "ss-3"):
        operator[name].log = (3, 50)
    return operator


@pytest.mark.parametrize("log", [(2, 10), (3, 50)])
def test_a_quorum_that_came_back_ends_an_interrupted_recovery(
    tmp_path: Path, log: tuple[int, int]
) -> None:
    """To finish it would discard what was written since."""
    operator = came_back(tmp_path)
    operator["ss-0"].log = log
    shown = len(operator.shown)
    for survivor in ("ss-0", "ss-1"):
        with pytest.raises(RecoveryError, match="does not need a recovery"):
            operator.recover(survivor)
    assert operator.told == [] and len(operator.shown) == shown


def test_an_interrupted_recovery_is_not_finished_with_older_data(tmp_path: Path) -> None:
    """When the quorum is lost later, another server has the latest writes."""
    operator = came_back(tmp_path)
    operator.wipe("ss-2", "ss-3")
    with pytest.raises(RecoveryError, match="ss-1 has more recent data"):
        operator.recover("ss-0")
    assert operator.recover("ss-1").cluster.epoch == 3
    assert [name for name, _ in operator.told] == ["ss-1"]


def test_servers_may_come_back_before_a_recovery_is_finished(tmp_path: Path) -> None:
    """All are asked again after the administrator has typed the ID."""
    operator = came_back(tmp_path)
    operator["ss-0"].log = (3, 50)
    operator["ss-2"].is_up = operator["ss-3"].is_up = False

    def come_back() -> None:
        operator["ss-2"].is_up = operator["ss-3"].is_up = True

    operator.on_confirm = come_back
    with pytest.raises(RecoveryError, match="other servers came back"):
        operator.recover("ss-0", gone=["ss-2", "ss-3"])
    assert operator.told == []


def test_a_quorum_that_came_back_is_not_discarded(tmp_path: Path) -> None:
    """The surviving server has already started the new epoch, which is not open. The others serve
    clients in the epoch before.
    """
    operator = came_back(tmp_path)
    operator["ss-0"].cluster = operator.marked().cluster
    with pytest.raises(RecoveryError, match="ss-1, ss-2 and ss-3 came back with a majority"):
        operator.recover("ss-0")
    assert operator.state() is MarkerState.RECOVERING
    assert operator.told == [] and operator.opened == []
    for name in ("ss-1", "ss-2", "ss-3"):
        operator[name].is_up = False
    with pytest.raises(RecoveryError, match="ss-1, ss-2 and ss-3 do not answer"):
        operator.recover("ss-0")
    assert operator.recover("ss-0", gone=["ss-1", "ss-2", "ss-3"]).cluster.epoch == 2


def test_what_is_discarded_is_shown_before_a_recovery_is_finished(tmp_path: Path) -> None:
    """Servers that were declared gone may have come back with new writes."""
    operator = came_back(tmp_path)
    operator["ss-0"].cluster = operator.marked().cluster
    operator["ss-3"].lose_memory()
    with pytest.raises(Stopped):
        operator.recover("ss-0", confirm=operator.refuse)
    assert (
        "- ss-1 discards its data, up to term 3, index 50, and gets the data from ss-0."
        in (operator.shown[-1])
    )


def test_a_server_that_is_silent_for_a_while_is_waited_for(lost: Operator) -> None:
    """It gets the request again."""
    survivor = lost["ss-0"]

    def come_back() -> None:
        survivor.is_up = lost.now_s > 3

    lost.marker.before_replace = survivor.stop
    lost.on_pause = come_back
    assert lost.recover().cluster.epoch == 2


def test_a_server_that_stays_silent_is_named(lost: Operator) -> None:
    """The next run continues, or uses another server."""

    lost.marker.before_replace = lost["ss-0"].stop
    with pytest.raises(RecoveryError, match="did not start recovery epoch 2 within 10 s"):
        lost.recover()
    lost["ss-0"].is_up = True
    assert lost.recover().cluster.epoch == 2


def test_unreachable_is_not_gone(lost: Operator) -> None:
    """The network may separate this client from a majority.

    Only the administrator can declare servers gone.
    """
    lost["ss-2"].life -= 1
    lost["ss-2"].is_up = False
    with pytest.raises(RecoveryError, match=r"--from ss-0 --accept-data-loss --gone ss-2$"):
        lost.recover()
    assert lost.state() is MarkerState.CREATED
    assert lost.recover(gone=["ss-2"]).is_new
    told = "ss-2 does not answer. When it reaches ss-0, it gives up its old data."
    assert told in "\n".join(lost.shown[-1])


@pytest.mark.parametrize("gone", [(), ("ss-1",)])
def test_a_second_recovery_does_not_report_success_while_the_majority_is_silent(
    lost: Operator, gone: Sequence[str]
) -> None:
    """It fails, and its advice contains a command that works."""
    recovered = lost.recover()
    for name in ("ss-1", "ss-2"):
        lost[name].cluster = recovered.cluster
    lost["ss-0"].membership = Membership(tuple(server.member for server in lost.servers.values()))
    lost["ss-1"].is_up = lost["ss-2"].is_up = False
    lost.can_open = False
    with pytest.raises(RecoveryError, match="No majority answers with its data") as error:
        lost.recover(gone=gone)
    assert "do not answer, and may still have data. Start them in" in str(error.value) or gone
    command = str(error.value).splitlines()[-1]
    assert command.endswith("--from ss-0 --accept-data-loss --gone ss-1 --gone ss-2")
    lost.can_open = True
    assert lost.recover(gone=["ss-1", "ss-2"]).cluster.epoch == 3


def test_a_recovered_cluster_that_waits_for_a_leader_is_no_success(lost: Operator) -> None:
    """A majority answers, so `status` is advised."""
    lost.recover()
    lost.can_open = False
    with pytest.raises(RecoveryError, match=r"does not need a recovery(.|\n)* -c status$"):
        lost.recover()


def test_a_quorum_that_comes_back_while_the_id_is_typed_is_not_recovered(lost: Operator) -> None:
    """All servers are asked again before anything is changed."""
    lost["ss-2"].life -= 1
    silent = lost["ss-2"]
    silent.is_up = False

    def come_back() -> None:
        silent.is_up = True
        silent.cluster = FIRST
        silent.membership = lost.membership

    lost.on_confirm = come_back
    with pytest.raises(
        RecoveryError, match=r"ss-2 answers and still has its data. Leave out --gone "
    ):
        lost.recover(gone=["ss-2"])
    assert lost.state() is MarkerState.CREATED


def test_members_without_an_instance_count(tmp_path: Path) -> None:
    """Two of four members are left. That is no majority, no matter which other servers exist."""
    operator = Operator(tmp_path / "marker", 4)
    members = [member._replace(instance_id=None) for member in operator.membership.members[2:]]
    membership = Membership((*operator.membership.members[:2], *members))
    for server in operator.servers.values():
        server.membership = membership
    operator.wipe("ss-2", "ss-3")
    assert operator.recover("ss-0").is_new


@pytest.mark.parametrize(
    ("mine", "theirs"), [((2, 10), (2, 11)), ((2, 99), (3, 1))], ids=["index", "term"]
)
def test_only_the_most_recent_data_is_used(
    tmp_path: Path, mine: tuple[int, int], theirs: tuple[int, int]
) -> None:
    """The last term counts first, then the index. The text has the command for that server."""
    operator = Operator(tmp_path / "marker", 4, empty=["ss-2", "ss-3"])
    operator["ss-0"].log = mine
    operator["ss-1"].log = theirs
    with pytest.raises(RecoveryError, match="--from ss-1") as caught:
        operator.recover("ss-0")
    assert f"{operator.path} --key-file '{Path('key file').absolute()}'" in str(caught.value)
    assert f"ss-0 has data up to term {mine[0]}, index {mine[1]}" in str(caught.value)
    assert operator.state() is MarkerState.CREATED
    assert operator.recover("ss-1").is_new


def test_the_highest_epoch_goes_before_the_longest_log(lost: Operator) -> None:
    """A server in an older epoch has outdated data."""
    lost.recover()
    straggler = lost["ss-1"]
    straggler.cluster = FIRST
    straggler.membership = lost.membership
    straggler.log = (9, 99)
    lost["ss-0"].membership = Membership((lost["ss-0"].member, lost["ss-2"].member))
    lost["ss-2"].lose_memory()
    with pytest.raises(RecoveryError, match="--from ss-0"):
        lost.recover("ss-1")
    assert lost.recover("ss-0").cluster.epoch == 3


@pytest.mark.parametrize("name", ["ss-1", "ss-2"])
def test_an_empty_or_silent_server_can_not_be_recovered_from(lost: Operator, name: str) -> None:
    """The error names a server that has data."""
    lost["ss-2"].is_up = False
    what = "is empty" if name == "ss-1" else "does not answer"
    with pytest.raises(RecoveryError, match=f"{name} {what}, and ss-0 has more recent data"):
        lost.recover(name, gone=["ss-2"])


def test_an_unknown_server_is_an_error(lost: Operator) -> None:
    """For --from and for --gone."""
    with pytest.raises(RecoveryError, match="ss-9 is not in the list of servers"):
        lost.recover("ss-9")
    with pytest.raises(RecoveryError, match="--gone ss-9: there is no such server"):
        lost.recover(gone=["ss-9"])


def test_members_that_were_not_given_are_asked_too(tmp_path: Path) -> None:
    """The list of servers may be older than the membership, and the other members may have a
    quorum.
    """
    operator = Operator(tmp_path / "marker", 5, empty=["ss-1", "ss-2"])
    with pytest.raises(RecoveryError, match="does not need a recovery"):
        operator.recover(expected=["ss-0", "ss-1", "ss-2"])


def test_servers_of_an_older_epoch_are_not_recovered_from(lost: Operator) -> None:
    """A server that does not answer may have the data of the later epoch."""
    lost.recover()
    straggler = lost["ss-1"]
    straggler.cluster = FIRST
    vacant = lost["ss-2"].member._replace(instance_id=None)
    straggler.membership = Membership((lost["ss-0"].member, straggler.member, vacant))
    lost["ss-0"].is_up = lost["ss-2"].is_up = False
    with pytest.raises(RecoveryError, match="ss-2 does not answer"):
        lost.recover("ss-1", gone=["ss-0"])
    assert lost.recover("ss-1", gone=["ss-0", "ss-2"]).cluster.epoch == 3


def test_a_learner_without_data_can_not_be_recovered_from(lost: Operator) -> None:
    """It has joined the cluster, but does not know a membership."""
    lost["ss-0"].is_up = False
    lost["ss-1"].cluster = FIRST
    with pytest.raises(RecoveryError, match="no server that answers has data"):
        lost.recover("ss-1")


def test_a_marker_file_of_another_cluster_is_an_error(lost: Operator) -> None:
    """The list of servers or the marker file is wrong."""
    lost["ss-0"].cluster = Cluster(b"o" * 16, 1, b"p" * 16)
    with pytest.raises(RecoveryError, match="Cluster ID mismatch"):
        lost.recover()


def test_an_older_copy_of_the_marker_file_is_noticed(lost: Operator) -> None:
    """A server is in a later epoch."""
    lost["ss-0"].cluster = FIRST._replace(epoch=4, epoch_id=b"f" * 16)
    with pytest.raises(RecoveryError, match="is out of date"):
        lost.recover()


def test_a_recovery_by_another_copy_of_the_marker_file_is_noticed(lost: Operator) -> None:
    """Each copy has led to a recovery epoch 2. A new one would discard the data of the other."""
    lost.mark(state=MarkerState.RECOVERED, cluster=FIRST._replace(epoch=2, epoch_id=b"f" * 16))
    lost["ss-0"].cluster = lost.marked().cluster
    other = lost["ss-1"]
    other.cluster = FIRST._replace(epoch=2, epoch_id=b"g" * 16)
    other.membership = Membership((other.member,))

    with pytest.raises(RecoveryError):
        lost.recover()
    assert not lost.told and not lost.opened


def test_a_recovered_cluster_that_is_not_open_yet_is_opened_by_the_next_run(lost: Operator) -> None:
    """The error says so."""
    lost.can_open = False
    with pytest.raises(RecoveryError, match="Run the same command again"):
        lost.recover()
    lost.can_open = True
    again = lost.recover()
    assert not again.is_new
    assert lost.opened == [again.cluster]
    assert len(lost.shown) == 1


@pytest.mark.parametrize("state", [MarkerState.RECOVERING, MarkerState.RECOVERED])
def test_a_recovery_can_be_finished_after_its_server_was_removed(
    lost: Operator, state: MarkerState
) -> None:
    """The others continued without it.

    A command that names it opens the cluster, also if the server is missing in the list of servers.
    """
    recovered = lost.recover()
    others = Membership((lost["ss-1"].member, lost["ss-2"].member))
    for name in ("ss-1", "ss-2"):
        lost[name].cluster = recovered.cluster
        lost[name].membership = others
    lost["ss-0"].lose_memory()
    lost.mark(state=state)
    lost.opened.clear()
    lost.recover("ss-0", expected=["ss-1", "ss-2"])
    assert lost.opened == [recovered.cluster]
    assert lost.state() is MarkerState.RECOVERED


def test_the_next_step_after_a_recovery_with_one_server_left(lost: Operator) -> None:
    """The others must start again. Until then the surviving server has the only copy."""
    for name in ("ss-1", "ss-2"):
        lost[name].is_up = False
    warning, notice = lost.recover("ss-0", ["ss-1", "ss-2"]).notices
    assert warning.startswith("Keep ss-1 and ss-2 switched off until they can reach ss-0")
    assert "Only ss-0 has the data. Start ss-1 and ss-2 again as soon as they can" in notice


def test_an_empty_server_may_have_another_directory(lost: Operator) -> None:
    """Before the confirmation: with the right directory, nothing is lost."""
    for durability, is_told in (("disk", True), ("memory", False)):
        lost["ss-0"].durability = durability
        with pytest.raises(Stopped):
            lost.recover(confirm=lost.refuse)
        assert ("without its data directory" in " ".join(lost.shown[-1])) == is_told
