"""The command `du`, which shows the prefixes whose keys use the most space."""

import heapq
import re
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import Final

from rich.table import Table

from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp.client.long_lists import ListCursor
from raftudp.common.clock import monotonic_s
from raftudp.common.key_groups import GROUPS_SHOWN, SEPARATORS, group_of, group_pattern
from raftudp.common.sizes import size_text
from raftudp.core.store.keys.items import Item
from raftudp.limits import KEY_BYTES_MAXIMUM, KEY_MEMORY_BYTES
from raftudp_shell.parsing.arguments import WrongUsage, typed_number
from raftudp_shell.parsing.texts import bytes_of, text_of, visible
from raftudp_shell.printing.command_results import CommandResult, FailedCommand
from raftudp_shell.printing.rendering import new_table
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.key_hints import star_hint

PAUSE_S_MAXIMUM: Final = 1.0
_FLAT_HINT: Final = (
    "Most of the data is in the other prefixes. To group the keys differently, add for example"
    " --separators _- or --length 4."
)


@dataclass(slots=True)
class Usage:
    """The number of keys in a group, and their total size."""

    keys: int = 0
    size_bytes: int = 0
    """The total length of the keys and their values, without the memory overhead of each key."""

    @property
    def memory_bytes(self) -> int:
        """The bytes that the keys count towards the data limit."""
        return self.size_bytes + KEY_MEMORY_BYTES * self.keys

    def fields(self) -> JsonObject:
        """The JSON fields, named as in `status`."""
        return {
            "keys": self.keys,
            "data_bytes": self.size_bytes,
            "data_memory_bytes": self.memory_bytes,
        }


def run(
    context: CommandContext,
    prefix: str = "",
    *,
    count: str | None = None,
    separators: str | None = None,
    length: str | None = None,
) -> CommandResult:
    """Run `du [PREFIX] [--count N] [--separators CHARACTERS|--length N]`, which groups the keys by
    prefix and shows the largest groups.
    """
    start = bytes_of(prefix)
    total = Usage()
    shown = typed_number("--count", count) or GROUPS_SHOWN
    pattern = _group_pattern(start, separators, typed_number("--length", length))

    groups = _groups(_paced_items(context, start), pattern, total)
    largest = heapq.nlargest(shown, groups, key=lambda group: group[1].memory_bytes)
    others = Usage(
        total.keys - sum(usage.keys for _, usage in largest),
        total.size_bytes - sum(usage.size_bytes for _, usage in largest),
    )

    rows = [(visible(text_of(name)), usage) for name, usage in largest]
    if others.keys:
        rows.append(("(others)", others))
    fields = {
        "prefix": text_or_base64(start),
        **total.fields(),
        "prefixes": [{"prefix": text_or_base64(name), **usage.fields()} for name, usage in largest],
        "others": others.fields(),
    }

    is_flat = 2 * others.memory_bytes > total.memory_bytes
    hint = _FLAT_HINT if is_flat else star_hint(context, start, "measure", "du")
    return CommandResult(_table([*rows, ("(total)", total)]), [fields], hint=hint)


def _group_pattern(prefix: bytes, separators: str | None, length: int | None) -> re.Pattern[bytes]:
    """Return the pattern that matches the beginning of a key by which `du` groups it."""
    if length is not None:
        if separators is not None:
            raise WrongUsage("give only one of --separators and --length")
        group_bytes = min(len(prefix) + length, KEY_BYTES_MAXIMUM)
        return re.compile(b"(?s).{%d}" % group_bytes)

    if separators is None:
        return group_pattern(prefix, SEPARATORS)
    if not separators or not separators.isascii():
        raise WrongUsage("--separators needs ASCII characters, for example: --separators ._")
    return group_pattern(prefix, bytes_of(separators))


def _paced_items(context: CommandContext, prefix: bytes) -> Iterator[Item]:
    """Yield the items with a prefix, and pause between pages to limit the load on the leader.

    Each pause is as long as the previous read took, up to `PAUSE_S_MAXIMUM`. Each page is read at
    the current revision, so no history is needed. System keys are included, because they count
    towards the data limit.
    """
    cursor = ListCursor(is_one_moment=False)
    pause_s = 0.0
    while cursor.more:
        time.sleep(min(pause_s, PAUSE_S_MAXIMUM))
        began_s = monotonic_s()
        page = context.client.read_page(prefix, cursor.after)
        pause_s = monotonic_s() - began_s
        cursor.advance(page)
        yield from page.items


def _groups(
    items: Iterable[Item], pattern: re.Pattern[bytes], total: Usage
) -> Iterator[tuple[bytes, Usage]]:
    """Group the sorted `items` by the key prefix that `pattern` matches, and yield each prefix with
    its `Usage`. Each usage is also added to `total`.
    """
    for name, group in groupby(items, lambda item: group_of(item.key, pattern)):
        usage = Usage()
        for item in group:
            usage.keys += 1
            usage.size_bytes += len(item.key) + len(item.value)
        total.keys += usage.keys
        total.size_bytes += usage.size_bytes
        yield name, usage


def _table(rows: Iterable[tuple[str, Usage]]) -> Table:
    table = new_table("MEMORY", "DATA", "KEYS", "PREFIX")
    for column in table.columns[:-1]:
        column.justify = "right"
        column.no_wrap = True
    for name, usage in rows:
        sizes = size_text(usage.memory_bytes), size_text(usage.size_bytes)
        table.add_row(*sizes, f"{usage.keys:,}", name)
    return table


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `du`."""
    prefix = bytes_of(failed.argument(0) or "")
    unknown = dict.fromkeys([*Usage().fields(), "prefixes", "others"])
    return {"prefix": text_or_base64(prefix), **unknown}


DU = CommandCode(run, failed_fields)
