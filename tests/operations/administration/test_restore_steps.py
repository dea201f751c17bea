"""The order of the steps of a restore, if each of them succeeds."""

from pathlib import Path

import pytest

from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.items import Item
from raftudp.core.store.restores.commands import BeginRestore, SwitchRestore
from raftudp.operations.administration.backup_file import OwnBackup
from raftudp.operations.administration.restore_plan import RestoreOptions, RestorePlanner
from raftudp.operations.administration.restore_steps import (
    AskToReplace,
    FetchPresent,
    FetchTokens,
    Procedure,
    RestoreSteps,
    SavePresent,
    SendBlocks,
    ShowPreview,
)
from tests.operations.administration.backup_source import CLUSTER, Source, backed_up, stream


@pytest.fixture
def backup(tmp_path: Path) -> OwnBackup:
    backed_up(Source(), tmp_path / "backup")
    return OwnBackup(tmp_path / "backup")


@pytest.fixture
def present(tmp_path: Path) -> OwnBackup:
    backed_up(Source(data=stream(CLUSTER, [Item(b"other", b"", 1)])), tmp_path / "present")
    return OwnBackup(tmp_path / "present")


def steps_for(backup: OwnBackup, *, keys_only: bool = False) -> RestoreSteps:
    options = RestoreOptions(keys_only)
    return RestoreSteps(RestorePlanner(backup, options), CLUSTER.cluster_id, 9)


def follow(procedure: Procedure[bool], present: OwnBackup | None) -> tuple[list[object], bool]:
    """All steps, and whether the restore has changed the cluster."""
    steps = [next(procedure)]
    try:
        while True:
            result = {FetchPresent: present, FetchTokens: {}}.get(type(steps[-1]), Outcome.DONE)
            steps.append(procedure.send(result))
    except StopIteration as end:
        return steps, end.value


def test_a_new_cluster_must_still_be_empty(backup: OwnBackup) -> None:
    """Nothing is fetched or saved, so only the replicas can protect a write that came first."""
    (begin, *rest), has_changed = follow(steps_for(backup, keys_only=True).run(is_new=True), None)
    assert begin.expects_empty and (begin.machine, begin.machine_version) == ("", 0)
    assert list(map(type, rest)) == [ShowPreview, SendBlocks, SwitchRestore] and has_changed


def test_data_is_replaced_after_a_question_and_a_copy(
    backup: OwnBackup, present: OwnBackup
) -> None:
    """If it equals the backup, nothing is done."""
    steps, has_changed = follow(steps_for(backup).run(), present)
    order = [FetchPresent, AskToReplace, BeginRestore, FetchTokens]
    order += [SavePresent, SendBlocks, SwitchRestore]
    assert list(map(type, steps)) == order and has_changed
    steps, has_changed = follow(steps_for(backup).run(), backup)
    assert list(map(type, steps)) == [FetchPresent] and not has_changed
