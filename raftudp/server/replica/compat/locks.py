"""Gives clients of version 0.3.0 a fair chance to take a lock.

These clients do not queue for a lock. They watch its key at any replica, and try to take it up to
200 ms after a release, if it is still free. They would never find it free if it always went to the
next client in the queue. So an attempt by an old client disables the lock's queue for a while, and
all clients compete in the same way.

The leader may not know of an old client that has only watched for a long time. So the watched
replica occasionally hides from that client the changes that follow a release. The client believes
the lock to be free and tries to take it, which reveals the client to the leader. No other client is
delayed.
"""

from __future__ import annotations

from typing import Final

from raftudp.formats.wire.client_messages import WatchPage
from raftudp.formats.wire.compat.messages import WatchAnswer, WatchRequest
from raftudp.limits import WATCHES_MAXIMUM
from raftudp.server.replica.compat.answers import watch_answer
from raftudp.server.replica.compat.changes import decode_changes, encode_changes

OLD_CLIENT_US: Final = 10_000_000
"""How long a lock has no queue of waiting clients after a client of version 0.3.0 tried to take it.
"""
PROMPT_INTERVAL_US: Final = 5_000_000
"""The shortest time between two prompts to an old client. A prompt withholds the changes after a
lock's release, so that the client tries to take the lock."""
SPREAD_MS: Final = 200
"""The largest `wait_ms` in the watch of a client of version 0.3.0 that believes a lock to be free.
The client tries to take the lock after that wait.
"""


class OldWaiter:
    """An old client that watches the key of a lock."""

    def __init__(self, now_us: int) -> None:
        self._due_us = now_us + PROMPT_INTERVAL_US
        self._released_at: int | None = None
        """The revision of the lock's release after which the latest answer was cut off. None if
        that answer was complete, or the client has asked again since.
        """

    def is_about_to_try(self, request: WatchRequest, now_us: int) -> bool:
        """Whether this watch request is the client's short wait before it tries to take the lock.
        Such a request must get no changes, so that the lock still appears free.
        """
        released_at = self._released_at
        self._released_at = None
        if released_at is not None:
            self._due_us = now_us + PROMPT_INTERVAL_US
        return request.after == released_at and 0 < request.wait_ms <= SPREAD_MS

    def answer(self, request: WatchRequest, asked_us: int, page: WatchPage) -> WatchAnswer:
        """Build the answer to this client's watch. Once `PROMPT_INTERVAL_US` has passed, the
        answer is cut off after the lock's last release, so that the client tries to take the
        lock."""
        answer = watch_answer(page)
        if asked_us < self._due_us or not answer.changes:
            return answer
        changes = decode_changes(answer.changes, 0, answer.revision)
        releases = [one.revision for one in changes if one[:2] == (request.prefix, None)]
        if not releases:
            return answer
        last = self._released_at = releases[-1]
        data = encode_changes([one for one in changes if one.revision <= last])
        return WatchAnswer(answer.request, 0, last, last < page.revision, data)


class OldLocks:
    """The locks that clients of version 0.3.0 want, as far as one replica knows."""

    def __init__(self) -> None:
        self._tried_us: dict[bytes, int] = {}
        """The time at which a client of version 0.3.0 last tried to take each lock, by the lock's
        key, oldest first.
        """
        self._waiters: dict[tuple[bytes, bytes], OldWaiter] = {}
        """The clients that watch a lock, by process and key, the least recently seen first."""

    def note_attempt(self, key: bytes, now_us: int) -> None:
        """Record that a client of version 0.3.0 tried to take the lock `key`. This disables the
        lock's queue for `OLD_CLIENT_US`.
        """
        self._tried_us.pop(key, None)
        self._tried_us[key] = now_us
        while self._tried_us[first := next(iter(self._tried_us))] + OLD_CLIENT_US <= now_us:
            del self._tried_us[first]

    def has_queue(self, key: bytes, now_us: int) -> bool:
        """Whether clients can wait in a queue for this lock. Otherwise they watch its key."""
        tried_us = self._tried_us.get(key)
        return tried_us is None or tried_us + OLD_CLIENT_US <= now_us

    def waiter(self, process: bytes, key: bytes, now_us: int) -> OldWaiter:
        """Return the `OldWaiter` for this client process and lock key, and create it if
        necessary."""
        waiter = self._waiters.pop((process, key), None) or OldWaiter(now_us)
        self._waiters[process, key] = waiter
        if len(self._waiters) > WATCHES_MAXIMUM:
            del self._waiters[next(iter(self._waiters))]
        return waiter
