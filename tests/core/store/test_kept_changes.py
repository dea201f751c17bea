"""The last changes before the switch of a restore stay readable for watches."""

import pytest

from raftudp.core.store.commands import Put
from raftudp.core.store.keys.history import HistoryLimits
from raftudp.core.store.restores import kept_changes
from raftudp.core.store.work import finish
from tests.core.store.applying import execute, machine_with_session, read_changes


@pytest.mark.parametrize("blocks", [0, 2])
def test_the_latest_blocks_that_fit_are_kept(blocks: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A watch must learn exactly which changes are gone."""
    state = machine_with_session(HistoryLimits(block_changes=2))
    execute(state, *(Put(b"a", bytes([number]) * 50) for number in range(11)))
    dropped, *fitting = state.store.history.changes.blocks[-blocks - 1 :]
    room = sum(block.size_bytes + block.previous_bytes for block in fitting)
    monkeypatch.setattr(kept_changes, "KEPT_CHANGES_BYTES", room)
    kept = kept_changes.KeptChanges(state.store, [b"a"], state.last_applied + 1).store
    assert kept.history.begins_after == dropped.last_revision
    wanted = [(b"a", b"b")], dropped.last_revision, 10_000
    assert finish(read_changes(kept, *wanted)) == finish(read_changes(state.store, *wanted))
