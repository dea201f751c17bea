"""The exceptions with which a run can end."""

from collections.abc import Sequence


class Violation(Exception):
    """A safety rule was broken. `check` names the kind of check that found it."""

    def __init__(self, check: str, message: str) -> None:
        super().__init__(f"{check}: {message}")
        self.check = check
        self.server: str | None = None
        """The name of the server in whose Raft step the violation was found. None if it was found
        elsewhere.
        """
        self.trace: Sequence[object] = ()
        """The trace events of the step that broke the rule. The outputs of that step are never
        processed.
        """

    def locate(self, server: str, trace: Sequence[object]) -> None:
        """Record the server and the trace events of the Raft step that broke the rule."""
        self.server = server
        self.trace = trace


class Stuck(Exception):
    """The cluster did not recover after all faults had ended."""


class Crash(Exception):
    """Raised to crash a simulated process at the current line."""


def first_difference(one: bytes, other: bytes) -> str:
    """The first difference between two states, with some bytes around it."""
    pairs = enumerate(zip(one, other, strict=False))
    differences = (at for at, (ours, theirs) in pairs if ours != theirs)
    shorter_bytes = min(len(one), len(other))
    place = next(differences, shorter_bytes)

    some = slice(max(0, place - 30), place + 50)
    return f"{one[some]!r} and {other[some]!r}"
