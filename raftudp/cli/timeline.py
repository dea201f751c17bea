"""`raftudp timeline`: show what the replicas did, from their logs."""

from pathlib import Path
from typing import BinaryIO, cast

import click

from raftudp.cli.log_places import default_source, files_in, hints_for_up
from raftudp.common.program import examples, option, possible_path
from raftudp.common.sentences import listed
from raftudp.errors import TextError
from raftudp.timeline.events import Event
from raftudp.timeline.log_files import LogEvents, read_log
from raftudp.timeline.log_history import history_of
from raftudp.timeline.page import Timeline, page

OUTPUT = Path("timeline.html")
NOTHING_FOUND = (
    "No log line of a replica was found. Logs must be in JSON: start the replicas with --log-format"
    " json"
)


@click.command(
    epilog=examples(
        "raftudp timeline data/ss-*.log",
        "kubectl logs -l app=rep --prefix --tail=-1 | raftudp timeline -",
    ),
)
@click.argument(
    "files",
    nargs=-1,
    type=click.Path(allow_dash=True),
    metavar="[FILE]...",
)
@option(
    "--output",
    default=OUTPUT,
    type=click.Path(path_type=Path, dir_okay=False),
    callback=possible_path,
    metavar="HTML",
    help="The page to write.",
)
def timeline(*, files: tuple[str, ...], output: Path) -> None:
    """Write one HTML page that shows what the replicas did: elections, votes, crashes, restarts.

    FILE is the log of a replica in JSON, a data directory of `raftudp up`, or `-` for standard
    input. Give the logs of all replicas. The default is a pipe, or the running `up`.
    """
    if not files:
        files = (default_source("timeline", "no `raftudp up` runs. Give FILE, or use a pipe"),)
    names = files_in(files)
    if str(output) in names:
        raise click.UsageError(f"{output} is one of the logs; give another file with --output")

    found: list[Event] = []
    notes: list[str] = []
    for name in names:
        log = _read(name)
        found += log.events
        notes += _left_out(name, log)
    if not found:
        hints = hints_for_up("timeline") if "-" in names else []
        raise click.ClickException("\n".join([*notes, NOTHING_FOUND, *hints]))

    servers = sorted({event.server for event in found})
    if missing := sorted({event.other for event in found if event.other} - set(servers)):
        notes.append(f"there are no log lines of {listed(missing)}: give all logs")
    for note in notes:
        click.echo(note, err=True)

    found = history_of(found)
    title = f"raftudp: {', '.join(servers)}"
    comment = "".join(f" {note[0].upper()}{note[1:]}." for note in notes)
    write_page(Timeline(title, found, start_us=0, comment=comment), output)


def _read(name: str) -> LogEvents:
    """Read the events of the log file `name`, or of standard input for `-`."""
    try:
        with click.open_file(name, "rb") as file:
            return read_log(cast("BinaryIO", file))
    except TextError as error:
        raise click.ClickException(f"{name} can't be read: {error}") from None
    except OSError as error:
        raise click.ClickException(
            f"{name} can't be read ({error.strerror}); check its name"
        ) from None


def _left_out(name: str, log: LogEvents) -> list[str]:
    """Return warnings about a log that is empty, has unusable lines, or lacks its end."""
    told = []
    if not log.lines:
        told.append(f"{name} is empty")
    if log.left_out:
        lines = f"{log.left_out:,} of {log.lines:,} lines"
        told.append(f"{name}: {lines} left out, because they are no JSON log lines of a replica")
    if log.damage:
        told.append(f"{name}: the end is missing ({log.damage})")
    return told


def write_page(shown: Timeline, output: Path) -> None:
    """Write the timeline as an HTML page to `output`, and print its path."""
    try:
        output.write_text(page(shown), encoding="utf-8")
    except OSError as error:
        raise click.ClickException(
            f"the page can't be written to {output} ({error.strerror}); give another file"
        ) from None
    click.echo(f"{len(shown.events):,} events: open {output} in a browser", err=True)
