"""`ls`: the keys that begin with a prefix, from linearizable reads."""

from __future__ import annotations

from functools import partial

from raftudp.client.inspection.json_fields import JsonObject, item_fields, text_or_base64
from raftudp_shell.arguments import WrongUsage
from raftudp_shell.command_results import (
    DONE,
    CommandResult,
    FailedCommand,
    LongResult,
    submit_fields,
)
from raftudp_shell.context import CommandContext
from raftudp_shell.key_hints import star_hint
from raftudp_shell.long_results import item_texts, joined, read_items, with_items
from raftudp_shell.reserved_keys import check_printable
from raftudp_shell.texts import bytes_of, text_of


def run(
    context: CommandContext, prefix: str = "", *, keys: str = "", values: str = "", count: str = ""
) -> CommandResult:
    """`submit list [PREFIX] [--keys|--values|--count]`."""
    if sum(map(bool, (keys, values, count))) > 1:
        raise WrongUsage("give only one of --keys, --values and --count")
    start = bytes_of(prefix)
    if not (keys or count):
        check_printable(start)
    items = read_items(context.client, start)
    hint = star_hint(context, start, "list", "ls")
    fields = submit_fields("list", start, None, None, DONE)
    outcome = {"outcome": fields.pop("outcome")}
    if count:
        number = sum(1 for _ in items)
        return CommandResult(str(number), [{**fields, "count": number, **outcome}], hint=hint)
    if keys or values:
        column = (item.key if keys else item.value for item in items)
        lines = joined(f"{text_of(each)}\n" for each in column)
        objects = ({"key" if keys else "value": text_or_base64(each)} for each in column)
        context.show(LongResult(lambda _: lines, with_items(fields, objects, outcome), is_raw=True))
    else:
        json_texts = with_items(fields, map(item_fields, items), outcome)
        context.show(LongResult(partial(item_texts, start, items), json_texts))
    return CommandResult(hint=hint)


def failed_fields(failed: FailedCommand) -> JsonObject:
    """The JSON fields after an error."""
    prefix = bytes_of(failed.argument(0) or "")
    return {**submit_fields("list", prefix, None, None, failed.outcome), "items": None}
