"""The cluster-wide lock that a `restore` command holds for as long as it makes progress.

See raftudp/operations/administration/README.md#a-blocked-command.
"""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from math import inf
from typing import Final

from raftudp.client.blocking_client import Client
from raftudp.client.calls import LOCK_TTL_S
from raftudp.client.locks.held_lock import Held
from raftudp.core.store.keys.visibility import RESTORE_LOCK
from raftudp.errors import BackupError, ClientError, LockHeld, LockLost, RaftudpError, StoreFull
from raftudp.limits import IDENTIFIER_BYTES, REQUEST_RECORD_PREFIX
from raftudp.operations.administration.administrative_command import CommandSettings

LOCK: Final = "raftudp-restore"
"""The name of the cluster-wide lock that a `restore` command holds, so that only one runs at a
time.
"""
OWN_LOCK_TTL_S: Final = 4.0
"""The time to live of the restore lock (`LOCK`). It is short, because the next `restore` command
must wait for the lock of a killed one to expire.
"""
STALL_S: Final = 10.0
"""The time without progress after which a `restore` command releases the restore lock."""
LOCK_WAIT_S: Final = 1.5 * max(LOCK_TTL_S, STALL_S)
"""How long a `restore` command waits for the restore lock. This is longer than a blocked restore,
or a killed one of any version, keeps the lock.
"""
LATEST_COMMAND: Final = REQUEST_RECORD_PREFIX + b"restore"
"""The key that stores the random ID of the `restore` command that most recently took the restore
lock. A command that finds its ID replaced or deleted has been superseded.
"""
_RECORD_TTL_S: Final = 86_400
_CLEANUP_TIMEOUT_S: Final = 2.0


class Superseded(RaftudpError):
    """Another restore, or `--cancel`, has run since this command took the lock."""


def dismiss_command(client: Client, timeout_s: float) -> None:
    """Free the restore lock, and prevent the `restore` command that held it from taking it again.
    Raises ClientError.
    """
    client.transact({}, delete=[LATEST_COMMAND, RESTORE_LOCK], timeout=timeout_s)


class RestoreLock:
    """Lets one `restore` command run at a time. A command that makes no progress loses the lock."""

    def __init__(self, client: Client, settings: CommandSettings) -> None:
        self._client = client
        self._settings = settings
        self._stack = ExitStack()
        self._held: Held | None = None
        self._id: bytes | None = None
        """The random ID that this command has stored under the key `LATEST_COMMAND`. None before
        `take`, or if the store was too full for that write.
        """
        self._progress_s = inf
        self._mutex = threading.Lock()
        self._has_ended = threading.Event()

    def take(self) -> None:
        """Take the lock for the first time. Raises BackupError if another restore keeps it."""
        timeout_s = self._settings.timeout_s
        self._acquire()
        threading.Thread(target=self._release_if_blocked, daemon=True).start()

        own = self._settings.random_bytes(IDENTIFIER_BYTES)
        try:
            self._client.put(LATEST_COMMAND, own, ttl=_RECORD_TTL_S, timeout=timeout_s)
        except StoreFull:  # a restore must be possible however far the data is above the limit
            self._client.delete(LATEST_COMMAND, timeout=timeout_s)
        else:
            self._id = own

    def note_progress(self) -> None:
        """Record progress, and take the lock again if it was released or lost. Raises
        Superseded.
        """
        self._progress_s = self._settings.clock()
        if not self._is_held():
            with suppress(ClientError):  # the step itself reports a cluster that does not answer
                self.confirm()

    def confirm(self) -> None:
        """Take the lock again if it was lost. Raises Superseded if another restore or `--cancel`
        has run in the meantime, and ClientError if a request fails.
        """
        self._require_latest()
        if not self._is_held():
            try:
                self._acquire()
            except BackupError:
                raise Superseded from None
            self._require_latest()

    @contextmanager
    def computing(self) -> Iterator[None]:
        """Count the whole `with` block as progress, however long it takes."""
        self._progress_s = inf
        try:
            yield
        finally:
            self._progress_s = self._settings.clock()

    def close(self) -> None:
        """Release the lock for good."""
        self._has_ended.set()
        if self._id is not None:
            with suppress(ClientError):  # the key expires anyway
                own = {LATEST_COMMAND: self._id}
                self._client.transact(own, delete=[LATEST_COMMAND], timeout=_CLEANUP_TIMEOUT_S)
        self._release()

    def _is_held(self) -> bool:
        return self._held is not None and self._held.left_s > 0

    def _require_latest(self) -> None:
        latest = self._client.get(LATEST_COMMAND, timeout=self._settings.timeout_s)
        latest_id = None if latest is None else latest.value
        if latest_id != self._id:
            raise Superseded

    def _acquire(self) -> None:
        self._release()
        with suppress(LockHeld):
            self._enter(self._settings.timeout_s, wait=False)
            return

        self._settings.progress("waiting for the lock of an earlier restore")
        try:
            self._enter(LOCK_WAIT_S, wait=True)
        except LockHeld:
            raise BackupError(
                "Can't continue: another restore into this cluster is running. Wait until it has"
                " ended. To see then what it has changed, run the same command again."
            ) from None

    def _enter(self, timeout_s: float, *, wait: bool) -> None:
        with self._mutex:
            lock = self._client.lock(LOCK, ttl=OWN_LOCK_TTL_S, timeout=timeout_s, wait=wait)
            self._held = self._stack.enter_context(lock)
            self._progress_s = self._settings.clock()

    def _release(self) -> None:
        with self._mutex, suppress(LockLost):
            self._stack.close()

    def _release_if_blocked(self) -> None:
        """Release the lock when the command makes no progress."""
        # Runs in a thread, because the client renews a lock whatever its caller does.
        while not self._has_ended.wait(STALL_S / 10):
            with self._mutex, suppress(LockLost):
                if self._settings.clock() - self._progress_s >= STALL_S:
                    self._stack.close()
