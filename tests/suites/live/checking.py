"""Checks the results of clients, and checks the checker."""

from pathlib import Path

from raftudp.simulation.checks.history import Recorded
from raftudp.simulation.checks.linearizability import SearchResult, Verdict, check
from tests.simulation.history_file import load, save
from tests.suites.live.corruption import with_lost_write, with_stale_read


def check_linearizable(operations: list[Recorded], path: Path, where: str) -> int:
    """Check that the history is linearizable, and that it would not be with a stale read or a lost
    write.

    The history is saved in `path`. Errors include `where`. Returns the number of visited
    configurations.
    """
    verdict = checked(operations, path)
    for each in (verdict, check(operations)):
        assert each.answer is SearchResult.LINEARIZABLE, "\n".join((where, *each.explanations))
    for name, spoil in (("stale", with_stale_read), ("lost", with_lost_write)):
        spoilt = checked(spoil(operations), path.with_name(f"{name}.jsonl"))
        assert spoilt.answer is SearchResult.VIOLATED, (
            f"a planted {name} value is not seen; {where}"
        )
    return verdict.states


def checked(operations: list[Recorded], path: Path) -> Verdict:
    """The result for the exported history, which has no revisions."""
    save(path, operations)
    return check(load(path))
