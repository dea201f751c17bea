"""`Client.present`: a key with a time to live that is renewed during a `with` block.

Renewals are conditional on the key's value, not on its revision. So they need no knowledge of
earlier answers, and they are also right after an unknown outcome or a recovery.

The final deletion checks the revision too. During a restart, the new process may write the same key
and value before the old process ends, and the old process must not delete that key.
"""

import logging
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from math import inf
from typing import Final

from raftudp.client import calls
from raftudp.client.locks.keeper_job import (
    RELEASE_TIMEOUT_S,
    AskCluster,
    JobSteps,
    KeeperJob,
    Pause,
)
from raftudp.client.locks.lock_progress import RENEWALS_PER_TTL
from raftudp.client.passing_errors import is_passing
from raftudp.client.requests import ClientOperation
from raftudp.client.results import Swapped, Value, Written
from raftudp.common.clock import boot_us
from raftudp.core.store.commands import RenewTtl, Transaction
from raftudp.errors import ClientError, OutcomeUnknown

RETRY_S: Final = 1.0
"""The longest pause before a failed renewal of a `present` key is retried, in seconds."""
_FAILS: Final = "the key %r can't be renewed: %s"
_FAILS_FOR_GOOD: Final = "the key %r can't be renewed, and waiting does not help: %s"
_LOG: Final = logging.getLogger(__name__)


class Presence:
    """Decides which request writes, renews or deletes a `present` key next, and when. It has no
    I/O.
    """

    def __init__(self, key: str | bytes, value: str | bytes, ttl: float | timedelta) -> None:
        self._value = calls.in_bytes(value)
        self._renew = RenewTtl(calls.in_bytes(key), self._value, calls.in_ms(ttl))
        self._create = calls.compare_and_set(key, None, value, ttl)
        ttl_s = self._renew.ttl_ms / 1_000
        self._interval_s = ttl_s / RENEWALS_PER_TTL

        self._warned: set[str] = set()
        """The format strings of the warnings logged since the last successful request, so that each
        is logged only once.
        """
        self.warn: Callable[..., None] = _LOG.warning

        self.first: Final = calls.put(key, value, ttl)
        self._revision: int | None = None
        """The revision of this client's latest write of the key. None if its outcome is unknown."""
        self.timeout_s: Final = min(ttl_s, RELEASE_TIMEOUT_S)
        """The timeout, in seconds, of the requests that renew, recreate or delete the key. The
        first write uses the caller's timeout.
        """

        self.request: ClientOperation = self._renew
        self.pause_s = self._interval_s
        """How long to wait before `request` is sent."""

    @property
    def last(self) -> Transaction:
        """The request that deletes the key, unless another process has written it since."""
        key = self._renew.key
        value = self._value
        revision = () if self._revision is None else ((key, self._revision),)
        return Transaction(((key, value), *revision), (), (key,))

    def begin(self, answer: Value | ClientError) -> None:
        """Handle the answer to the initial write of the key. If `answer` is an error, raise it."""
        self._revision = calls.value_or_raise(answer, Written).revision

    def note_revision(self, answer: Value | ClientError) -> None:
        """Record the key's revision if `answer` shows that this client has created the key again,
        or forget the revision if that outcome is unknown. The final deletion (`last`) checks the
        revision.
        """
        if isinstance(answer, Swapped) and answer:
            self._revision = answer.revision
        elif isinstance(answer, OutcomeUnknown) and self.request is self._create:
            self._revision = None

    def receive(self, answer: Value | ClientError) -> None:
        """Handle the answer to `request`. A key that has expired is created again."""
        self.note_revision(answer)
        if isinstance(answer, ClientError):
            # The block can't get an error. So the renewals go on, in case the addresses were wrong.
            warning = _FAILS if is_passing(answer) else _FAILS_FOR_GOOD
            if warning not in self._warned:
                self._warned.add(warning)
                self.warn(warning, self._renew.key, answer)
            self.request = self._renew
            self.pause_s = min(self._interval_s, RETRY_S)
            return

        self._warned.clear()
        if self.request is self._renew and not answer:
            self.request = self._create
            self.pause_s = 0.0
        else:
            self.request = self._renew
            self.pause_s = self._interval_s


class PresenceJob(KeeperJob):
    """Writes, renews and deletes the key of one `with client.present(...)` block. If the client is
    closed, the key is left to expire.
    """

    def __init__(
        self, key: str | bytes, value: str | bytes, ttl: float | timedelta, timeout_s: float
    ) -> None:
        super().__init__(timeout_s)
        self._presence = Presence(key, value, ttl)
        self._presence.warn = lambda *parts: self.log(partial(_LOG.warning, *parts))

    @property
    def end_s(self) -> float:
        """The timeout of the deletion."""
        return self._presence.timeout_s

    def begin(self) -> JobSteps:
        """Write the key."""
        self._presence.begin((yield AskCluster(self._presence.first, self.timeout_s)))

    def keep(self) -> JobSteps:
        """Renew the key, or create it again."""
        presence = self._presence
        while self.is_wanted:
            yield Pause(boot_us() + presence.pause_s * 1_000_000)
            if self.is_forked:  # with gevent, the keeper survives a fork
                break
            if self.is_wanted:
                answer = yield AskCluster(presence.request, presence.timeout_s)
                if self.is_wanted:
                    presence.receive(answer)
                else:  # a request that was given up needs no warning
                    presence.note_revision(answer)
        while not self.has_left:
            yield Pause(inf)

    def end(self) -> JobSteps:
        """Delete the key, if it was written."""
        if self.has_begun:
            yield AskCluster(self._presence.last, self.end_s, is_cancellable=False)
