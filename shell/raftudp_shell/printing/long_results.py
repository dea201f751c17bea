"""Reads and prints lists of keys page by page, because they may have a million lines."""

import json
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import TYPE_CHECKING, Final

from raftudp.client.inspection.json_fields import JsonObject, item_fields, lease_text, number_fields
from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp.client.long_lists import ListCursor
from raftudp.client.results import Change, Listing
from raftudp.core.store.keys.items import Item
from raftudp.errors import Compacted
from raftudp.limits import LONG_PAGE_BYTES, LONG_PAGE_ITEMS
from raftudp_shell.parsing.texts import beginning_of, counted, text_of, visible
from raftudp_shell.printing.command_results import TableLayout
from raftudp_shell.printing.item_table import ROWS_PER_PAGE, ItemRow, table_texts
from raftudp_shell.printing.reserved_keys import is_hidden

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client

CHARACTERS_JOINED: Final = 65_536
_EXPIRES_TEXTS: Final = {True: "yes", False: "no", None: "unknown"}
_LOCKS_NOTE: Final = (
    f"Keys that begin with {LOCK_PREFIX.decode()} are locks that clients hold: don't change them."
    " See 'locks'.\n"
)


class KeyPages:
    """Iterates over the keys that begin with a prefix, by default at one revision. System keys are
    left out unless the prefix selects them. The first page is read at once, and later pages on
    demand.
    """

    def __init__(
        self,
        client: Client,
        prefix: bytes,
        revision: int | None = None,
        *,
        server: str | None = None,
        is_one_moment: bool = True,
        has_hidden: bool = False,
        page_share: float = 1,
    ) -> None:
        """Read the first page.

        With `is_one_moment`, later pages are read at the same revision. Otherwise each page is read
        at the current revision, so the servers need not keep older values. `has_hidden` includes
        all system keys, for a caller that prints no values. `page_share` reduces the size of the
        later pages, and so the memory.
        """
        self._client = client
        self._prefix = prefix
        self._server = server
        self._first = client.read_page(prefix, revision=revision, server=server)
        self._is_one_moment = is_one_moment
        self._has_hidden = has_hidden
        self._page_items = round(LONG_PAGE_ITEMS * page_share)
        self._page_bytes = round(LONG_PAGE_BYTES * page_share)
        self.revision: Final = self._first.revision

    def __iter__(self) -> Iterator[Item]:
        page = self._first
        cursor = ListCursor(is_one_moment=self._is_one_moment)
        cursor.advance(page)
        while True:
            if self._has_hidden:
                yield from page.items
            else:
                yield from (item for item in page.items if not is_hidden(item.key, self._prefix))

            if not cursor.more:
                return
            page = self._next_page(cursor)

    def _next_page(self, cursor: ListCursor) -> Listing:
        # The list can't begin again, because its first keys are printed already.
        try:
            page = self._client.read_page(
                self._prefix,
                cursor.after,
                limit=self._page_items,
                size_bytes=self._page_bytes,
                revision=cursor.revision,
                server=self._server,
            )
            cursor.advance(page, self._page_items)
        except Compacted as error:
            raise Compacted(
                f"incomplete: so many keys have changed since revision {self.revision} that the"
                " replicas no longer have it, or a backup was restored. Try again, with a longer"
                " prefix if necessary, or write to a file and not to a slow program."
                " `raftudp backup` needs no history"
            ) from error
        return page


def full_fields(item: Item | Change) -> JsonObject:
    """Return all JSON fields of a key."""
    return item_fields(item) | number_fields(item)


class _RowMaker:
    """Makes the table rows of keys, and notes what the lines around the table say about them."""

    def __init__(self, revision: int | None, *, has_details: bool) -> None:
        self.count = 0
        self.has_locks = False
        self._has_details = has_details
        self._created_width = max(len("CREATED"), len(str(revision)))

    def titles(self) -> ItemRow:
        if self._has_details:
            return (
                "KEY",
                "VALUE",
                self._details("REVISION", "CREATED", "VERSION", "LEASE", "EXPIRES"),
            )
        return "KEY", "VALUE", "REVISION"

    def row(self, item: Item) -> ItemRow:
        key, value, changed = item
        self.count += 1
        self.has_locks = self.has_locks or key.startswith(LOCK_PREFIX)

        numbers = str(changed)
        if self._has_details:
            lease = lease_text(item.lease) if item.lease else "-"
            expires = _EXPIRES_TEXTS[item.expires]
            numbers = self._details(changed, item.create_revision, item.version, lease, expires)
        return visible(text_of(key)), beginning_of(value), numbers

    def _details(
        self, changed: object, created: object, version: object, lease: str, expires: str
    ) -> str:
        return (
            f"{changed}  {created:>{self._created_width}}  {version:>7}  {lease:>16}  {expires:>7}"
        )


def item_texts(
    prefix: bytes,
    items: Iterable[Item],
    layout: TableLayout,
    owner: str | None = None,
    *,
    revision: int | None = None,
    has_details: bool = False,
) -> Iterator[str]:
    """Yield the text of a listing: the number of keys, and a table of the keys.

    For a long table, the number comes last, because printing begins before it is known. `revision`
    is shown only at a terminal. `owner` begins the first line if the keys are one server's own
    copy, and says whose. Such a listing has no note about locks.
    """
    maker = _RowMaker(revision, has_details=has_details)
    rows = map(maker.row, items)
    first_rows = list(islice(rows, ROWS_PER_PAGE + 1))
    is_long = len(first_rows) > ROWS_PER_PAGE

    number = f"more than {ROWS_PER_PAGE:,} keys" if is_long else counted(maker.count)
    beginning = f" beginning with '{visible(text_of(prefix))}'" if prefix else ""
    heading = layout.head(f"{owner or ''}{number}{beginning}")
    if layout.is_terminal and revision is not None:
        heading += f"  (revision {revision})"
    yield f"{heading}\n"

    if first_rows:
        yield from table_texts(maker.titles(), chain(first_rows, rows), layout)

    if layout.is_terminal and is_long:
        yield f"{counted(maker.count)}\n"
    if layout.is_terminal and maker.has_locks and owner is None:
        yield _LOCKS_NOTE


def with_items(before: JsonObject, items: Iterable[JsonObject], after: JsonObject) -> Iterator[str]:
    """Yield the text of one JSON object in pieces: the fields of `before`, the array `items`, and
    the fields of `after`.
    """
    opening = "{" + ", ".join([*_field_texts(before), '"items": ['])
    chunks = joined(map(json.dumps, items), ", ")
    yield opening + next(chunks, "")  # together, so that an early error leaves no output
    for chunk in chunks:
        yield f", {chunk}"
    yield ", ".join(["]", *_field_texts(after)]) + "}\n"


def _field_texts(fields: JsonObject) -> list[str]:
    return [f"{json.dumps(name)}: {json.dumps(value)}" for name, value in fields.items()]


def json_lines(objects: Iterable[JsonObject]) -> Iterator[str]:
    """Yield the objects as JSON, one on each line, with many lines in each string."""
    return joined(f"{json.dumps(each)}\n" for each in objects)


def joined(texts: Iterator[str], separator: str = "") -> Iterator[str]:
    """Join short strings with `separator` into chunks of about `CHARACTERS_JOINED` characters."""
    some: list[str] = []
    characters = 0
    for text in texts:
        some.append(text)
        characters += len(text)
        if characters >= CHARACTERS_JOINED:
            yield separator.join(some)
            some = []
            characters = 0
    if some:
        yield separator.join(some)
