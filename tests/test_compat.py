"""What exists only for earlier releases stays in `raftudp/compat/`.

`python -m tests.test_compat` lists the other files that know of them.
"""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FILES_MAXIMUM = 15
OLD_NAMES = re.compile(
    r"compat\.(levels|limits)\b|compat import .*\b(levels|limits)\b|(?<!TOO)_OLD\b|\bNEW_CLIENT\b"
    r"|\b(ONE_REVISION|WHOLE_COMMANDS|KEYSPACE|LEVEL_SEQUENCE|MACHINE_SEQUENCE)\b"
    r"|\b(ListPages?|ListAnswer|RangeAnswer|WatchAnswer|InstallSnapshotResponse)\b"
    r"|level [<>=]=? [1-6]\b"
)
"""Old limits, old messages, and the levels below the floor."""
KNOWLEDGE = re.compile(
    r"\braftudp\.compat\b|(?<![\d.])0\.[1-7]\.0(?!\.?\d)|versions?\s+(up to\s+)?0\.[1-7]\b"
    r"|\bold(er)?\s+(clients?|versions?|replicas?|releases?)\b|\blevels?\s+[1-7]\b",
    re.IGNORECASE,
)


def files_with(pattern: re.Pattern[str]) -> dict[str, list[str]]:
    """The source files outside of the folder, each with what it has of the pattern."""
    paths = [
        path
        for sources in ("raftudp/**/*.py", "raftudp/**/*.c", "raftudp/**/*.js", "shell/**/*.py")
        for path in sorted(ROOT.glob(sources))
        if not path.is_relative_to(ROOT / "raftudp" / "compat")
    ]
    return {
        str(path.relative_to(ROOT)): found
        for path in paths
        if (found := sorted({match[0] for match in pattern.finditer(path.read_text())}))
    }


def test_only_compat_names_old_limits_messages_and_levels() -> None:
    """Other code calls a function of that folder."""
    assert not files_with(OLD_NAMES)


def test_few_files_know_of_an_old_version() -> None:
    """A file does if it imports the folder, or names a release or a level up to the floor."""
    found = files_with(KNOWLEDGE)
    assert len(found) <= FILES_MAXIMUM, found


if __name__ == "__main__":
    for title, wanted in (("forbidden", OLD_NAMES), ("knows", KNOWLEDGE)):
        for name, texts in files_with(wanted).items():
            print(title, name, texts)
