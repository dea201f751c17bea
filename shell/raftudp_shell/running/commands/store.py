"""`store`: the keys that each server itself holds. They may be out of date."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.results import ServerReport
from raftudp.errors import NotDone, RaftudpError
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp_shell.parsing.texts import bytes_of, visible
from raftudp_shell.parsing.words import quoted
from raftudp_shell.printing.command_results import (
    CommandResult,
    ExitStatus,
    FailedCommand,
    LongResult,
    TableLayout,
)
from raftudp_shell.printing.long_results import (
    KeyPages,
    full_fields,
    item_texts,
    json_lines,
    with_items,
)
from raftudp_shell.printing.reserved_keys import check_printable
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.servers import UnknownServer, named_error, require_answers

_DUMP: Final = "dump"
_UNKNOWN: Final = dict.fromkeys(("applied_index", "revision", "items"))


def run(context: CommandContext, letters: str | None = None, prefix: str = "") -> CommandResult:
    """Run `store [NAME] [PREFIX]` or `store dump [NAME]`, which lists the keys that each server, or
    only NAME, holds locally.
    """
    if letters == _DUMP and not context.servers.has_name(letters):
        letters = prefix or None
        prefix = ""
    check_printable(bytes_of(prefix))
    if letters is not None:
        name = _server_name(context, letters, prefix)
        context.show(_store(context, name, bytes_of(prefix), context.servers.require_answer(name)))
        return CommandResult()
    reports = require_answers(context.servers.ask())
    errors: list[str] = []

    def store_or_error(report: ServerReport) -> LongResult:
        name = report.name or report.server
        error = report.error or ""
        try:
            if report.answer is not None:  # a silent server is not asked again
                return _store(context, name, bytes_of(prefix), report.answer)
        except RaftudpError as failure:
            error = str(failure)
        errors.append(error)
        text = named_error(report) if report.answer is None else f"{name}: {error}"
        fields = {"name": name, **_UNKNOWN, "error": error}
        return LongResult(lambda _: [f"{visible(text)}\n"], json_lines([fields]))

    with ThreadPoolExecutor(len(reports)) as pool:  # a slow server does not delay the others
        stores = list(pool.map(store_or_error, reports))

    def texts(layout: TableLayout) -> Iterator[str]:
        for number, store in enumerate(stores):
            yield "\n" if number else ""
            yield from store.texts(layout)

    context.show(LongResult(texts, (text for store in stores for text in store.json_texts)))
    return CommandResult(status=ExitStatus.failed_if(len(errors) == len(stores)), reports=reports)


def _server_name(context: CommandContext, letters: str, prefix: str) -> str:
    """Resolve the argument NAME. If it stands alone and matches no server, the error shows where a
    prefix belongs.
    """
    try:
        return context.servers.resolve(letters)
    except UnknownServer as error:
        names = list(context.servers.known())
        if prefix or not names or context.servers.has_name(letters):
            raise
        command = context.to_copy(f"store {quoted(names[0])} {quoted(letters)}")
        raise UnknownServer(f"{error}. A prefix comes after a server's name:\n{command}") from None


def _store(context: CommandContext, name: str, prefix: bytes, status: StatusAnswer) -> LongResult:
    """Return the listing of one server's keys with `prefix`. The first page is read now, and the
    others while the listing is printed.
    """
    if status.cluster is None:
        raise NotDone(f"{name} is empty; 'status' shows more")
    address = context.servers.address(name)
    items = KeyPages(context.client, prefix, server=address)
    # A page names a revision, which is no log index. The status was read just before it.
    owner = f"{visible(name)} itself, applied up to index {status.last_applied}: "
    fields = {"name": name, "applied_index": status.last_applied, "revision": items.revision}
    texts = partial(item_texts, prefix, items, owner=owner, revision=items.revision)
    return LongResult(texts, with_items(fields, map(full_fields, items), {}))


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `store` command."""
    return {"name": failed.argument(0), **_UNKNOWN}
