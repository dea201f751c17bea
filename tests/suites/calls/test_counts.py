"""The calls for each operation stay within 5% of the recorded table."""

import pytest

from raftudp.common.system import IS_LINUX
from tests.suites.calls.table import counted_lines, recorded_lines

TOLERANCE = 0.05
ROUNDING = 0.1
"""The table has one decimal place, so a tiny change can move a count by this much."""


def is_close(recorded_line: str, counted_line: str) -> bool:
    recorded, counted = (line.strip("|").split("|") for line in (recorded_line, counted_line))
    return recorded[:3] == counted[:3] and all(
        round(abs(now - before), 1) <= max(TOLERANCE * before, ROUNDING)
        for before, now in zip(map(float, recorded[3:]), map(float, counted[3:]), strict=True)
    )


@pytest.mark.parametrize(
    ("counts", "passes"),
    [
        ("210.0 | 1.0", True),
        ("190.0 | 0.8", True),
        ("210.1 | 0.9", False),
        ("189.9 | 0.9", False),
        ("200.0 | 1.1", False),
    ],
)
def test_each_count_may_differ_by_the_tolerance(counts: str, passes: bool) -> None:
    assert is_close("| etcd | put | 1 | 200.0 | 0.9 |", f"| etcd | put | 1 | {counts} |") == passes


@pytest.mark.thorough
@pytest.mark.timeout(600)  # it is bound to one processor, which may be busy
@pytest.mark.skipif(not IS_LINUX, reason="other systems send and receive with other calls")
def test_the_counts_are_close_to_the_table() -> None:
    """A count that falls must be recorded too. Otherwise it could rise again unnoticed."""
    recorded = recorded_lines()
    counted = counted_lines()
    rows = zip(recorded[2:], counted[2:], strict=True)
    if lines := [f"-{before}\n+{now}" for before, now in rows if not is_close(before, now)]:
        advice = [
            "To see the calls of a row: python -m tests.suites.calls Client put 1",
            "To accept the new counts: python -m tests.suites.calls --rewrite",
        ]
        text = [
            f"Counts differ from COUNTS.md by more than {TOLERANCE:.0%}.",
            f" {counted[0]}",
            *lines,
            *advice,
        ]
        pytest.fail("\n".join(text), pytrace=False)
