"""No change makes an operation cost more calls unnoticed."""

from __future__ import annotations

import difflib

import pytest

from raftudp import native
from raftudp.common.system import IS_LINUX
from tests.suites.calls.table import counted_lines, recorded_lines


@pytest.mark.timeout(600)  # it is bound to one processor, which may be busy
@pytest.mark.skipif(not IS_LINUX, reason="other systems send and receive with other calls")
def test_the_table_has_the_present_counts() -> None:
    """A count that falls must be recorded too. Otherwise it could rise again unnoticed."""
    is_native = native.DatagramSocket is not None
    recorded, counted = recorded_lines(is_native=is_native), counted_lines(is_native=is_native)
    changes = difflib.unified_diff(recorded, counted, "COUNTS.md", "now", n=0, lineterm="")
    if lines := [line for line in changes if not line.startswith("@")]:
        advice = [
            "To see the calls of a row: python -m tests.suites.calls Client put 1",
            "To accept the new counts: python -m tests.suites.calls --rewrite",
        ]
        text = ["The numbers of calls have changed.", f" {counted[0]}", *lines, *advice]
        pytest.fail("\n".join(text), pytrace=False)
