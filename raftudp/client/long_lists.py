"""The rules for callers that read a list with `read_page`, such as the gateway and the shell.

They can't use `list`, because they keep only one page in memory, or read several prefixes.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from raftudp.client.results import Listing
from raftudp.client.session.range_reads import STARTS_MAXIMUM, too_many_changes
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.errors import Compacted


class ListCursor:
    """The position in a list of keys that is read page by page. It has no I/O: while `more` is
    true, call `read_page` with `after` and `revision`, and give the page to `advance`.
    """

    def __init__(
        self, after: bytes | None = None, revision: int | None = None, *, is_one_moment: bool = True
    ) -> None:
        """Start a list after the key `after`. With `is_one_moment`, all pages are read at one
        revision. Otherwise each page is read at the current revision, which needs no history.
        """
        self.after = self._start = after
        self.revision = revision
        self.more = True
        self._is_one_moment = is_one_moment
        self._cluster: Cluster | None = None

    def advance(self, page: Listing, limit: int | None = None) -> None:
        """Move past a page that was read with this limit. Raises Compacted if its revision belongs
        to another cluster or recovery epoch than that of the earlier pages.
        """
        if self._is_one_moment:
            if self._cluster not in (None, page.cluster):
                raise Compacted("not done: the cluster was recovered or replaced meanwhile")
            self._cluster = page.cluster
            self.revision = page.revision
        self.more = bool(page.items) and (page.more or len(page.items) == limit)
        if self.more:
            self.after = page.items[-1].key

    def skip_past(self, key: bytes) -> None:
        """Leave out the keys up to and including `key`, unless the list is beyond it already."""
        if self.after is None or self.after < key:
            self.after = key

    def next_prefix(self) -> None:
        """Continue with another prefix, at the same revision."""
        # With a key to start after, a read continues a list, so a compaction does not refuse it.
        self.after = self._start or b""
        self.more = True


async def read_with_restarts[T](read: Callable[[], Awaitable[T]]) -> T:
    """Return the result of `read()`, starting again if its revision is compacted meanwhile. Raises
    NoAnswer after `STARTS_MAXIMUM` attempts, as `Client.list` does.
    """
    for _ in range(STARTS_MAXIMUM):
        with suppress(Compacted):
            return await read()
    raise too_many_changes()
