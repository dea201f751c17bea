"""Reads earlier changes of keys from the history."""

from collections.abc import Iterator

from raftudp.client.blocking_client import Client
from raftudp.client.keys.watches import Position
from raftudp.client.results import Change, Listing


def watch_position(page: Listing, revision: int) -> str:
    """Return the position from which a watch continues after `revision`, in the cluster of
    `page`.
    """
    assert page.cluster is not None, "only a member of a cluster answers"
    return str(Position(page.cluster, revision))


def changes_after(client: Client, prefix: bytes, page: Listing, after: int) -> Iterator[Change]:
    """Yield the changes below `prefix` after the revision `after`, at least up to that of `page`.
    Raises ChangesLost if the history does not have them all.
    """
    with client.watch(prefix, after=watch_position(page, after)) as watch:
        while (watch.revision or 0) < page.revision:
            watch.read()
            yield from watch.take_all()
