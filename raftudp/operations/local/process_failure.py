"""Finds out why the process of a replica failed: from its exit status and the end of its log."""

import json
import os
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.common.program import WRONG_SETTINGS
from raftudp.limits import KIB
from raftudp.server.runtime.log.log_messages import FINAL_EVENTS

_END_BYTES: Final = 64 * KIB
"""The amount that is read from the end of a replica's log to find out why its process failed."""


class ProcessFailure(NamedTuple):
    """The exit status and the error message of a process that has failed."""

    exit_status: int
    """The exit status of the process, or -N if signal N killed it."""
    reason: str | None
    """The error that ended the process. None if it printed none."""

    @property
    def text(self) -> str:
        """How and why the process ended, as a sentence without a subject and a full stop."""
        how = how_ended(self.exit_status)
        return how if self.reason is None else f"{how}: {self.reason.removesuffix('.')}"

    @property
    def is_permanent(self) -> bool:
        """Whether the process would fail again with the same settings."""
        return self.exit_status == WRONG_SETTINGS


def how_ended(exit_status: int) -> str:
    """How a process ended, for a sentence. A negative status is the number of a signal."""
    if exit_status < 0:
        return f"was killed (signal {-exit_status})"
    return f"ended with exit status {exit_status}"


def last_error(log_file: Path) -> str | None:
    """The error at the end of a replica's log, in one line. None if there is none."""
    reasons: list[str] = []
    for line in reversed(last_lines(log_file)):
        event = _event(line)
        if event is None and line.strip():  # the end of a traceback
            return " ".join(reasons) or line.strip()
        if event is not None:
            if event.get("event") not in FINAL_EVENTS:
                break
            reasons.insert(0, str(event.get("why")))
    return " ".join(reasons) or None


def last_lines(log_file: Path) -> list[str]:
    """The lines in the last `_END_BYTES` of a log; no lines if it can't be read."""
    try:
        with log_file.open("rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - _END_BYTES))
            return log.read(_END_BYTES).decode(errors="backslashreplace").splitlines()
    except OSError:
        return []


def _event(line: str) -> dict[str, object] | None:
    """Parse a log line. None if the line is other output of a process that fails."""
    try:
        event = json.loads(line)
    except ValueError, RecursionError:
        return None
    return event if isinstance(event, dict) else None
