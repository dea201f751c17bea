"""`store`: the keys that each server itself holds. They may be out of date."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, NamedTuple

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.results import ServerReport
from raftudp.common.python_advice import for_command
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
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.servers import UnknownServer, named_error, require_answers

_DUMP: Final = "dump"
_UNKNOWN: Final = dict.fromkeys(("applied_index", "revision", "items"))
"""The JSON fields that are null for a server whose keys can't be read."""


class _Listing(NamedTuple):
    """The output for one server: its keys, or the reason why they can't be read."""

    result: LongResult
    has_failed: bool


def run(context: CommandContext, *words: str) -> CommandResult:
    """Run `store [dump] [NAME] [PREFIX]`, which lists the keys that each server, or only NAME,
    holds locally.
    """
    # A server may have the name `dump`, but only the word can come before two more arguments.
    begins_with_dump = words[:1] == (_DUMP,)
    if begins_with_dump and (len(words) == 3 or not context.servers.has_name(_DUMP)):
        words = words[1:]
    return _show(context, *words)


def _show(
    context: CommandContext, typed_name: str | None = None, prefix: str = ""
) -> CommandResult:
    check_printable(bytes_of(prefix))

    if typed_name is None:
        return _show_all(context, bytes_of(prefix))

    name = _server_name(context, typed_name, prefix)
    status = context.servers.require_answer(name)
    context.show(_store(context, name, bytes_of(prefix), status))
    return CommandResult()


def _show_all(context: CommandContext, prefix: bytes) -> CommandResult:
    """Print the keys or the error of each server. The command fails only if all servers fail."""
    reports = require_answers(context.servers.ask())
    with ThreadPoolExecutor(len(reports)) as pool:  # a slow server does not delay the others
        listings = list(pool.map(partial(_store_or_error, context, prefix), reports))

    context.show(_joined([listing.result for listing in listings]))
    status = ExitStatus.failed_if(all(listing.has_failed for listing in listings))
    return CommandResult(status=status, reports=reports)


def _store_or_error(context: CommandContext, prefix: bytes, report: ServerReport) -> _Listing:
    name = report.name or report.server
    if report.answer is None:  # a silent server is not asked again
        return _failure(name, error=report.error or "", text=named_error(report))

    try:
        return _Listing(_store(context, name, prefix, report.answer), has_failed=False)
    except RaftudpError as error:
        message = for_command(str(error))
        return _failure(name, error=message, text=f"{name}: {message}")


def _failure(name: str, *, error: str, text: str) -> _Listing:
    """Return what is printed in place of a server's keys: `error` in JSON, or else `text`."""
    fields = {"name": name, **_UNKNOWN, "error": error}
    result = LongResult(lambda _layout: [f"{visible(text)}\n"], json_lines([fields]))
    return _Listing(result, has_failed=True)


def _joined(results: list[LongResult]) -> LongResult:
    """Join the results of several servers. As text, they have an empty line between them."""

    def texts(layout: TableLayout) -> Iterator[str]:
        separator = ""
        for result in results:
            yield separator
            yield from result.texts(layout)
            separator = "\n"

    json_texts = (text for result in results for text in result.json_texts)
    return LongResult(texts, json_texts)


def _server_name(context: CommandContext, typed_name: str, prefix: str) -> str:
    """Resolve the argument NAME. If it stands alone and matches no server, the error shows where a
    prefix belongs.
    """
    try:
        return context.servers.resolve(typed_name)
    except UnknownServer as error:
        names = list(context.servers.known())
        if prefix or not names or context.servers.has_name(typed_name):
            raise
        command = context.to_copy(f"store {quoted(names[0])} {quoted(typed_name)}")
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


STORE = CommandCode(run, failed_fields)
