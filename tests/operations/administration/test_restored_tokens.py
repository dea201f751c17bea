"""Tokens in a restore: their lines in the preview, and the choice of which ones count."""

from pathlib import Path

import pytest

from raftudp.core.store.commands import Delete, Operation, Put
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import SwitchRestore
from raftudp.errors import BackupError
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.operations.administration.restored_tokens import TokenChanges, with_kept_tokens
from raftudp.system.marker.file_marker import FileMarker
from tests.operations.administration.backup_source import Source, backed_up
from tests.operations.administration.restore_scenarios import cluster_with, values
from tests.operations.administration.restore_target import CREATED, Asked, Target, run_restore

LEAKED = TOKEN_RECORD_PREFIX + b"leaked"
SUCCESSOR = TOKEN_RECORD_PREFIX + b"successor"
REFUSAL = "(?s)--keep raftudp/system/tokens/\n.*--include tokens"
CHANGES = [Delete(LEAKED), Put(LEAKED, b"rotated"), Put(SUCCESSOR, b"hash")]


@pytest.fixture
def place(tmp_path: Path) -> Path:
    assert FileMarker(tmp_path / "marker").create(CREATED)
    return tmp_path


@pytest.fixture
def target(place: Path) -> Target:
    """A cluster whose data has changed since its backup, but not its token."""
    target = cluster_with([Put(b"a", b"then"), Put(b"b", b"then"), Put(LEAKED, b"hash")])
    backed_up(Source(data=target.stream()), place / "backup")
    target.apply(Put(b"a", b"now"))
    target.apply(Put(b"b", b"now"))
    return target


@pytest.mark.parametrize("is_dry", [False, True])
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_of_tokens_is_refused(
    place: Path, target: Target, change: Operation, is_dry: bool
) -> None:
    target.apply(change)
    before = values(target)

    with pytest.raises(BackupError, match=REFUSAL):
        run_restore(place, target, Asked(), is_dry=is_dry)

    assert values(target) == before and target.state.restore is None


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_during_the_question_is_refused(
    place: Path, target: Target, change: Operation
) -> None:
    with pytest.raises(BackupError, match=REFUSAL):
        run_restore(place, target, Asked(meanwhile=lambda: target.apply(change)))

    assert values(target)[b"a"] == b"now" and target.state.restore is None


def test_keeping_one_token_says_nothing_of_the_others(place: Path, target: Target) -> None:
    target.apply(Delete(LEAKED))
    target.apply(Put(SUCCESSOR, b"hash"))

    with pytest.raises(BackupError, match="delete 1 token or user: successor"):
        run_restore(place, target, Asked(), keep=(LEAKED,))


def test_the_undo_of_a_restore_needs_the_choice_too(place: Path, target: Target) -> None:
    target.apply(Delete(LEAKED))
    before = values(target)
    run_restore(place, target, Asked(), include=("tokens",))
    assert LEAKED in values(target)

    with pytest.raises(BackupError, match=REFUSAL):
        run_restore(place, target, Asked(), place / "again", file="saved")
    run_restore(place, target, Asked(), place / "again", file="saved", include=("tokens",))

    assert values(target) == before


def test_equal_tokens_and_an_empty_cluster_need_no_choice(place: Path, target: Target) -> None:
    for number, cluster in enumerate((target, Target())):
        run_restore(place, cluster, Asked(), place / str(number))
        assert values(cluster) == {b"a": b"then", b"b": b"then", LEAKED: b"hash"}


def interrupt(place: Path, target: Target, **options: object) -> None:
    target.before[SwitchRestore] = KeyboardInterrupt()
    with pytest.raises(BackupError, match="Interrupted"):
        run_restore(place, target, Asked(), **options)


def test_a_resumed_restore_remembers_the_choice(place: Path, target: Target) -> None:
    target.apply(Delete(LEAKED))
    interrupt(place, target, include=("tokens",))

    run_restore(place, target, Asked(), resumes=True)

    assert LEAKED in values(target)


def test_a_choice_at_the_resumption_drops_no_kept_prefix(place: Path, target: Target) -> None:
    """The token is removed while the restore is interrupted."""
    interrupt(place, target, keep=(b"b",))
    target.apply(Delete(LEAKED))

    with pytest.raises(BackupError, match=REFUSAL):
        run_restore(place, target, Asked(), resumes=True)
    run_restore(place, target, Asked(), resumes=True, keep=(TOKEN_RECORD_PREFIX,))

    assert values(target) == {b"a": b"then", b"b": b"now"}


def test_each_kind_of_change_has_its_consequence() -> None:
    changes = TokenChanges()
    changes.added.append(b"a")
    changes.deleted.extend([b"b", b"c"])
    added, deleted = changes.lines(is_in_use=True)
    assert added == "- add 1 token or user: a. It can sign in again."
    assert deleted == "- delete 2 tokens or users: b, c. Each can't sign in any more."
    assert changes.lines(is_in_use=False)[0] == "- add 1 token or user: a"


@pytest.mark.parametrize("slice_length", [1, 2, 5])
def test_the_other_tokens_are_restored_in_order_if_one_is_kept(slice_length: int) -> None:
    first, kept, last = (TOKEN_RECORD_PREFIX + name for name in (b"a", b"b", b"c"))
    keys = [b"data", first, kept, last, b"z"]
    parts = [keys[start : start + slice_length] for start in range(0, len(keys), slice_length)]
    saved = [RecordsSlice(part, [b"saved"] * len(part)) for part in parts]

    sent = with_kept_tokens(saved, (kept,), {kept: b"present"})

    pairs = [pair for one in sent for pair in zip(one.keys, one.records, strict=True)]
    assert pairs == [(key, b"present" if key == kept else b"saved") for key in keys]
