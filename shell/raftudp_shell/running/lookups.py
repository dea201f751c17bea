"""Looks up server names, keys and leases for completion, with a short timeout. Errors are
ignored.
"""

import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from raftudp.client.inspection.json_fields import lease_text
from raftudp.limits import KEY_BYTES_MAXIMUM, SYSTEM_PREFIX
from raftudp_shell.parsing.texts import bytes_of, text_of
from raftudp_shell.running.servers import Servers

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client

TIMEOUT_S = 1.0
KEYS_MAXIMUM = 50
"""Maximum number of keys and folders that Tab completion offers, and that it reads per request."""


class Lookups:
    """Fetches server names, keys and lease IDs for completion and help. A lookup that fails or
    times out returns an empty list.
    """

    def __init__(self, client: Client, servers: Servers, timeout_s: float = TIMEOUT_S) -> None:
        self._client = client
        self._servers = servers
        self._timeout_s = timeout_s
        self._asking: threading.Thread | None = None

    def names(self) -> list[str]:
        """The names of the servers."""
        return self._in_time(self._servers.known)

    def keys(self, typed: str) -> list[str]:
        """Return the key completions for `typed`: the keys that begin with it and can be typed,
        each cut after its next `/`.

        If the list is incomplete, it also contains `typed` followed by an ellipsis. That entry
        keeps the shell from inserting a common prefix that the unlisted keys may not share.
        """
        return self._in_time(lambda: self._segments(typed))

    def _segments(self, typed: str) -> list[str]:
        """List the keys that begin with `typed`, each up to its next `/`. Each request skips the
        rest of a folder, so the size of a folder costs nothing.
        """
        from raftudp_shell.printing.reserved_keys import is_hidden

        prefix = bytes_of(typed)
        after = None
        found: dict[str, None] = {}
        end_s = time.monotonic() + self._timeout_s / 2  # some choices in time are better than none

        while True:
            keys = self._client.list_names(prefix, after=after, limit=KEYS_MAXIMUM, stale=True)
            for key in keys:
                name, slash, _ = key[len(prefix) :].partition(b"/")
                segment = prefix + name + slash
                if is_hidden(key, prefix):
                    segment = SYSTEM_PREFIX
                else:
                    text = text_of(segment)
                    if text.isprintable():
                        found[text] = None

                after = key
                if slash:
                    folder_end = segment + b"\xff"
                    after = max(key, folder_end[:KEY_BYTES_MAXIMUM])

            if len(keys) < KEYS_MAXIMUM and len(found) <= KEYS_MAXIMUM:
                return list(found)
            if len(found) > KEYS_MAXIMUM or time.monotonic() > end_s:
                return [*list(found)[:KEYS_MAXIMUM], f"{typed}…"]

    def leases(self) -> list[str]:
        """The IDs of the leases."""
        return self._in_time(lambda: map(lease_text, self._client.leases()))

    def _in_time(self, ask: Callable[[], Iterable[str]]) -> list[str]:
        """Return the result of `ask`, or nothing if it takes too long. Only one call runs at a
        time.
        """
        if self._asking is not None and self._asking.is_alive():
            return []
        found: list[str] = []

        def run() -> None:
            with suppress(Exception):  # a command shows errors, completion does not
                found.extend(ask())

        self._asking = threading.Thread(target=run, daemon=True, name="shell-lookup")
        self._asking.start()
        self._asking.join(self._timeout_s)
        return list(found)
