"""`log`: the end of a server's log beside those of the others."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from rich.console import Group, RenderableType
from rich.text import Text

from raftudp.client.inspection.directory import address_of_sender
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.results import ServerReport
from raftudp.errors import NotDone
from raftudp.formats.wire.admin_messages import HistoryAnswer, LogEntry, SummarisedEntry
from raftudp.limits import LOG_ENTRIES_MAXIMUM
from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.command_results import CommandResult, FailedCommand
from raftudp_shell.printing.rendering import new_table
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.servers import leader_of, named_error, require_answers

ENTRIES_SHOWN: Final = 12
EARLIER_PAGES: Final = 270
"""Maximum number of extra pages of entries that `log` reads to get past a run of ticks, the entries
that only record the passing of time. That is enough for a day of ticks.
"""
TICK: Final = "tick"
TICK_NOTE: Final = (
    "A tick records that time has passed, while a key or lease has a long time to live."
)
NOT_TOLD: Final = "did not send its log in time; try again"
OTHER_ENTRY = "!"
ABSENT = "-"
IN_SNAPSHOT = "*"
LOG_MARKS = {
    OTHER_ENTRY: "another entry than that of {}; it will be replaced on one of them",
    ABSENT: "not in this log",
    IN_SNAPSHOT: "part of a snapshot",
}


class _Row(NamedTuple):
    """A row of the table: one log entry, or consecutive ticks (entries that only record the passing
    of time).
    """

    first: int
    last: int
    kind: str
    terms: list[str]
    summary: str | None


def run(
    context: CommandContext, typed_name: str | None = None, *, count: str = str(ENTRIES_SHOWN)
) -> CommandResult:
    """Run `log [NAME] [--count N]`, which shows the latest log entries of NAME or the leader beside
    those of the other servers.
    """
    is_number = count.isascii() and count.isdecimal()
    if not (is_number and 0 < int(count) <= LOG_ENTRIES_MAXIMUM):
        raise WrongUsage(f"--count needs a whole number from 1 to {LOG_ENTRIES_MAXIMUM}")
    wanted = int(count)

    name = _leader(context) if typed_name is None else context.servers.resolve(typed_name)
    reports = sorted(context.servers.ask(), key=lambda report: report.name != name)
    status = reports[0].answer
    if status is None:
        raise NotDone(named_error(reports[0]))

    ends = [report.answer.last_log_index for report in reports if report.answer is not None]
    # Other logs may be longer, as in figure 7 of the Raft paper. At most half of the rows lie
    # beyond the end of this server's log.
    last_index = min(max(ends), status.last_log_index + wanted // 2)
    servers = [address_of_sender(report) for report in reports if report.answer is not None]
    answers = context.client.ask_history(
        servers, last_index=last_index, entries_maximum=wanted, with_summaries=True
    )
    if reports[0].server not in answers:
        raise NotDone(f"{name} {NOT_TOLD}")

    logs = []
    errors = []
    for report in reports:
        if report.server in answers:
            logs.append((report.name or report.server, answers[report.server]))
        elif report.answer is None:
            errors.append(named_error(report))
        else:
            errors.append(f"{report.name}: {NOT_TOLD}")
    objects = [_fields(report, answers.get(report.server)) for report in reports]

    first_index = last_index - wanted + 1
    rows = _folded(_rows([log for _, log in logs], first_index))
    answering = [server for server in servers if server in answers]
    rows = _filled(context, answering, rows, wanted)
    return CommandResult(_text(logs, rows, errors), objects)


def _leader(context: CommandContext) -> str:
    reports = require_answers(context.servers.ask())
    if leader := leader_of(reports):
        return context.servers.resolve(leader.name)
    name = next(report.name for report in reports if report.answer is not None)
    raise NotDone(f"there is no leader now, so name a server:\n{context.to_copy(f'log {name}')}")


def _filled(
    context: CommandContext, servers: Sequence[str], rows: list[_Row], wanted: int
) -> list[_Row]:
    """Extend the table to `wanted` rows with earlier log entries. This is done only if the table
    became too short because consecutive clock-tick entries were merged into one row.
    """
    if all(row.first == row.last for row in rows):
        return rows

    for _ in range(EARLIER_PAGES):
        end = rows[0].first
        if len(rows) >= wanted or end == 1:
            break

        answers = context.client.ask_history(
            servers, last_index=end - 1, entries_maximum=LOG_ENTRIES_MAXIMUM, with_summaries=True
        )
        logs = [answers[server] for server in servers if server in answers]
        if len(logs) < len(servers) or not logs[0].entries:
            break

        earlier = _rows(logs, max(logs[0].first_index, end - LOG_ENTRIES_MAXIMUM))
        rows = _folded([*(row for row in earlier if row.last < end), *rows])
    return rows[-wanted:]


def _folded(rows: Iterable[_Row]) -> list[_Row]:
    """Merge consecutive tick entries into one row.

    Rows stay separate if merging would hide a new term or a difference between the logs.
    """
    found: list[_Row] = []
    for row in rows:
        if found and found[-1].summary == row.summary == TICK and found[-1].terms == row.terms:
            found[-1] = found[-1]._replace(last=row.last)
        else:
            found.append(row)
    return found


def _rows(known: Sequence[HistoryAnswer], first_index: int) -> Iterator[_Row]:
    """Yield a table row for each log index from `first_index` on. A term is marked if it differs
    from the term in the first log of `known`.
    """
    last = max(log.first_index + len(log.entries) - 1 for log in known)
    for index in range(max(1, first_index), last + 1):
        cells = [_entry_at(log, index) for log in known]
        entries = [cell for cell in cells if not isinstance(cell, str)]

        # Entries with the same index and term are equal, so any of them gives the summary.
        same = [entry for entry in entries if entry.term == entries[0].term]
        kind = same[0].kind if same else ""
        summaries = [visible(one.summary) for one in same if isinstance(one, SummarisedEntry)]
        summary = summaries[0] if summaries else None

        terms = []
        is_first_known = not isinstance(cells[0], str)
        for cell in cells:
            if isinstance(cell, str):
                terms.append(cell)
            elif is_first_known and cell not in same:
                terms.append(f"{cell.term}{OTHER_ENTRY}")
            else:
                terms.append(str(cell.term))

        yield _Row(index, index, visible(kind), terms, summary)


def _text(
    logs: Sequence[tuple[str, HistoryAnswer]], rows: Sequence[_Row], errors: Sequence[str]
) -> RenderableType:
    """Return the table of the logs, with a column of terms for each server, like figure 7 of the
    Raft paper.
    """
    names, known = zip(*logs, strict=True)
    table = new_table()
    table.add_column("INDEX", justify="right", no_wrap=True)
    table.add_column("KIND", no_wrap=True)
    for name in names:
        table.add_column(visible(name), justify="right", no_wrap=True)
    if any(isinstance(one, SummarisedEntry) for log in known for one in log.entries):
        table.add_column("DOES", overflow="fold")

    for first, last, kind, terms, summary in rows:
        if first < last:
            table.add_row(f"{first}-{last}", kind, *terms, f"{last - first + 1:,} ticks")
        elif summary:
            table.add_row(str(first), kind, *terms, Text(summary))
        else:
            table.add_row(str(first), kind, *terms)

    marks = {mark for row in rows for term in row.terms for mark in LOG_MARKS if mark in term}
    owner = visible(names[0])
    notes = [Text(f"{owner} knows that entries up to index {known[0].commit_index} are committed.")]
    notes += [
        Text(f"{mark} {text.format(owner)}") for mark, text in LOG_MARKS.items() if mark in marks
    ]
    if any(row.summary == TICK for row in rows):
        notes.append(Text(TICK_NOTE))
    notes += [Text(visible(error)) for error in errors]
    return Group(table, Text(""), *notes)


def _entry_at(log: HistoryAnswer, index: int) -> LogEntry | SummarisedEntry | str:
    """Return the entry at `index`: `IN_SNAPSHOT` before the received entries, `ABSENT` after
    them.
    """
    place = index - log.first_index
    if place < 0:
        return IN_SNAPSHOT
    return log.entries[place] if place < len(log.entries) else ABSENT


def _fields(report: ServerReport, log: HistoryAnswer | None) -> JsonObject:
    if log is None:
        error = report.error or NOT_TOLD
        return {"name": report.name, "commit_index": None, "entries": None, "error": error}
    entries = [
        {"index": index, **entry._asdict()}
        for index, entry in enumerate(log.entries, log.first_index)
    ]
    return {"name": report.name, "commit_index": log.commit_index, "entries": entries}


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `log` command."""
    return {"name": failed.argument(0), "commit_index": None, "entries": None}


LOG = CommandCode(run, failed_fields)
