"""Which rule for leases a restore takes, and what its preview says."""

import re
from pathlib import Path
from random import Random

import pytest

from raftudp.core.store.commands import Delete, Operation, Put, PutWithTtl
from raftudp.core.store.restores.commands import BeginRestore, Keeping, LeaseRule
from raftudp.errors import BackupError, StoreFull
from raftudp.feature_level import RESTORES
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.backup_file import BackupFacts, OwnBackup
from raftudp.operations.administration.comparison import BackupComparison
from raftudp.operations.administration.omissions import LOCK_QUEUE
from raftudp.system.marker.file_marker import FileMarker
from tests.core.store.pending_restores import lease
from tests.operations.administration.backup_source import CLUSTER, Source, backed_up
from tests.operations.administration.restore_scenarios import cluster_with, values
from tests.operations.administration.restore_target import CREATED, Asked, Target, run_restore

SAVED = [
    *(Put(b"data", b"then"), Put(b"sync", b"then"), PutWithTtl(b"timed", b"", 5_000, None, None)),
    *lease(10, b"lock/a", b"event"),
]
PRESENT = [Put(b"data", b"now"), Put(b"sync", b"now"), *lease(11, b"lock/b")]


def save(target: Target, file: Path) -> OwnBackup:
    backed_up(Source(data=target.stream()), file)
    return OwnBackup(file)


@pytest.fixture
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """It has the backup `SAVED` of another cluster, which stays young, and a marker file."""
    monkeypatch.setattr(BackupFacts, "age_ms", lambda _: 0)
    other = cluster_with(SAVED)
    other.cluster = CLUSTER
    save(other, tmp_path / "backup")
    assert FileMarker(tmp_path / "marker").create(CREATED)
    return tmp_path


def test_the_preview_says_what_stays_and_what_comes_back(place: Path) -> None:
    """A second run changes nothing, and does not call the data equal."""
    target = cluster_with(PRESENT)
    confirm = Asked()
    told = []
    run_restore(place, target, confirm, keep=(b"sync",))
    assert confirm.lines[1:-2] == [
        "- add 2 keys: event, timed",
        "- change 1 key: data",
        "- keep 1 key held by a living lease: lock/b",
        "- leave out 1 key of a lock or an election: lock/a",
        f"  {LOCK_QUEUE.explanation}",
        "- leave out 1 key because of --keep: sync",
        "  They stay as they are now. To restore them, leave out --keep.",
        "- bring back 1 key with a lease: event",
        "- bring back 1 key with a time to live: timed",
    ]
    assert re.match(r"What comes back is \d+s old.*--leases none", confirm.lines[-2])
    assert list(target.held) == [b"data", b"event", b"lock/b", b"sync", b"timed"]
    run_restore(place, target, keep=(b"sync",), tell=told.append)
    assert "- leave out 1 key because of --keep: sync" in told and "already" not in str(told)


def test_the_preview_warns_if_a_holder_loses_its_key(place: Path) -> None:
    """With --leases backup."""
    confirm = Asked()
    run_restore(place, cluster_with(PRESENT), confirm, leases=LeaseRule.BACKUP)
    assert "- take 1 key from a living lease: lock/b" in confirm.lines


@pytest.mark.parametrize(
    ("present", "rule", "leased"),
    [([], None, [b"event", b"lock/a"]), ([], LeaseRule.NONE, []), (lease(10), None, [])],
)
def test_an_empty_cluster_gets_young_leases_by_default(
    place: Path, present: list[Operation], rule: LeaseRule | None, leased: list[bytes]
) -> None:
    """One with a lease is in use: its holder has released the lock."""
    target = cluster_with(present)
    run_restore(place, target, leases=rule)
    assert [key for key, item in target.held.items() if item.lease] == leased


def test_replicas_that_cannot_keep_leases_are_refused(place: Path) -> None:
    target = cluster_with(PRESENT[:1])
    target.figures["level_supported"] = RESTORES
    with pytest.raises(BackupError, match="Upgrade all replicas first"):
        run_restore(place, target, Asked())


def test_kept_keys_count_for_the_data_limit(place: Path) -> None:
    """The error says so."""
    target = cluster_with(lease(11, b"large", value=bytes(100_000)))
    target.before[BeginRestore] = StoreFull("full")
    with pytest.raises(BackupError, match=r"Nothing was changed.*the keys that stay need 9\d"):
        run_restore(place, target, Asked())


@pytest.mark.parametrize("rule", [LeaseRule.LIVE, LeaseRule.NONE])
def test_the_preview_agrees_with_the_switch(place: Path, rule: LeaseRule) -> None:
    """For random keys, leases and prefixes."""
    random = Random(1)
    keys = [b"%c/%d" % (name, end) for name in b"ab" for end in range(4)]

    def drawn() -> Target:
        operations = [Put(key, bytes(random.randrange(2))) for key in random.sample(keys, 4)]
        for number in random.sample((1, 2, 3), 2):
            operations += lease(number, *random.sample(keys, 2))
        return cluster_with(operations)

    for number in range(25):
        target = drawn()
        keeping = Keeping(rule, random.choice([(), (b"a",)]))
        files = save(target, place / "present"), save(drawn(), place / "backup")
        found = BackupComparison(*files, keeping=keeping)
        before = target.held
        run_restore(place, target, Asked(), place / str(number), leases=rule, keep=keeping.prefixes)
        after = target.held
        assert found.added.keys == len(after.keys() - before)
        assert found.deleted.keys == len(before.keys() - after)
        assert found.changed.keys == sum(before[key] != after[key] for key in before.keys() & after)
        assert found.memory_bytes == target.state.memory_bytes


def test_the_preview_warns_if_a_lease_hides_permanent_data(place: Path) -> None:
    """That happens when a restore is undone. The advice brings the value back."""
    target = cluster_with([*PRESENT, Put(b"event", b"permanent")])
    run_restore(place, target, Asked(), place / "before")
    confirm = Asked()
    run_restore(place, target, confirm, place / "second", file="before")
    assert "- leave out 1 key with a lease now, and none in the backup: event" in confirm.lines
    target.apply(Delete(b"event"))
    run_restore(place, target, Asked(), place / "third", file="before")
    assert target.held[b"event"].value == b"permanent"


def test_the_preview_warns_of_a_prefix_without_keys(place: Path) -> None:
    """A mistyped prefix protects nothing."""
    confirm = Asked()
    run_restore(place, cluster_with(PRESENT), confirm, keep=(b"/sync", b"lock", b"tim"))
    assert [line for line in confirm.lines if line.startswith("Warning")] == [
        "Warning: --keep /sync matches no key of the cluster or the backup. Did you mean sync?"
    ]


@pytest.mark.parametrize("is_own", [True, False])
def test_the_named_option_restores_what_is_left_out(place: Path, is_own: bool) -> None:
    """Keys of a living lease were deleted or overwritten, and another lease has ended."""
    saved = cluster_with([*lease(1, b"deleted", b"changed"), *lease(2, b"ended")])
    saved.cluster = saved.cluster if is_own else CLUSTER
    save(saved, place / "backup")
    for option in ("--leases live", "--leases backup"):
        target = cluster_with(lease(1, b"changed", value=b"other"))
        left_out = run_restore(place, target, Asked(), leases=LeaseRule.NONE).left_out
        named = {one.reason.option: one.names.encode().split(b", ") for one in left_out}
        assert named == {"--leases backup": [b"changed", b"deleted"], "--leases live": [b"ended"]}
        rule = LeaseRule[option.split()[1].upper()]
        run_restore(place, target, Asked(), place / rule.name, leases=rule)
        assert all(target.held[key].value == saved.held[key].value for key in named[option])
        (place / "saved").unlink(missing_ok=True)


@pytest.mark.parametrize("others", [[], [Put(b"a", b""), Put(b"z", b"")]])
def test_tokens_are_named_and_can_be_kept(place: Path, others: list[Put]) -> None:
    """Also one that is changed during the question."""

    def tokens(value: bytes, *names: bytes) -> list[Put]:
        return [Put(TOKEN_RECORD_PREFIX + name, value) for name in names]

    save(cluster_with(others + tokens(b"old", b"removed", b"pg")), place / "backup")
    present = [Put(b"data", b""), *tokens(b"new", b"pg", b"recent")]
    confirm = Asked()
    run_restore(place, cluster_with(present), confirm, include=("tokens",))
    assert [line.split(". ")[0] for line in confirm.lines[1:-1] if "token" in line] == [
        "- add 1 token or user: removed",
        "- change 1 token or user: pg",
        "- delete 1 token or user: recent",
    ]
    target = cluster_with(present)
    (rotated,) = tokens(b"newer", b"pg")
    confirm = Asked(meanwhile=lambda: target.apply(rotated))
    run_restore(place, target, confirm, place / "second", keep=(TOKEN_RECORD_PREFIX,))
    assert values(target) == dict([*others, rotated, *tokens(b"new", b"recent")])
