"""What a replica is asked for a range, and the result that its keys give.

Replicas only list keys in order. Filtering and sorting are done here, so that they can't delay a
replica's event loop.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter

from raftudp.client.keys.types import Range, RangeResult
from raftudp.limits import KEY_BYTES_MAXIMUM
from raftudp.store.keys import commands
from raftudp.store.keys.commands import FIELDS, Target
from raftudp.store.keys.records import KeyValue


def bounds(key: bytes, end: bytes) -> tuple[bytes, bytes]:
    """The same range with bounds that a replica accepts. No key is longer than they are."""
    return key[: KEY_BYTES_MAXIMUM + 1], end[: KEY_BYTES_MAXIMUM + 1]


def fetch_of(wanted: Range) -> commands.Range:
    """The keys that are needed for the result."""
    limit = wanted.limit if wanted.limit > 0 and not _needs_all(wanted) else None
    keys_only = wanted.keys_only and wanted.sort_by != Target.VALUE
    return commands.Range(
        *bounds(wanted.key, wanted.end), 0 if wanted.count_only else limit, keys_only
    )


def rest_of(fetch: commands.Range, items: Sequence[KeyValue], total: int) -> commands.Range | None:
    """What is left to read after the first items of a range. None if nothing is."""
    if len(items) >= (total if fetch.limit is None else min(total, fetch.limit)):
        return None
    key = items[-1].key + b"\0" if items else fetch.key
    return fetch._replace(key=key, limit=fetch.limit and fetch.limit - len(items))


def result_of(wanted: Range, revision: int, items: Sequence[KeyValue], total: int) -> RangeResult:
    """The result, from the keys of `fetch_of`."""
    count = 0 if wanted.count_only else total
    if _needs_all(wanted):
        items = [item for item in items if _passes(item, wanted)]
        items.sort(key=itemgetter(FIELDS[wanted.sort_by]), reverse=wanted.descending)
        count = len(items)
    more = 0 < wanted.limit < count
    items = items[: wanted.limit] if more else items
    if wanted.keys_only and wanted.sort_by == Target.VALUE:
        items = [item._replace(value=b"") for item in items]
    return RangeResult(revision, tuple(items), more, total)


def _needs_all(wanted: Range) -> bool:
    return bool(
        wanted.sort_by != Target.KEY
        or wanted.descending
        or wanted.min_mod_revision
        or wanted.max_mod_revision
        or wanted.min_create_revision
        or wanted.max_create_revision
    )


def _passes(item: KeyValue, wanted: Range) -> bool:
    modified, created = item.mod_revision, item.create_revision
    is_modified_in = wanted.min_mod_revision <= modified <= (wanted.max_mod_revision or modified)
    return is_modified_in and (
        wanted.min_create_revision <= created <= (wanted.max_create_revision or created)
    )
