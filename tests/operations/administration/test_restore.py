"""The command `restore` against a real store without a network: empty clusters and failures."""

from collections.abc import Callable
from pathlib import Path

import pytest

from raftudp.common.old_data.levels import ONE_REVISION
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Delete, Operation, Outcome, Put, PutWithTtl
from raftudp.core.store.keys.items import Item
from raftudp.core.store.keys.revisions import STEP
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.login_record import LoginRecord, encode_logins
from raftudp.core.store.machine_slice import MachineSlice
from raftudp.core.store.restores import commands
from raftudp.core.store.restores.commands import (
    BeginRestore,
    CancelRestore,
    RestoreBlock,
    SwitchRestore,
)
from raftudp.diagnosis.figures import figures_of
from raftudp.diagnosis.measurements import Measurements, ReportedMachine
from raftudp.errors import BackupError, FoundingError, NoAnswer, NotDone, OutcomeUnknown
from raftudp.feature_level import FLOOR
from raftudp.limits import (
    ACCESS_PREFIX,
    LOGIN_RECORD_PREFIX,
    MACHINE_NAME_BYTES_MAXIMUM,
    RESTORE_BLOCK_RECORDS_MAXIMUM,
    RESTORE_BLOCK_SLICES_MAXIMUM,
    SYSTEM_RESERVE_BYTES,
    TOKEN_RECORD_PREFIX,
)
from raftudp.operations.administration.cluster_creation import CreatedCluster
from raftudp.operations.administration.replacement import Replacement
from raftudp.operations.administration.restore import AfterLoss, restore
from raftudp.operations.administration.restore_blocks import blocks_of
from raftudp.system.marker.file_marker import FileMarker
from tests.in_memory_cluster import InMemoryCluster
from tests.operations.administration.administrator import Administrator
from tests.operations.administration.backup_source import CLUSTER, ITEMS, Source, backed_up, stream
from tests.operations.administration.restore_scenarios import cluster_with, save, values
from tests.operations.administration.restore_target import (
    CREATED,
    HERE,
    LEASED,
    LOCK,
    MINIMUM,
    PLAIN,
    SAVED,
    TOKEN,
    TTL,
    Asked,
    Target,
    run_restore,
    stream_at_level_6,
)


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """The path of a backup, and the marker file of a new cluster."""
    backed_up(Source(), tmp_path / "backup")
    assert FileMarker(tmp_path / "marker").create(CREATED)
    return tmp_path


def restored(place: Path, target: Target, *, keys_only: bool = False) -> None:
    done = run_restore(place, target, keys_only=keys_only)
    assert not done.created.is_new and done.facts.keys == len(ITEMS)
    assert [item[:2] for item in target.held.values()] == [item[:2] for item in ITEMS]


def test_an_empty_cluster_gets_everything(place: Path) -> None:
    """All keys and values of the backup."""
    restored(place, Target())


@pytest.mark.parametrize(
    ("command", "error", "state"),
    [
        (BeginRestore, OutcomeUnknown("no leader", None), "may refuse requests"),
        (RestoreBlock, NoAnswer("no leader", "no-leader"), "refuses reads and writes"),
        (RestoreBlock, KeyboardInterrupt(), "refuses reads and writes"),
        (RestoreBlock, BackupError("the file has changed"), "refuses reads and writes"),
        (SwitchRestore, NotDone("no leader"), "refuses reads and writes"),
        (SwitchRestore, OutcomeUnknown("no leader", None), "either all of the backup, or"),
    ],
)
def test_an_interrupted_restore_is_finished(
    place: Path, command: type, error: BaseException, state: str
) -> None:
    """The error has the state and both commands. An empty cluster is never opened by a failure."""
    target = Target()
    target.before[command] = error
    with pytest.raises(
        BackupError, match=rf"(?s){state}.*same command again.*\nraftudp .*--cancel"
    ):
        restored(place, target)
    assert not target.held and CancelRestore not in target.steps
    restored(place, target)


@pytest.mark.parametrize(
    "other",
    [
        Item(b"key-1", b"another value", 1),
        Item(b"key-11", b"", 1),
        Item(b"a", b"", 1),
        Item(b"z", b"", 1),
    ],
)
def test_a_cluster_with_other_data_needs_a_confirmation(place: Path, other: Item) -> None:
    """Any other key counts, at any position. Nothing is changed."""
    target = Target([ITEMS[0], other])
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert len(target.held) == 2
    assert target.steps == ["lock"], "neither the level nor the revisions were raised"


OTHER = Item(b"other", b"of another backup", 1)


def test_two_restores_do_not_mix_their_keys(place: Path) -> None:
    """The second one starts when the first one has begun. It changes nothing."""
    backed_up(Source(data=stream(CLUSTER, [OTHER])), place / "other")
    target = Target()
    refusals = []

    def start_another() -> None:
        with pytest.raises(BackupError) as refused:
            run_restore(place, target, file="other")
        refusals.append(str(refused.value))

    target.before[RestoreBlock] = start_another
    restored(place, target)
    assert len(refusals) == 1 and "another restore into this cluster is running" in refusals[0]


def test_a_restore_that_waited_looks_at_the_data_again(place: Path) -> None:
    """The other restore has filled the cluster, which was empty before."""
    target = Target()
    target.is_locked = True

    def end_other() -> None:
        target.apply(Put(*OTHER[:2]))
        target.is_locked = False

    target.on_wait = end_other
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert list(target.held) == [OTHER.key]


def test_a_lost_lock_is_taken_again(place: Path) -> None:
    """Otherwise the running restore would be reported as interrupted."""
    target = Target()
    target.before[RestoreBlock] = lambda: setattr(target.held_lock, "left_s", 0)
    restored(place, target)
    assert target.steps == ["lock", BeginRestore, RestoreBlock, "lock", SwitchRestore]


@pytest.mark.parametrize("command", [RestoreBlock, SwitchRestore])
def test_a_restore_that_was_cancelled_says_so(place: Path, command: type) -> None:
    """It does not begin again."""
    target = Target()
    target.before[command] = lambda: target.apply(CancelRestore())
    with pytest.raises(BackupError, match="another command has cancelled or replaced"):
        restored(place, target)
    assert not target.held


@pytest.mark.parametrize("command", [RestoreBlock, SwitchRestore])
def test_a_restore_fails_if_the_replicas_refuse_its_keys(place: Path, command: type) -> None:
    """After a reported success, the administrator might delete the only copy of the data."""
    target = Target()
    target.before[command] = Outcome.DIFFERENT

    with pytest.raises(BackupError):
        run_restore(place, target)
    assert not target.held


def test_a_refused_restore_does_not_open_the_cluster_of_another_one(place: Path) -> None:
    """The restore of etcd's snapshot keeps the token, which this backup would delete. Programs
    must not take the cluster for empty before one of the restores has ended.
    """
    target = cluster_with([Put(TOKEN.key, b"")])
    interrupted = BeginRestore(7, "snapshot", commands.Source.ETCD, 0, 0, expects_empty=True)
    target.apply(interrupted)

    with pytest.raises(BackupError):
        run_restore(place, target)
    assert target.state.restore is not None
    assert target.state.restore.begin == interrupted


@pytest.mark.parametrize("held", [[], ITEMS[:2]], ids=["empty", "a part of the backup"])
def test_a_write_just_before_the_begin_needs_a_confirmation(place: Path, held: list[Item]) -> None:
    """The comparison did not see it. Writes go on during the question."""
    target = Target(held)
    target.before[BeginRestore] = lambda: target.apply(Put(b"key-2", b"theirs"))
    confirm = Asked(agrees=False, meanwhile=lambda: target.apply(Put(b"late", b"")))
    with pytest.raises(BackupError, match="not confirmed"):
        run_restore(place, target, confirm)
    assert "- change 1 key: key-2" in confirm.lines
    assert target.held[b"key-2"].value == b"theirs" and b"late" in target.held


def test_a_bad_file_changes_nothing(place: Path) -> None:
    """No marker file is created."""
    (place / "marker").unlink()
    (place / "backup").write_bytes((place / "backup").read_bytes()[:-1])
    with pytest.raises(BackupError, match="is incomplete"):
        restored(place, Target())
    assert not (place / "marker").exists()


def test_servers_of_another_cluster_than_the_marker_files_are_refused(place: Path) -> None:
    """The error names both clusters, and nothing is written."""
    other = Cluster(b"o" * 16, 2, b"e" * 16)
    target = Target(cluster=other)
    with pytest.raises(
        BackupError, match=r"ss-0 belongs to the cluster .*No key was written"
    ) as error:
        restored(place, target)
    assert other.cluster_id.hex() in str(error.value)
    assert CREATED.cluster.cluster_id.hex() in str(error.value)
    assert not target.held


@pytest.mark.parametrize("has_marker", [False, True])
def test_a_restore_after_a_total_loss_leaves_a_living_cluster_alone(
    place: Path, has_marker: bool
) -> None:
    """The administrator takes the data for lost, and confirms everything, as with `--yes`."""
    if not has_marker:
        (place / "marker").unlink()
    target = Target([OTHER])
    loss = AfterLoss(HERE.cluster_id, gone=(), confirm=Asked())

    with pytest.raises((BackupError, FoundingError)):
        run_restore(place, target, Asked(), loss=loss)
    assert list(target.held) == [OTHER.key]
    assert not target.steps

    # The same command without the option works, so nothing else has caused the refusal.
    run_restore(place, target, Asked())
    assert list(target.held) == [item.key for item in ITEMS]


def test_a_lost_cluster_is_replaced_only_after_a_confirmation(place: Path) -> None:
    """The administrator may know of another server that still has the data."""
    admin = Administrator(InMemoryCluster(1), place / "marker")
    admin.mark(current_members=tuple(admin.servers.items()))
    before = admin.marked()
    loss = AfterLoss(HERE.cluster_id, gone=(), confirm=Asked(agrees=False))

    with admin.connect() as client, pytest.raises(BackupError, match="not confirmed"):
        restore(
            place / "backup",
            before.servers,
            admin.marker,
            client,
            admin.settings,
            replacement=Replacement(Asked(), place / "saved"),
            loss=loss,
        )
    assert admin.marked() == before


def test_a_failure_before_the_first_step_says_that_a_new_cluster_is_closed(place: Path) -> None:
    """The command has created the cluster, so "nothing was changed" would be wrong."""
    target = Target()
    target.before[BeginRestore] = OutcomeUnknown("no leader", None)

    with pytest.raises(BackupError, match="has no data yet, and refuses reads and writes"):
        run_restore(place, target, create=lambda *_: CreatedCluster(HERE, is_new=True, notices=()))


@pytest.mark.parametrize("name", ["Pad", "P" * MACHINE_NAME_BYTES_MAXIMUM], ids=["short", "long"])
def test_a_cluster_is_only_created_for_the_state_machine_of_the_backup(
    place: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """An empty server reports only the beginning of a long name."""

    def create_cluster(*_: object, before_creation: Callable[[], None]) -> CreatedCluster:
        before_creation()
        return CreatedCluster(HERE, is_new=True, notices=())

    def target_with(machine: ReportedMachine) -> Target:
        target = Target()
        target.figures |= dict(figures_of(Measurements(machine=machine)))
        return target

    monkeypatch.setattr("raftudp.operations.administration.restore.create_cluster", create_cluster)
    backed_up(Source(data=stream(machine=[MachineSlice(name, 2, b"state")])), place / "own")

    for other in (ReportedMachine(), ReportedMachine(name, 1), ReportedMachine("Other", 2)):
        with pytest.raises(BackupError, match=r"(?s)No cluster was created.*ss-0 does not run it"):
            run_restore(place, target_with(other), file="own")

    assert run_restore(place, target_with(ReportedMachine(name, 2)), file="own").is_changed


def test_silent_servers_are_not_written_to(place: Path) -> None:
    """It is not known to which cluster they belong."""
    target = Target(is_silent=True)
    with pytest.raises(
        BackupError, match=r"no server answers that it belongs to .*Run the same command again"
    ):
        restored(place, target)
    assert not target.held


@pytest.mark.parametrize("epoch", [CLUSTER.epoch, CLUSTER.epoch + 1])
def test_a_backup_of_the_same_cluster_needs_a_confirmation(place: Path, epoch: int) -> None:
    """In every epoch: keys that were deleted since would come back."""
    (place / "marker").unlink()
    cluster = CLUSTER._replace(epoch=epoch)
    assert FileMarker(place / "marker").create(CREATED._replace(cluster=cluster))
    target = Target(ITEMS[1:], cluster=cluster)
    with pytest.raises(BackupError, match="not confirmed"):
        restored(place, target)
    assert target.steps == ["lock"]


BANK = MachineSlice("Bank", 1, b"balances")


@pytest.fixture
def with_machine(place: Path) -> Path:
    """The backup also has the state of a state machine, in two pieces."""
    (place / "backup").unlink()
    pieces = [BANK._replace(data=b"bala"), BANK._replace(data=b"nces")]
    backed_up(Source(data=stream(machine=pieces)), place / "backup")
    return place


def test_the_state_machine_is_restored(with_machine: Path) -> None:
    """The whole state at once."""
    target = Target()
    restored(with_machine, target)
    assert target.machine == BANK


def test_the_state_machine_can_be_left_out(with_machine: Path) -> None:
    """The administrator gives the option."""
    target = Target()
    restored(with_machine, target, keys_only=True)
    assert target.machine is None


def test_a_state_machine_in_use_is_not_overwritten(with_machine: Path) -> None:
    """Unless the administrator confirms it. The keys are left alone too."""
    target = Target()
    target.machine = BANK._replace(data=b"others")
    with pytest.raises(BackupError, match="not confirmed"):
        restored(with_machine, target)
    assert not target.held
    assert target.machine.data == b"others"


@pytest.mark.parametrize("command", [BeginRestore, SwitchRestore])
def test_no_key_is_replaced_if_the_state_machine_is_not(with_machine: Path, command: type) -> None:
    """The replicas refuse its version or its state. The cluster accepts writes again."""
    target = Target([OTHER])
    target.before[command] = Outcome.WRONG_MACHINE
    with pytest.raises(BackupError, match=r"Nothing was changed.* not restored.*\n--keys-only$"):
        run_restore(with_machine, target, Asked())
    assert (list(target.held), target.state.restore) == ([OTHER.key], None)
    run_restore(with_machine, target, Asked(), keys_only=True)


@pytest.mark.parametrize("in_force", [BANK._replace(version=2), BANK._replace(name="Shop")])
def test_a_dry_run_refuses_another_machine(with_machine: Path, in_force: MachineSlice) -> None:
    target = Target([OTHER])
    target.machine = in_force
    with pytest.raises(BackupError, match="Bank, version 1, was not restored"):
        run_restore(with_machine, target, is_dry=True)

    assert run_restore(with_machine, target, is_dry=True, keys_only=True).is_changed
    for accepted in (None, BANK._replace(data=b"others")):
        target.machine = accepted
        assert run_restore(with_machine, target, is_dry=True).is_changed


def test_a_refusal_says_that_the_version_may_be_in_force(with_machine: Path) -> None:
    """The client activates the replicas' version before it sends `BeginRestore`."""
    target = Target([OTHER])
    target.before[BeginRestore] = Outcome.WRONG_MACHINE
    with pytest.raises(BackupError, match=r"may now be in force.* into a new cluster"):
        run_restore(with_machine, target, Asked())


def test_replicas_without_the_class_get_nothing(with_machine: Path) -> None:
    """The error says how to restore only the keys."""
    target = Target()
    target.before[BeginRestore] = NotDone("ss-0 runs no state machine")
    with pytest.raises(BackupError, match=r"ss-0 runs no state machine(.|\n)*--keys-only"):
        restored(with_machine, target)
    assert not target.held


AHEAD = (CLUSTER.epoch + 1) * STEP
"""Revisions rise by so much more, for a recovery after the backup."""


def test_keys_come_with_their_numbers_and_a_second_run_changes_nothing(place: Path) -> None:
    """Of the keys of raftudp, those of running processes are dropped."""
    backed_up(Source(data=stream_at_level_6(CLUSTER, SAVED)), place / "backup")
    target = Target()
    run_restore(place, target)
    revision = target.state.revision
    assert revision >= MINIMUM + AHEAD and target.state.ttls.latest_token >= 77
    wanted = [item._replace(mod_revision=revision) for item in (TTL, LEASED, PLAIN, TOKEN)]
    assert list(target.held.values()) == wanted
    assert target.state.ttls.get(TTL.key).ttl_ms == 5_000
    run_restore(place, target)
    assert target.steps == ["lock", BeginRestore, RestoreBlock, SwitchRestore, "lock"]
    assert not target.reported_backups, "a temporary backup must not silence the alert"


SIGNED_IN = Put(LOGIN_RECORD_PREFIX + b"app", encode_logins(LoginRecord()))
SIGNED_OUT = Put(SIGNED_IN.key, encode_logins(LoginRecord({}, (10,))))
COMMON = [Put(b"data", b"1"), Put(TOKEN.key, b"1"), SIGNED_IN]
RELEASED_LOCK = [PutWithTtl(LOCK, b"host", 5_000, 0, 10**9), Delete(LOCK)]


@pytest.mark.parametrize(
    ("only_saved", "only_present", "asks"),
    [
        pytest.param([], [Put(TOKEN.key, b"2")], True, id="changed token"),
        pytest.param([], [Put(TOKEN_RECORD_PREFIX + b"2", b"")], True, id="further token"),
        pytest.param([], [Delete(TOKEN.key)], False, id="missing token"),
        pytest.param([Put(ACCESS_PREFIX + b"a", b"")], [], False, id="ended access"),
        pytest.param([SIGNED_OUT], [], False, id="ended login"),
        pytest.param(RELEASED_LOCK, [], False, id="fencing token"),
        pytest.param([], [Put(b"data", b"1")], False, id="version"),
        pytest.param([], [Delete(b"data"), Put(b"data", b"1")], False, id="create revision"),
    ],
)
def test_a_difference_beside_the_users_values_is_restored(
    place: Path, only_saved: list[Operation], only_present: list[Operation], asks: bool
) -> None:
    """An earlier restore has made all else equal. A token is lost only after a confirmation."""
    target = Target()
    save(place, COMMON)
    run_restore(place, target)
    for operation in only_present:
        target.apply(operation)

    source = cluster_with(COMMON + only_saved)
    save(place, COMMON + only_saved)
    confirm = Asked()
    run_restore(place, target, confirm, include=("tokens",))

    assert bool(confirm.lines) == asks
    assert values(target) == values(source)
    assert target.state.ttls.latest_token >= source.state.ttls.latest_token
    assert target.held[b"data"].version == source.held[b"data"].version
    assert target.held[b"data"].create_revision == source.held[b"data"].create_revision


@pytest.mark.parametrize("held", [0, 2, len(ITEMS)])
def test_a_backup_without_revisions_raises_them_above_its_index(place: Path, held: int) -> None:
    """Also for the keys that the command of an older version has written, without a question."""
    target = Target(ITEMS[:held])
    restored(place, target)
    for item in ITEMS:
        assert target.held[item.key].create_revision == item.revision
        assert target.held[item.key].mod_revision >= 9 + STEP + AHEAD


def test_members_that_are_too_old_get_nothing(place: Path) -> None:
    """The error names a member, before any question."""
    target = Target([OTHER])
    target.figures["level_supported"] = ONE_REVISION
    with pytest.raises(BackupError, match=r"No key was restored: ss-0 runs an earlier .* Upgrade"):
        run_restore(place, target)
    assert not target.steps


def test_an_old_member_does_not_stop_a_cluster_that_has_the_level(place: Path) -> None:
    """It has returned after the first restore began. Its own `restore` could not finish that."""
    target = Target()
    told = []
    target.figures |= {"level": FLOOR, "level_supported": ONE_REVISION}
    run_restore(place, target, tell=told.append)
    assert len(target.held) == len(ITEMS) and "Upgrade or stop ss-0" in told[0]


def test_the_backup_of_a_full_store_fits_and_no_more(place: Path) -> None:
    """That store may have used the reserve."""
    limit = run_restore(place, Target()).facts.memory_bytes - SYSTEM_RESERVE_BYTES
    target = Target()
    target.figures |= {"keys": 0, "data_bytes": 0, "data_memory_bytes": 0}
    target.figures["data_bytes_maximum"] = limit - 1
    with pytest.raises(BackupError, match="the data limit of ss-0"):
        run_restore(place, target)
    target.figures["data_bytes_maximum"] = limit
    restored(place, target)


@pytest.mark.parametrize(
    ("records", "fitting"),
    [
        ([b""], RESTORE_BLOCK_SLICES_MAXIMUM),
        ([b""] * (RESTORE_BLOCK_RECORDS_MAXIMUM // 2), 2),
        ([b"x" * 25], 2),
        ([b"x" * 51], 1),
    ],
)
def test_blocks_are_bounded(records: list[bytes], fitting: int) -> None:
    """By slices, records and bytes."""
    begin = BeginRestore(1, "", commands.Source.ETCD, 0, 0, expects_empty=True)
    blocks = blocks_of(begin, [RecordsSlice(records, records)] * (fitting + 1), 100)
    assert [(block.number, len(block.slices)) for block in blocks] == [(0, fitting), (1, 1)]


@pytest.mark.parametrize("key", [b"raftudp/lock/nightly", b"raftudp/system/certificates/a"])
def test_a_restore_can_continue_while_locks_are_held(place: Path, key: bytes) -> None:
    """The keys of locks and of running servers are not counted as other data."""
    target = Target([ITEMS[0], Item(key, b"1 host:7", 9)])
    run_restore(place, target)
    assert len(target.held) == len(ITEMS) + 1


@pytest.mark.parametrize("data", [[], [Item(b"other", b"", 9)]], ids=["empty", "in use"])
def test_the_records_of_ended_access_stay(place: Path, data: list[Item]) -> None:
    """They are no reason to ask. The backup only adds those that the cluster lacks."""
    saved = [Item(ACCESS_PREFIX + name, b"old", 1) for name in (b"a", b"b")]
    backed_up(Source(stream(held=saved)), place / "older")
    target = Target([*data, *(Item(ACCESS_PREFIX + name, b"new", 9) for name in (b"b", b"c"))])
    run_restore(place, target, Asked(agrees=bool(data)), file="older")
    assert [target.held[key].value for key in sorted(target.held)] == [b"old", b"new", b"new"]


@pytest.mark.parametrize("data", [[], [Item(b"other", b"", 9)]], ids=["empty", "in use"])
def test_logins_that_had_ended_before_the_backup_stay_ended(place: Path, data: list[Item]) -> None:
    """After a total loss, programs log in again before the restore, which creates the record."""

    def record(counter: int, *signed_out: int) -> bytes:
        return encode_logins(LoginRecord({("password", "file"): counter}, signed_out))

    key = LOGIN_RECORD_PREFIX + b"app"
    backed_up(Source(stream(held=[Item(key, record(3, 10), 1)])), place / "older")
    target = Target([*data, Item(key, record(1, 20), 9)])
    run_restore(place, target, Asked(agrees=bool(data)), file="older")
    assert target.held[key].value == record(3, 10, 20)


def test_a_server_that_starts_late_is_checked_before_the_restore_begins(place: Path) -> None:
    """It did not answer before the creation. The leader's refusal would have the wrong advice."""
    target = Target()
    target.ask_diagnosis = lambda _: {}
    target.figures["level_supported"] = ONE_REVISION

    def create(*_: object) -> CreatedCluster:
        del target.ask_diagnosis
        return CreatedCluster(HERE, is_new=True, notices=())

    with pytest.raises(BackupError, match="ss-0 runs an earlier version"):
        run_restore(place, target, create=create)
    assert BeginRestore not in target.steps


def test_a_command_that_was_cancelled_during_its_question_does_not_begin(place: Path) -> None:
    """By its own clock, it still holds the lock."""
    target = Target([Item(b"present", b"", 1)])
    with pytest.raises(BackupError, match="cancelled or replaced"):
        run_restore(place, target, Asked(meanwhile=lambda: target.put(b"", b"another command")))
    assert BeginRestore not in target.steps


def test_only_an_interrupted_restore_is_resumed(place: Path) -> None:
    target = Target()
    with pytest.raises(BackupError, match="Nothing was changed"):
        run_restore(place, target, resumes=True)
    assert not target.steps, "it must not take the lock from another command"


def test_a_restore_that_ends_during_the_wait_for_the_lock_is_not_resumed(place: Path) -> None:
    """Two administrators paste the advised command, which has `--yes`. Clients write in between."""
    target = Target()
    target.apply(commands.PLACEHOLDER)
    target.is_locked = True

    def end_other() -> None:
        target.is_locked = False
        run_restore(place, target, resumes=True)
        target.apply(Put(OTHER.key, OTHER.value))

    target.on_wait = end_other
    with pytest.raises(BackupError):
        run_restore(place, target, Asked(), resumes=True)
    assert OTHER.key in target.held
