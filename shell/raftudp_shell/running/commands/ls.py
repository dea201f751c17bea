"""`ls`: the keys that begin with a prefix, at one revision."""

from collections.abc import Iterator
from functools import partial

from raftudp.client import counting
from raftudp.client.client_base import state_of
from raftudp.client.coroutines import blocking
from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp.core.store.keys.items import Item
from raftudp_shell.parsing.arguments import WrongUsage, typed_revision
from raftudp_shell.parsing.texts import bytes_of, revision_note, text_of
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    FailedCommand,
    LongResult,
    Operation,
    submit_fields,
)
from raftudp_shell.printing.long_results import (
    KeyPages,
    full_fields,
    item_texts,
    joined,
    with_items,
)
from raftudp_shell.printing.reserved_keys import check_printable, is_hidden
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.key_hints import star_hint
from raftudp_shell.running.listed_expiry import batches, expiry_at, item_bytes


def run(
    context: CommandContext,
    prefix: str = "",
    *,
    keys: bool = False,
    values: bool = False,
    count: bool = False,
    revision: str | None = None,
    details: bool = False,
) -> CommandResult:
    """Run `submit list [PREFIX] [--keys|--values|--count|--details] [--revision N]`, which lists
    the keys with a prefix.
    """
    if (keys, values, count, details).count(True) > 1:
        raise WrongUsage("give only one of --keys, --values, --count and --details")

    start = bytes_of(prefix)
    at = typed_revision(revision)
    if count:
        return _count(context, start, at)
    if not keys:
        check_printable(start)

    items = KeyPages(context.client, start, at)
    star = star_hint(context, start, "list", "ls")
    fields = submit_fields(Operation.LIST, start, None, items.revision, CommandOutcome.DONE)
    outcome = {"outcome": fields.pop("outcome")}

    if keys or values:
        field_name = "key" if keys else "value"
        column = (item.key if keys else item.value for item in items)
        lines = joined(f"{text_of(each)}\n" for each in column)
        objects = ({field_name: text_or_base64(each)} for each in column)
        context.show(LongResult(lambda _: lines, with_items(fields, objects, outcome), is_raw=True))
    elif details:
        marked = _with_expiry(context, items)
        texts = partial(item_texts, start, marked, revision=items.revision, has_details=True)
        detailed = (full_fields(item) | {"expires": item.expires} for item in marked)
        context.show(LongResult(texts, with_items(fields, detailed, outcome)))
    else:
        texts = partial(item_texts, start, items, revision=items.revision)
        json_texts = with_items(fields, map(full_fields, items), outcome)
        context.show(LongResult(texts, json_texts))

    is_named = context.is_terminal and not (keys or values)
    note = revision_note(items.revision) if context.shows_routine and not is_named else None
    return CommandResult(hint=star or note)


def _with_expiry(context: CommandContext, pages: KeyPages) -> Iterator[Item]:
    """Yield the items of `pages`, each with `Item.expires` as it was at their revision."""
    for batch in batches(pages, item_bytes):
        expires = expiry_at(context.client, batch, pages.revision)
        for item in batch:
            item.expires = expires[item.key]
            yield item


def _count(context: CommandContext, prefix: bytes, at: int | None) -> CommandResult:
    """Run `ls --count`, for which the leader counts the keys."""
    # A page of one key tells the revision, and fails with the same errors as a list.
    revision = context.client.read_page(prefix, limit=1, revision=at).revision
    omits = partial(is_hidden, prefix=prefix)
    state = state_of(context.client)
    call = counting.count(state, prefix, None, revision=revision, omits_own=omits)
    number = blocking(call)

    fields = submit_fields(Operation.LIST, prefix, None, revision, CommandOutcome.DONE)
    outcome = fields.pop("outcome")
    star = star_hint(context, prefix, "list", "ls")
    note = revision_note(revision) if context.shows_routine else None
    counted = {**fields, "count": number, "outcome": outcome}
    return CommandResult(str(number), [counted], hint=star or note)


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `ls` command."""
    prefix = bytes_of(failed.argument(0) or "")
    return {**submit_fields(Operation.LIST, prefix, None, None, failed.outcome), "items": None}


LIST = CommandCode(run, failed_fields)
