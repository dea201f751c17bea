"""Decides what counts as a call, and counts."""

from collections import Counter, defaultdict
from collections.abc import Callable
from types import FrameType

from tests.suites.calls.scheduler import scheduler


def count_calls(work: Callable[[], object], *, libraries: bool) -> dict[str, Counter[str]]:
    """The calls of all threads during `work`, by program and function."""
    calls: dict[str, Counter[str]] = defaultdict(Counter)

    def on_call(frame: FrameType, _event: str, _argument: None) -> None:
        # A generator counts once: versions of Python differ in whether they resume it to close it.
        if frame.f_trace_lines:
            frame.f_trace_lines = False
            name = _function_name(frame)
            if name.startswith("raftudp") or (libraries and not name.startswith("tests")):
                calls[scheduler.threads[0].program][name] += 1

    scheduler.trace(on_call)
    work()
    scheduler.trace(None)
    return calls


def _function_name(frame: FrameType) -> str:
    """Generated methods of named tuples and dataclasses are named after their class."""
    code = frame.f_code
    module = frame.f_globals.get("__name__")
    if code.co_argcount and (
        code.co_filename == "<string>" or code.co_name in ("_make", "_replace")
    ):
        first = frame.f_locals[code.co_varnames[0]]
        kind = first if isinstance(first, type) else type(first)
        return f"{kind.__module__}:{kind.__name__}.{code.co_name.replace('<lambda>', '__new__')}"
    return f"{module}:{code.co_qualname}"
