"""What a restore without options keeps and leaves out."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp.cli.inspect import inspect_command
from raftudp.core.store.commands import Operation, Put
from raftudp.core.store.restores.commands import PLACEHOLDER, LeaseRule, SwitchRestore
from raftudp.errors import BackupError, NoAnswer
from raftudp.formats.wire.admin_messages import RestoreAnswer
from raftudp.operations.administration.backup_file import BackupFacts
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration import etcd_files
from tests.operations.administration.restore_scenarios import (
    cluster_with,
    leased,
    patroni,
    restored,
    save,
    values,
)
from tests.operations.administration.restore_target import CREATED, Asked, Target, run_restore

HOUR_S = 3_600
IN_USE = [Put(b"data", b"now")]
LEASE_OBJECT = b"k8s\0\n\x1f\n\x16coordination.k8s.io/v1\x12\x05Lease"


LEASES = [*leased(1, HOUR_S, b"hour"), *leased(2, 24 * HOUR_S, b"day")]


def guard(folder: bytes = b"/service/db/") -> dict[bytes, bytes]:
    return {
        folder + b"initialize": b"7450000000000000001",
        folder + b"status": b'{"optime":18446744073709551615}',
    }


@pytest.fixture
def place(tmp_path: Path) -> Path:
    assert FileMarker(tmp_path / "marker").create(CREATED)
    return tmp_path


@pytest.mark.parametrize("present", [[], IN_USE], ids=["empty", "in use"])
@pytest.mark.parametrize(
    ("backup", "returning"),
    [
        ({}, [b"day", b"hour"]),
        ({"hours": 1}, [b"day"]),
        ({"hours": 25}, []),
        ({"hours": -1}, []),
        ({"member": "ss-0"}, []),
        ({"is_own": True}, []),
    ],
    ids=str,
)
def test_time_passes_for_leases(
    place: Path, present: list[Operation], backup: dict, returning: list[bytes]
) -> None:
    save(place, LEASES, **backup)
    after, shown = restored(place, present)
    assert list(after) == returning
    assert bool(re.search(r"leave out \d keys? with a lease", shown)) == (len(returning) < 2)
    assert list(restored(place, present, leases=LeaseRule.LIVE)[0]) == [b"day", b"hour"]


def test_inspect_shows_what_a_new_cluster_does_not_get(place: Path) -> None:
    save(place, [*LEASES, *patroni(b"old")], hours=2)
    shown = " ".join(CliRunner().invoke(inspect_command, [str(place / "backup")]).output.split())
    assert "leases 2 with 2 keys: day, hour." in shown
    assert "not restored 1 key with a lease: hour." in shown
    assert "--leases live" in shown and "--include patroni" in shown


def test_time_passes_during_the_question(place: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    save(place, LEASES)
    ages_ms = [0]
    target = cluster_with(IN_USE)
    monkeypatch.setattr(BackupFacts, "age_ms", lambda _: ages_ms[-1])
    done = run_restore(place, target, Asked(meanwhile=lambda: ages_ms.append(1_000 * HOUR_S)))
    assert list(target.held) == [b"day"] and done.keys == 1


@pytest.mark.parametrize("added", [{}, {"include": ("patroni",)}])
@pytest.mark.parametrize(
    "options", [{}, {"leases": LeaseRule.BACKUP}, {"include": ("patroni",)}, {"keep": (b"/",)}]
)
def test_a_resumed_restore_has_the_same_result(place: Path, options: dict, added: dict) -> None:
    save(place, [*LEASES, *patroni(b"old"), Put(b"/other", b""), Put(b"/x", b"")], hours=2)
    target = Target()
    told = []
    target.before[SwitchRestore] = NoAnswer("silent", "silent")
    with pytest.raises(BackupError):
        run_restore(place, target, **options)
    run_restore(place, target, resumes=True, tell=told.append, **added)
    assert values(target) == restored(place, [], **options | added)[0]
    assert "unlike this command" not in str(told)


def test_a_resumed_restore_without_known_options_brings_no_ended_lease_back(place: Path) -> None:
    """Both answers of the leader name the rule of `--leases backup`, which nobody has chosen."""
    save(place, LEASES, hours=2)
    target = Target()
    target.apply(PLACEHOLDER)

    # A new leader may not have applied the begin yet.
    target.pending = lambda **_: RestoreAnswer(1, 0, False, LeaseRule.BACKUP, ())
    with pytest.raises(BackupError):
        run_restore(place, target, resumes=True)
    assert not target.held

    # The first command was interrupted just after it had created the cluster.
    del target.pending
    run_restore(place, target, resumes=True)
    assert list(target.held) == [b"day"]


@pytest.mark.parametrize("folder", [b"/service/db/", b"/db/", b"/a/b/citus/0/"])
def test_patroni_keeps_its_keys_in_any_namespace(place: Path, folder: bytes) -> None:
    old = patroni(b"old", folder)
    new = patroni(b"new", folder)
    save(place, old)
    after, shown = restored(place, new + IN_USE)
    assert after == dict(new) and "--include patroni" in shown and "failover" not in shown
    after, shown = restored(place, [])
    command = "failover citus --group 0" if b"citus" in folder else "failover db"
    assert after == guard(folder) and f"{command} --candidate" in shown
    assert "leave out 1 key of Patroni" in shown
    assert command in restored(place, list(map(Put, after, after.values(), strict=True)))[1]
    assert restored(place, new, include=("patroni",))[0] == dict(old)
    save(place, [])
    assert restored(place, new + IN_USE)[0] == dict(new)


@pytest.mark.parametrize(
    "others",
    [
        {b"/service/web/config": b'{"ttl":30}', b"/service/web/leader": b"a"},
        {b"/service/db/notes": b""},
        {b"/app/initialize": b"1790000000000000000", b"/app/config": b"{}", b"/app/sync": b"{}"},
        {b"/dhcp/leases/kube-system/kube-a": b"10.0.0.1"},
        {b"/registry/example.com/leases/default/a": b"k8s:enc:aescbc:v1:"},
    ],
)
def test_no_key_of_another_program_is_left_out(place: Path, others: dict[bytes, bytes]) -> None:
    save(place, [*patroni(b"old"), *map(Put, others, others.values(), strict=True)])
    assert restored(place, [])[0] == others | guard()
    assert restored(place, patroni(b"new"))[0] == others | dict(patroni(b"new"))


@pytest.mark.parametrize("is_own", [False, True])
def test_a_key_that_no_prefix_separates_is_restored(place: Path, is_own: bool) -> None:
    """Patroni's key keeps the value that it gets during the question."""
    others = dict.fromkeys([b"/service/db/sync.bak", b"/service/db/status2"], b"saved")
    save(place, [*patroni(b"old"), *map(Put, others, others.values(), strict=True)], is_own=is_own)
    assert restored(place, [])[0] == others | guard()
    (place / "saved").unlink(missing_ok=True)
    target = cluster_with(patroni(b"new") + IN_USE)
    latest = patroni(b"latest")
    run_restore(place, target, Asked(meanwhile=lambda: target.apply(latest[1])))
    assert values(target) == others | dict(latest)


def test_a_key_that_patroni_has_deleted_stays_deleted_beside_a_longer_one(place: Path) -> None:
    """No prefix separates the two keys. The old one would repeat a failover."""
    other = Put(b"/service/db/failover.bak", b"")
    save(place, [*patroni(b"old"), Put(b"/service/db/failover", b"old"), other])

    after, _ = restored(place, patroni(b"new"))
    assert after == dict([*patroni(b"new"), other])


def test_a_key_that_patroni_creates_during_the_question_stays(place: Path) -> None:
    other = Put(b"/service/db/notes", b"")
    new = Put(b"/service/db/history", b"[]")
    save(place, [*patroni(b"old"), other])
    target = cluster_with(patroni(b"new") + IN_USE)
    run_restore(place, target, Asked(meanwhile=lambda: target.apply(new)))
    assert values(target) == dict([*patroni(b"new"), other, new])


def test_only_the_missing_cluster_of_patroni_is_named(place: Path) -> None:
    save(place, [*patroni(b"old"), *patroni(b"old", b"/service/trial/")])
    after, shown = restored(place, patroni(b"new"))
    assert after == dict(patroni(b"new")) | guard(b"/service/trial/")
    assert "patronictl remove trial" in shown and "failover db" not in shown
    after, shown = restored(place, patroni(b"new"), keep=(b"/service/",))
    assert after == dict(patroni(b"new")) and "/service/trial/. Because of --keep" in shown


def test_the_choice_of_a_primary_is_advised_while_patroni_waits(place: Path) -> None:
    """Also by a second restore, which changes nothing."""
    save(place, [put for name in b"abc" for put in patroni(b"old", b"/service/%c/" % name)])
    target = cluster_with(patroni(b"new", b"/service/a/"))
    for _ in range(2):
        choice, others = run_restore(place, target, Asked()).next_steps
        assert choice.endswith("\npatronictl failover b --candidate MEMBER")
        assert others == "Do the same for c."
    save(place, patroni(b"old"))
    assert not run_restore(place, cluster_with(patroni(b"new")), Asked()).next_steps


def test_more_clusters_of_patroni_than_prefixes(place: Path) -> None:
    folders = [b"/service/db%d/" % number for number in range(300)]
    old, new = ([put for one in folders for put in patroni(name, one)] for name in (b"a", b"b"))
    others = dict.fromkeys([b"/service/db1", b"/service/db27/notes", b"/service/web"], b"")
    save(place, [*old, *map(Put, others, others.values(), strict=True)])
    assert len(restored(place, [])[0]) == len(others) + 2 * len(folders)
    assert restored(place, new)[0] == others | dict(new)
    save(place, [*old, *(Put(b"/service/db%dx" % number, b"") for number in range(300))])
    with pytest.raises(BackupError, match="a shorter prefix"):
        restored(place, new)
    assert restored(place, new, keep=(b"/service/db",))[0] == dict(new)


@pytest.mark.parametrize("kept", [b"/", b"/service/", b"/service/db/status"])
def test_keep_does_not_remove_the_guard(place: Path, kept: bytes) -> None:
    save(place, [*patroni(b"old"), Put(kept + b"x", b""), Put(b"a", b"")])
    assert restored(place, [], keep=(kept,))[0] == guard() | {b"a": b""}


def test_keep_leaves_out_a_key_that_is_a_prefix_of_the_guard(place: Path) -> None:
    save(place, [*patroni(b"old"), Put(b"/service/db", b"")])
    assert restored(place, [], keep=(b"/service/",))[0] == guard()


def test_keep_has_priority_over_include(place: Path) -> None:
    save(place, patroni(b"old"))
    after, shown = restored(place, [], keep=(b"/service/",), include=("patroni",))
    assert after == guard() and "--include restores" not in shown
    for present in (
        [],
        list(map(Put, after, after.values(), strict=True)),
    ):  # a second restore keeps the guard
        assert restored(place, present, include=("patroni",))[0] == dict(patroni(b"old")) | guard()


@pytest.mark.parametrize("value", [LEASE_OBJECT, b"k8s:enc:aescbc:v1:"])
def test_kubernetes_keeps_its_lease_objects(place: Path, value: bytes) -> None:
    key = b"/own/leases/kube-system/kube-scheduler"
    pod = b"/own/pods/default/a"
    save(place, [Put(key, value + b"old"), Put(pod, b"")])
    assert restored(place, [Put(key, value)])[0] == {key: value, pod: b""}


def test_a_snapshot_of_etcd_leaves_holders_and_leaders_alone(place: Path) -> None:
    """An empty cluster gets all of it."""
    old = patroni(b"old")
    new = patroni(b"new")
    changes = [etcd_files.put(at, *one) for at, one in enumerate([*old, (b"lock/1", b"", 1)], 4)]
    leases = {b"lease": [etcd_files.lease_record(1, 60)]}
    (place / "backup").write_bytes(etcd_files.member_file(changes, leases))
    assert restored(place, [])[0] == dict(old) | {b"lock/1": b""}
    assert restored(place, leased(2, 60, b"lock/2"))[0] == dict(old) | {b"lock/2": b""}
    assert restored(place, new)[0] == dict(new)


@pytest.mark.parametrize("typed", [b"service/", b"/services/", b"/Service/", b"/sevrice"])
def test_a_mistyped_prefix_is_named_in_an_empty_cluster(place: Path, typed: bytes) -> None:
    save(place, [Put(key, b"") for key in (b"/app/a", b"/service/db/a", b"z")])
    assert "Did you mean /service/?" in restored(place, [], keep=(typed,))[1]


def save_etcd(place: Path, leased_key: bytes) -> None:
    changes = [etcd_files.put(4, b"config"), etcd_files.put(5, leased_key, b"", 1)]
    leases = {b"lease": [etcd_files.lease_record(1, 60)]}
    (place / "backup").write_bytes(etcd_files.member_file(changes, leases))


def test_an_unrelated_key_does_not_cost_etcd_its_leases(place: Path) -> None:
    """The guide on systemd leaves such a key."""
    save_etcd(place, b"lock/1")
    target = cluster_with([Put(b"colour", b"red")])

    done = run_restore(place, target, Asked())

    assert values(target) == {b"config": b"v", b"lock/1": b""}
    assert target.held[b"lock/1"].lease == 1
    assert not done.left_out


@pytest.mark.parametrize("present", [[Put(b"config", b"")], leased(2, 60, b"lock/2")])
def test_leases_of_etcd_stay_out_of_a_cluster_that_its_programs_may_use(
    place: Path, present: list[Operation]
) -> None:
    """The lease may be alive in etcd, so the message must not say that it has ended."""
    save_etcd(place, b"member")

    after, shown = restored(place, present)

    assert b"member" not in after
    assert "leave out 1 key with a lease: member" in shown
    assert "already has leases, or keys of the snapshot" in shown and "has ended" not in shown


def test_a_lock_that_is_taken_during_the_question_outlasts_a_snapshot_of_etcd(place: Path) -> None:
    save_etcd(place, b"lock/1")
    target = cluster_with([Put(b"colour", b"red")])

    def take_lock() -> None:
        for operation in leased(2, 60, b"lock/2"):
            target.apply(operation)

    run_restore(place, target, Asked(meanwhile=take_lock))

    assert values(target) == {b"config": b"v", b"lock/2": b""}
