"""The order of the steps of a restore, if each of them succeeds."""

from __future__ import annotations

from pathlib import Path

import pytest

from raftudp.administration.backup_file import OwnBackup
from raftudp.administration.restore_steps import (
    AskToReplace,
    FetchPresent,
    Procedure,
    RestoreOptions,
    RestoreSteps,
    SavePresent,
    SendBlocks,
)
from raftudp.errors import BackupError
from raftudp.store.commands import Outcome
from raftudp.store.keys.items import Item
from raftudp.store.restores.commands import BeginRestore, SwitchRestore
from tests.administration.test_backup import CLUSTER, Source, backed_up, stream


@pytest.fixture
def backup(tmp_path: Path) -> OwnBackup:
    backed_up(Source(), tmp_path / "backup")
    return OwnBackup(tmp_path / "backup")


@pytest.fixture
def present(tmp_path: Path) -> OwnBackup:
    backed_up(Source(data=stream(CLUSTER, [Item(b"other", b"", 1)])), tmp_path / "present")
    return OwnBackup(tmp_path / "present")


def steps_for(backup: OwnBackup, *, keys_only: bool = False, can_keep: bool = True) -> RestoreSteps:
    options = RestoreOptions(keys_only)
    return RestoreSteps(backup, CLUSTER.cluster_id, 9, options=options, can_keep=can_keep)


def follow(procedure: Procedure[bool], present: OwnBackup | None) -> tuple[list[object], bool]:
    """All steps, and whether the restore has changed the cluster."""
    steps = [next(procedure)]
    try:
        while True:
            result = present if isinstance(steps[-1], FetchPresent) else Outcome.DONE
            steps.append(procedure.send(result))
    except StopIteration as end:
        return steps, end.value


def test_a_new_cluster_must_still_be_empty(backup: OwnBackup) -> None:
    """Nothing is compared or saved, so only the replicas can protect a write that came first."""
    (begin, *rest), has_changed = follow(steps_for(backup, keys_only=True).run(is_new=True), None)
    assert begin.expects_empty and (begin.machine, begin.machine_version) == ("", 0)
    assert [*map(type, rest)] == [SendBlocks, SwitchRestore] and has_changed


def test_data_is_replaced_after_a_question_and_a_copy(
    backup: OwnBackup, present: OwnBackup
) -> None:
    """If it equals the backup, nothing is done."""
    steps, has_changed = follow(steps_for(backup).run(), present)
    order = [FetchPresent, AskToReplace, BeginRestore, SavePresent, SendBlocks, SwitchRestore]
    assert [*map(type, steps)] == order and has_changed
    steps, has_changed = follow(steps_for(backup).run(), backup)
    assert [*map(type, steps)] == [FetchPresent] and not has_changed


def test_old_replicas_with_leases_are_refused_before_the_question(
    backup: OwnBackup, present: OwnBackup
) -> None:
    """So the cluster is never read-only for it. A restore that changes nothing is no error."""
    present.facts = present.facts._replace(leases=1)
    procedure = steps_for(backup, can_keep=False).run()
    next(procedure)
    with pytest.raises(BackupError, match="can't keep living leases"):
        procedure.send(present)
    assert not follow(steps_for(present, can_keep=False).run(), present)[1]
