"""Builds the requests for a range read, and builds its result from the keys that arrive.

Replicas only list keys in order. Filtering and sorting are done here, so that they can't delay a
replica's event loop.
"""

from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import NamedTuple

from raftudp.client.keys.types import Range, RangeResult
from raftudp.client.requests import PageSink
from raftudp.client.results import RangeKeys
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.keys import commands
from raftudp.core.store.keys.commands import FIELDS, Page, Target
from raftudp.core.store.keys.records import KeyValue, key_value_of
from raftudp.limits import KEY_BYTES_MAXIMUM


class Pages:
    """A `PageSink` that keeps the pages as they are."""

    def __init__(self) -> None:
        self.pages: list[Page] = []

    def begin(self) -> None:
        self.pages.clear()

    def add(self, page: Page) -> bool:
        self.pages.append(page)
        return True

    def items(self) -> list[KeyValue]:
        """All keys."""
        return [
            item
            for page in self.pages
            for item in map(key_value_of, page.keys, page.records, strict=True)
        ]


class AfterFirstPage(NamedTuple):
    """A `PageSink` that forwards the remaining pages of a range to `sink`, which already has the
    first page.
    """

    sink: PageSink
    first: Page

    def begin(self) -> None:
        """Drop all keys except those of the first page."""
        self.sink.begin()
        self.sink.add(self.first)

    def add(self, page: Page) -> bool:
        return self.sink.add(page)


class FirstPage(NamedTuple):
    """The first page of keys from a range read."""

    found: RangeKeys
    page: Page
    cluster: Cluster | None
    """The cluster and recovery epoch that the page's revision belongs to."""


def bounds(key: bytes, end: bytes) -> tuple[bytes, bytes]:
    """Truncate the start and end of a range to a length that replicas accept. The range keeps the
    same keys, because every key is shorter than a truncated bound.
    """
    return key[: KEY_BYTES_MAXIMUM + 1], end[: KEY_BYTES_MAXIMUM + 1]


def fetch_of(wanted: Range) -> commands.GetRange:
    """Build the `GetRange` that fetches the keys for `wanted`, before the client filters and sorts
    them.
    """
    if wanted.count_only:
        limit = 0
    elif wanted.limit > 0 and not needs_all(wanted):
        limit = wanted.limit
    else:
        limit = None

    key, end = bounds(wanted.key, wanted.end)
    keys_only = wanted.keys_only and wanted.sort_by != Target.VALUE
    return commands.GetRange(key, end, limit, keys_only)


def rest_of(fetch: commands.GetRange, first: Page) -> commands.GetRange | None:
    """What is left to read after the first page of a range. None if nothing is."""
    total, keys, _ = first
    wanted_count = total if fetch.limit is None else min(total, fetch.limit)
    if len(keys) >= wanted_count:
        return None

    key = keys[-1] + b"\0" if keys else fetch.key
    limit = None if fetch.limit is None else fetch.limit - len(keys)
    return fetch._replace(key=key, limit=limit)


def result_of(wanted: Range, revision: int, items: Sequence[KeyValue], total: int) -> RangeResult:
    """Build the result for `wanted` by filtering, sorting and limiting the fetched `items`."""
    count = 0 if wanted.count_only else total
    if needs_all(wanted):
        items = filtered(wanted, items)
        sort(wanted, items)
        count = len(items)

    more = 0 < wanted.limit < count
    if more:
        items = items[: wanted.limit]
    if wanted.keys_only and wanted.sort_by == Target.VALUE:
        items = [item._replace(value=b"") for item in items]
    return RangeResult(revision, tuple(items), more, total)


def filtered(wanted: Range, items: Iterable[KeyValue]) -> list[KeyValue]:
    """The keys that pass the filters."""
    return [item for item in items if _passes(item, wanted)]


def sort(wanted: Range, items: list[KeyValue]) -> None:
    """Sort `items` in place, in the order that `wanted` asks for. The sort is stable."""
    items.sort(key=itemgetter(FIELDS[wanted.sort_by]), reverse=wanted.descending)


def needs_all(wanted: Range) -> bool:
    """Whether the result is filtered or sorted, so that a replica can't apply the limit."""
    return bool(
        wanted.sort_by != Target.KEY
        or wanted.descending
        or wanted.min_mod_revision
        or wanted.max_mod_revision
        or wanted.min_create_revision
        or wanted.max_create_revision
    )


def _passes(item: KeyValue, wanted: Range) -> bool:
    modified = item.mod_revision
    if not wanted.min_mod_revision <= modified <= (wanted.max_mod_revision or modified):
        return False

    created = item.create_revision
    return wanted.min_create_revision <= created <= (wanted.max_create_revision or created)
