"""Tells the answer to a question from a pasted command that happens to follow the question."""

from __future__ import annotations

import re


def is_answer(line: str) -> bool:
    """Whether a line can answer one of the shell's questions: with yes, no, or a cluster ID."""
    return re.fullmatch(r"y|ye|yes|n|no|[0-9a-f]{32}", line.strip().lower()) is not None
