"""Reads and prints lists of keys page by page, because they may have a million lines."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.client.results import Listing
from raftudp.limits import LONG_PAGE_BYTES, LONG_PAGE_ITEMS
from raftudp.store.keys.items import Item
from raftudp_shell.command_results import TableLayout
from raftudp_shell.item_table import ROWS_PER_PAGE, Row, table_texts
from raftudp_shell.reserved_keys import is_hidden
from raftudp_shell.texts import beginning_of, counted, text_of, visible

if TYPE_CHECKING:
    from raftudp.client.udp_client import Client

TEXTS_JOINED: Final = 1_000
_LOCKS_NOTE: Final = (
    f"Keys that begin with {LOCK_PREFIX.decode()} are locks that clients hold: don't change them."
    " See 'locks'.\n"
)


def read_items(
    client: Client, prefix: bytes, page: Listing | None = None, *, server: str | None = None
) -> Iterator[Item]:
    """The keys that begin with `prefix`, from `page` on, without those of the system. A page is
    read when it is needed.
    """
    page = page or client.read_page(prefix, server=server)
    yield from (item for item in page.items if not is_hidden(item.key, prefix))
    while page.more:
        page = client.read_page(
            prefix,
            page.items[-1].key,
            limit=LONG_PAGE_ITEMS,
            size_bytes=LONG_PAGE_BYTES,
            server=server,
        )
        yield from (item for item in page.items if not is_hidden(item.key, prefix))


def item_texts(
    prefix: bytes, items: Iterable[Item], layout: TableLayout, owner: str = ""
) -> Iterator[str]:
    """How many keys there are, and a table of them. A long table begins before the number is known,
    so that it comes at the end.
    """
    count, has_locks = 0, False

    def rows() -> Iterator[Row]:
        nonlocal count, has_locks
        for key, value, revision in items:
            count += 1
            has_locks = has_locks or key.startswith(LOCK_PREFIX)
            yield visible(text_of(key)), beginning_of(value), str(revision)

    remaining = rows()
    first = [*islice(remaining, ROWS_PER_PAGE + 1)]
    is_long = len(first) > ROWS_PER_PAGE
    number = f"more than {ROWS_PER_PAGE:,} keys" if is_long else counted(count)
    beginning = f" beginning with '{visible(text_of(prefix))}'" if prefix else ""
    yield f"{layout.head(f'{owner}{number}{beginning}')}\n"
    if first:
        yield from table_texts(("KEY", "VALUE", "REVISION"), chain(first, remaining), layout)
    if layout.is_terminal and is_long:
        yield f"{counted(count)}\n"
    if layout.is_terminal and has_locks and not owner:
        yield _LOCKS_NOTE


def with_items(before: JsonObject, items: Iterable[JsonObject], after: JsonObject) -> Iterator[str]:
    """One JSON object, with the field `items` between other fields."""
    separator = f'{json.dumps(before)[:-1]}, "items": ['
    for text in joined(map(json.dumps, items), ", "):
        yield f"{separator}{text}"
        separator = ", "
    start = separator if separator != ", " else ""
    yield f"{start}]{', ' if after else ''}{json.dumps(after)[1:]}\n"


def json_lines(objects: Iterable[JsonObject]) -> Iterator[str]:
    """One line for each object."""
    return joined(f"{json.dumps(each)}\n" for each in objects)


def joined(texts: Iterator[str], separator: str = "") -> Iterator[str]:
    """Join many short texts to fewer longer ones."""
    while text := separator.join(islice(texts, TEXTS_JOINED)):
        yield text
