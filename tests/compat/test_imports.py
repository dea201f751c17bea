"""What exists only for earlier releases stays in `raftudp/compat/`."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
OLD_NAMES = re.compile(
    r"compat\.(levels|limits)\b|compat import .*\b(levels|limits)\b|(?<!TOO)_OLD\b|\bNEW_CLIENT\b"
    r"|\b(ONE_REVISION|WHOLE_COMMANDS|KEYSPACE|LEVEL_SEQUENCE|MACHINE_SEQUENCE)\b"
    r"|\b(ListPages?|ListAnswer|RangeAnswer|WatchAnswer|InstallSnapshotResponse)\b"
    r"|level [<>=]=? [1-6]\b"
)
"""Old limits, old messages, and the levels below the floor."""


def files_with(pattern: re.Pattern[str]) -> dict[str, list[str]]:
    """The source files outside of the folder, each with what it has of the pattern."""
    paths = [
        path
        for sources in ("raftudp/**/*.py", "raftudp/**/*.c", "raftudp/**/*.js", "shell/**/*.py")
        for path in sorted(ROOT.glob(sources))
        if "compat" not in path.relative_to(ROOT).parts
    ]
    return {
        str(path.relative_to(ROOT)): found
        for path in paths
        if (found := sorted({match[0] for match in pattern.finditer(path.read_text())}))
    }


def test_only_compat_names_old_limits_messages_and_levels() -> None:
    """Other code calls a function of that folder."""
    assert not files_with(OLD_NAMES)
