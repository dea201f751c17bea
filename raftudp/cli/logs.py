"""`raftudp logs`: print the logs of several servers as one text."""

import io
import math
import os
import re
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from queue import Empty
from typing import Final, assert_never

import click

from raftudp.cli.log_places import default_source, files_in, has_up_moved, hints_for_up
from raftudp.common.connection import is_up_running
from raftudp.common.durations import parse_duration
from raftudp.common.program import examples
from raftudp.common.waiting_files import WaitingInput
from raftudp.system.kubernetes.api import HOST_VARIABLE
from raftudp.timeline.log_files import time_of
from raftudp.timeline.merged_logs import pod_logs
from raftudp.timeline.merged_logs.files import is_regular, read_files
from raftudp.timeline.merged_logs.kubectl import Kubectl, KubectlError
from raftudp.timeline.merged_logs.lines import LEVELS, NO_TIME, MergedLine, Selection
from raftudp.timeline.merged_logs.merger import NEW_WAIT_S, LogMerger
from raftudp.timeline.merged_logs.sources import AllEnded, Notice, PastExpected, Problem, Sources
from raftudp_shell.running.signals import Ended, ending_by_signals

RIGHTS: Final = "You need the rights to list and watch `pods`, and to get `pods/log`."
POLL_S: Final = 0.1
_UNIX_TIME: Final = re.compile(r"@?(\d{10,}(?:\.\d+)?)")
"""Matches a value of --since that is a Unix time in seconds: at least ten digits, optionally after
`@`. Such a number is not meant as a duration, which would exceed 31 years.
"""


def _since(_context: click.Context, _option: click.Parameter, text: str | None) -> datetime:
    if text is None:
        return NO_TIME
    with suppress(ValueError, OverflowError, OSError):
        if at := _time_meant(text, datetime.now(UTC)):
            return at
    raise click.BadParameter(
        "give a duration such as 10m, a time in UTC such as 12:00 or 2026-01-31T12:00, or a Unix"
        " time in seconds"
    )


def _time_meant(text: str, now: datetime) -> datetime | None:
    if unix := _UNIX_TIME.fullmatch(text):
        return datetime.fromtimestamp(float(unix[1]), UTC)
    if clock := re.fullmatch(r"(\d\d?)(:.+)", text):
        at = time_of({"timestamp": f"{now.date()}T{clock[1]:0>2}{clock[2]}"})
        return now - (now - at) % timedelta(days=1) if at else None  # within the last 24 hours
    with suppress(ValueError):
        if (seconds := parse_duration(text)) >= 0:
            return now - timedelta(seconds=seconds)
    return time_of({"timestamp": text})


@click.command(
    epilog=examples(
        "raftudp logs --kubernetes --follow",
        "raftudp logs --since 10m --level warning data/ss-*.log",
        "docker compose logs | raftudp logs",
    ),
)
@click.argument("files", nargs=-1, type=click.Path(allow_dash=True), metavar="[FILE]...")
@click.option(
    "--follow",
    "-f",
    is_flag=True,
    help="Print new lines until Ctrl-C, also of rotated files, new pods and restarted containers."
    " It ends with an error when the folders of all files are removed, or when the `up` that it"
    " found was restarted in another folder.",
)
@click.option(
    "--since",
    metavar="TIME",
    callback=_since,
    help="Leave out lines older than a duration (10m), a time in UTC (12:00, 2026-01-31T12:00) or"
    " a Unix time.",
)
@click.option("--level", type=click.Choice(LEVELS), help="Leave out lines of a lower level.")
@click.option(
    "--all",
    "with_routine",
    is_flag=True,
    help="Also show routine lines, debug lines, all advice and each repetition.",
)
@click.option("--kubernetes", "-k", is_flag=True, help="Read the pods of all replicas, by kubectl.")
@click.option(
    "--namespace", "-n", metavar="NAME", help="Namespace of the pods; it implies --kubernetes."
)
@click.option("--context", metavar="NAME", help="Context of kubectl; it implies --kubernetes.")
@click.option(
    "--release",
    metavar="NAME",
    help="Helm release or StatefulSet, if the namespace has several; it implies --kubernetes.",
)
def logs(
    *,
    files: tuple[str, ...],
    follow: bool,
    since: datetime,
    level: str | None,
    with_routine: bool,
    kubernetes: bool,
    namespace: str | None,
    context: str | None,
    release: str | None,
) -> None:
    """Print the logs of replicas and gateways as one text, in order of time.

    FILE can be a data directory of `raftudp up`. By default it reads a pipe, or else the logs of
    the running `up`. For the entries of the Raft log, use `raftudp log NAME`.
    """
    kubernetes = kubernetes or (namespace, context, release) != (None, None, None)
    if kubernetes and files:
        raise click.UsageError("FILE and the options for Kubernetes can't be used together")

    with_routine = with_routine or level == "debug"
    selection = Selection(with_routine, level or LEVELS[0], since)
    sources = Sources()
    merger = LogMerger(
        datetime.now(UTC),
        folds=not with_routine,
        has_colours=_has_colours(),
        columns=_terminal_columns,
        new_wait_s=pod_logs.NEW_WAIT_S if kubernetes else NEW_WAIT_S,
    )

    try:
        with ending_by_signals(), ExitStack() as until_end:
            if kubernetes:
                kubectl = until_end.enter_context(closing(Kubectl(namespace, context)))
                pods = pod_logs.PodLogs(kubectl, release, sources, selection, follows=follow)
                sources.start("the list of pods", pods.read)
                is_live = follow
            else:
                is_live = _start_files(files, sources, selection, follows=follow)
            problems, has_lines = _print(sources, merger, is_live=is_live, stops_early=follow)
    except KubectlError as error:
        problems = [str(error)]
        has_lines = False
    except KeyboardInterrupt, Ended:
        _write(merger, math.inf)
        sys.exit(130)

    _write(merger, math.inf)
    if any("(Forbidden)" in problem for problem in problems):
        problems.append(RIGHTS)
    if problems or not (has_lines or kubernetes):
        raise click.ClickException("\n".join(problems) or _no_lines_message())


def _start_files(
    files: Sequence[str], sources: Sources, selection: Selection, *, follows: bool
) -> bool:
    """Start to read the files, or else the default source. Returns whether lines can still come."""
    is_abandoned = None
    if not files:
        source = default_source("logs", _no_lines_message(), accepts_empty_input=True)
        files = [source]
        if source != "-":
            is_abandoned = partial(has_up_moved, source)

    opened = {name: _open(name) for name in files_in(files)}
    is_live = follows or not all(map(is_regular, opened.values()))

    read = partial(
        read_files, opened, sources, selection, follows=follows, is_abandoned=is_abandoned
    )
    sources.start("the logs", read)
    return is_live


def _no_lines_message() -> str:
    problem = "there are no log lines. Name files, or use a pipe; `kubectl exec` needs -i."
    return " ".join([problem, *hints_for_up("logs"), "For pods, run:\nraftudp logs --kubernetes"])


def _has_colours() -> bool:
    is_wanted = not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    return is_wanted and sys.stdout.isatty()


def _terminal_columns() -> int:
    try:
        return os.get_terminal_size(sys.stdout.fileno()).columns
    except OSError:  # standard output is no terminal
        return 0


def _open(name: str) -> io.FileIO:
    try:
        # Python aborts at its end if a thread still reads `sys.stdin`, so this is another object.
        source = os.dup(0) if name == "-" else name
        return WaitingInput(source)
    except OSError as error:
        raise click.ClickException(
            f"{name} can't be read ({error.strerror}); give the name of a log file."
            f" {_where_logs_are()} For the entries of a server's Raft log, use `raftudp log NAME`"
        ) from None


def _where_logs_are() -> str:
    if HOST_VARIABLE in os.environ and not is_up_running():
        return "Outside the pod, `kubectl logs NAME` shows a replica's messages."
    return "`raftudp logs` alone shows all replicas of `raftudp up`."


def _print(
    sources: Sources, merger: LogMerger, *, is_live: bool, stops_early: bool
) -> tuple[list[str], bool]:
    """Print the merged log lines until all sources have ended.

    Returns the error messages of the sources, and whether any line arrived. With `stops_early`,
    printing stops at the first error, so that a followed log is not lost silently.
    """
    problems: list[str] = []
    has_lines = False
    while not (problems and stops_early):
        with suppress(Empty):
            arrived = sources.arrivals.get(timeout=POLL_S)
            match arrived:
                case MergedLine():
                    merger.add(arrived, time.monotonic())
                    has_lines = True
                case PastExpected():
                    merger.expect_past(time.monotonic())
                case Notice():
                    click.echo(arrived.text, err=True)
                case Problem():
                    problems.append(arrived.text)
                case AllEnded():
                    break
                case _:
                    assert_never(arrived)

        # Files end soon, so all their lines can wait, and their order is exact.
        now_s = time.monotonic() if is_live else -math.inf
        _write(merger, now_s)
    return problems, has_lines


def _write(merger: LogMerger, now_s: float) -> None:
    sys.stdout.writelines(f"{row}\n" for row in merger.due(now_s))
    sys.stdout.flush()
