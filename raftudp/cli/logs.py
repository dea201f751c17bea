"""`raftudp logs`: print the logs of several servers as one text."""

from __future__ import annotations

import io
import math
import os
import stat
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from queue import Empty, Queue
from threading import Thread
from typing import BinaryIO, Final, NamedTuple

import click

from raftudp.common.program import examples
from raftudp.errors import TextError
from raftudp.timeline.log_files import DAMAGE, log_lines
from raftudp.timeline.merged_logs import LogMerger, MergedLine, parsed

FROM_PODS: Final = "kubectl logs -l app=rep --tail=-1 | kubectl exec -i c1 -- raftudp logs"
NO_INPUT: Final = (
    f"there are no log lines. Name files, or use a pipe; `kubectl exec` needs -i:\n{FROM_PODS}"
)
POLL_S: Final = 0.1
LINES_READ_AHEAD: Final = 10_000


class _EndOfLog(NamedTuple):
    problem: str


@click.command(
    short_help="Print the logs of servers as one text, in order of time.",
    epilog=examples(
        "raftudp logs data/ss-*.log", "kubectl logs -f -l app=rep --tail=-1 | raftudp logs"
    ),
)
@click.argument("files", nargs=-1, type=click.Path(allow_dash=True), metavar="[FILE]...")
@click.option(
    "--all",
    "with_routine",
    is_flag=True,
    help="Also show routine lines, debug lines and all advice.",
)
def logs(*, files: tuple[str, ...], with_routine: bool) -> None:
    """Print the logs of replicas and gateways as one text, in order of time.

    Without FILE, it reads standard input. It follows a pipe until the pipe ends. It needs no
    cluster, and also runs in a pod: `kubectl exec -i c1 -- raftudp logs`. For the entries of the
    Raft log, use `raftudp log NAME`.
    """
    if not files and os.isatty(0):
        raise click.UsageError(NO_INPUT)
    opened = {name: _open(name) for name in files or ["-"]}
    has_pipe = not all(stat.S_ISREG(os.fstat(file.fileno()).st_mode) for file in opened.values())
    arrivals: Queue[MergedLine | _EndOfLog] = Queue(LINES_READ_AHEAD)
    for name, file in opened.items():
        Thread(target=_read, args=(name, file, with_routine, arrivals), daemon=True).start()
    if problems := _print(arrivals, len(opened), has_pipe=has_pipe):
        raise click.ClickException("\n".join(problems))


def _open(name: str) -> BinaryIO:
    try:
        # Python aborts at its end if a thread still reads `sys.stdin`, so this is another object.
        return io.FileIO(os.dup(0) if name == "-" else name)
    except OSError as error:
        raise click.ClickException(
            f"{name} can't be read ({error.strerror}); give the name of a log file. For the entries"
            " of a server's Raft log, use `raftudp log NAME`"
        ) from None


def _read(
    name: str, file: BinaryIO, with_routine: bool, arrivals: Queue[MergedLine | _EndOfLog]
) -> None:
    problem = f"{name} can't be read to its end"
    try:
        with file:
            for line in parsed(log_lines(file, is_limited=False), with_routine=with_routine):
                arrivals.put(line)
        problem = ""
    except (TextError, OSError, *DAMAGE) as error:
        problem += f": {error}"
    finally:
        arrivals.put(_EndOfLog(problem))


def _print(arrivals: Queue[MergedLine | _EndOfLog], count: int, *, has_pipe: bool) -> Sequence[str]:
    """Print lines until `count` logs have ended, or until Ctrl-C. Returns the problems."""
    merger = LogMerger(datetime.now(UTC))
    ends: list[_EndOfLog] = []
    has_lines = False
    try:
        while len(ends) < count:
            with suppress(Empty):
                arrived = arrivals.get(timeout=POLL_S)
                if isinstance(arrived, _EndOfLog):
                    ends.append(arrived)
                else:
                    merger.add(arrived, time.monotonic())
                    has_lines = True
            # Files end soon, so all their lines can wait, and their order is exact.
            _write(merger, time.monotonic() if has_pipe else -math.inf)
    except KeyboardInterrupt:
        _write(merger, math.inf)
        sys.exit(130)
    _write(merger, math.inf)
    return [end.problem for end in ends if end.problem] or ([] if has_lines else [NO_INPUT])


def _write(merger: LogMerger, now_s: float) -> None:
    sys.stdout.writelines(f"{row}\n" for row in merger.due(now_s))
    sys.stdout.flush()
