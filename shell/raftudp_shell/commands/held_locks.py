"""`locks`: who holds which lock."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain

from raftudp.client.inspection.json_fields import JsonObject, lock_fields
from raftudp.client.locks.lock_progress import LOCK_PREFIX, holder_of
from raftudp_shell.command_results import CommandResult, FailedCommand, LongResult, TableLayout
from raftudp_shell.context import CommandContext
from raftudp_shell.item_table import table_texts
from raftudp_shell.long_results import json_lines, read_items
from raftudp_shell.texts import text_of, visible


def run(context: CommandContext) -> CommandResult:
    """`locks`."""
    locks = (
        (item.key.removeprefix(LOCK_PREFIX), holder)
        for item in read_items(context.client, LOCK_PREFIX)
        if (holder := holder_of(item)) is not None
    )

    def texts(layout: TableLayout) -> Iterable[str]:
        rows = ((visible(text_of(name)), visible(who.owner), str(who.token)) for name, who in locks)
        first = next(rows, None)
        if first is None:
            return ["nobody holds a lock\n"]
        return table_texts(("LOCK", "HOLDER", "TOKEN"), chain([first], rows), layout)

    context.show(LongResult(texts, json_lines(lock_fields(*lock) for lock in locks)))
    return CommandResult()


def failed_fields(_failed: FailedCommand) -> JsonObject:
    """The JSON fields after an error."""
    return dict.fromkeys(("name", "owner", "token"))
