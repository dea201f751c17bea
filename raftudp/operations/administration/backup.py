"""Makes a backup: fetches the state of a cluster at one moment from its leader into a file.

The moment is between the start and the end of the call, so the backup contains every write that was
acknowledged before the call. The replica keeps the frozen state while the client fetches it block
by block. If the replica stops, or needs the memory to update a follower, the client starts a new
backup from the present leader.
"""

import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, Protocol

from raftudp.client.results import Fetched
from raftudp.core.congestion.backlog import Backlog
from raftudp.diagnosis.advice import RUN_AGAIN
from raftudp.diagnosis.commands import kubectl_command
from raftudp.errors import (
    BackupError,
    BackupGone,
    ClientError,
    DecodeError,
    NoAnswer,
    NotDone,
    without_advice,
)
from raftudp.limits import BACKUP_BLOCKS_AHEAD, BACKUP_TIMEOUT_US, IDENTIFIER_BYTES, MIB
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup_file import BackupFacts, BackupWriter
from raftudp.operations.administration.backup_places import STANDARD_STREAM, Destination
from raftudp.operations.administration.backup_retention import replacing_file

PAUSE_S: Final = 0.01
"""The pause before a block of the backup is requested again, if the replica had not produced it
yet.
"""
RETRY_S: Final = 0.2
"""The pause before a failed download of a backup is started again from its beginning."""
FETCH_TIMEOUT_S: Final = 5.0
"""The timeout for fetching one block of a backup."""
REPORT_TIMEOUT_S: Final = 1.0
TELL_BYTES: Final = 16 * MIB
"""The amount of backup data that is fetched between two progress messages."""
_BUSY: Final = (
    "The replica is sending another backup, or is overloaded. It drops a backup whose command is"
    f" blocked after {BACKUP_TIMEOUT_US // 1_000_000} s."
)


class BlockSource(Protocol):
    """Fetches the blocks of a backup from a replica; `AdminSteps` implements it."""

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """Fetch a block from the given server; if there is none, from the leader."""

    def report_backup(self, token: bytes, server: str | None, *, timeout: float) -> None:
        """Tell the server that its backup is saved."""

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched]:
        """Ask for a block now, and return the function that waits for it."""


class BlockWriter(Protocol):
    """Receives the fetched blocks of a backup, in order; `BackupWriter` implements it."""

    @property
    def is_complete(self) -> bool:
        """Whether the last block was written."""

    def write(self, data: bytes) -> None:
        """Add a block. Raises DecodeError."""

    def restart(self) -> None:
        """Discard all blocks."""


def back_up(
    source: BlockSource,
    place: Path | Destination,
    settings: CommandSettings,
    *,
    advice: str | None = None,
    is_kept: bool = True,
    show: Callable[[float | None], None] | None = None,
) -> BackupFacts:
    """Write a backup to a file or another destination. A file is created or replaced only when the
    backup is complete, by the rule of `replacing_file`.

    The timeout is the longest time without progress. `advice` replaces the usual advice if the
    destination can't be written. The replica's metrics count the backup only if `is_kept` is true.
    `show` gets the completed fraction, in place of lines of progress.

    Raises BackupError, whose text says what to do.
    """
    run = Download(source, settings, show)
    with writing(place, settings.progress, advice) as destination:
        writer = BackupWriter(destination)
        run.fetch(writer, destination)
        facts = writer.finish()
    if is_kept:
        run.report_saved()
    return facts


@contextmanager
def writing(
    place: Path | Destination, tell: Callable[[str], None], advice: str | None
) -> Iterator[Destination]:
    """Open a backup's destination, and discard the backup on exit unless it was finished. Raises
    BackupError if the destination can't be written. `tell` reports an earlier backup that is moved.
    """
    try:
        destination = replacing_file(place, tell) if isinstance(place, Path) else place
        try:
            yield destination
        finally:
            destination.abandon()
    except OSError as error:
        raise BackupError(
            f"The backup was not made: {place} can't be written ({error.strerror})."
            f" {advice or _other_places()}"
        ) from error


def _other_places() -> str:
    """Return advice on where else a backup can be written, for an error message."""
    from raftudp.system.kubernetes import api  # noqa: PLC0415 (it loads HTTP and TLS)

    command = f"raftudp backup {STANDARD_STREAM} > FILE"
    if api.HOST_VARIABLE in os.environ:
        pod = os.environ.get("HOSTNAME") or socket.gethostname()
        command = f"{kubectl_command(api.namespace_of_this_pod(), 'exec', pod, '--')} {command}"
    return (
        "An earlier file of that name is unchanged. Use a directory that is writable and has free"
        f" space, or write to standard output, where FILE must be a new name:\n{command}"
    )


class _ReadAhead:
    """Asks for the next blocks while the caller waits for one, so that the link is never idle."""

    def __init__(self, source: BlockSource, token: bytes, clock: Callable[[], float]) -> None:
        self._source = source
        self._token = token
        self._clock = clock
        self._asked: dict[int, Callable[[], Fetched]] = {}
        """The function that waits for each requested block, by the number of the block."""
        self._arrived: dict[int, Fetched] = {}
        """The blocks that arrived while an earlier block was not ready, by number."""
        self._backlog = Backlog(2, BACKUP_BLOCKS_AHEAD)
        self._blocks = 0
        """The total number of blocks in the backup; 0 until the replica has reported it."""

    def fetch(self, number: int, server: str | None, timeout_s: float) -> Fetched:
        """Fetch block `number`. The result has no data if the replica has not produced the block
        yet. The caller must then ask for the same block again before it goes on to the next.
        """
        if server is not None and number:
            self._ask_ahead(number, server, timeout_s)
        fetched = self._arrived.pop(number, None) or self._wait_for(number)
        if fetched is None:
            fetched = self._source.fetch_backup(self._token, number, server, timeout=timeout_s)

        if fetched.block.data:
            self._backlog.note_finished(1, self._clock())
            self._blocks = self._blocks or fetched.block.blocks
            return fetched

        # The replica had not produced the block yet. It may have got the later requests after that.
        for later in list(self._asked):
            early = self._wait_for(later)
            if early is not None and early.block.data:
                self._arrived[later] = early
        self._backlog = Backlog(2, BACKUP_BLOCKS_AHEAD)
        return fetched

    def _wait_for(self, number: int) -> Fetched | None:
        if (wait := self._asked.pop(number, None)) is not None:
            with suppress(NoAnswer):  # its timeout began when it was requested ahead
                return wait()
        return None

    def _ask_ahead(self, number: int, server: str, timeout_s: float) -> None:
        end = number + self._backlog.allowed(self._clock())
        for later in range(number, min(end, self._blocks or end)):
            if later not in self._asked and later not in self._arrived:
                wait = self._source.ask_for_block(self._token, later, server, timeout=timeout_s)
                self._asked[later] = wait


class Download:
    """Fetches the blocks of one backup."""

    def __init__(
        self,
        source: BlockSource,
        settings: CommandSettings,
        show: Callable[[float | None], None] | None,
    ) -> None:
        self._show = show
        self._source = source
        self._settings = settings
        self._deadline_s = 0.0
        self._told_bytes = 0
        self._token = b""
        self._server: str | None = None

    def report_saved(self) -> None:
        """Tell the replica that the backup is saved. Its metrics have the time of the last
        backup.
        """
        with suppress(ClientError):  # the backup is complete, whatever the answer is
            self._source.report_backup(self._token, self._server, timeout=REPORT_TIMEOUT_S)

    def fetch(self, writer: BlockWriter, destination: Destination) -> None:
        """Fetch all blocks into `writer`, and start again after a temporary failure.

        Raises BackupError after the timeout, after a permanent failure, or if the destination has
        already passed on a part of a failed download.
        """
        self._deadline_s = self._settings.clock() + self._settings.timeout_s
        told: str | None = None
        while True:
            try:
                self._fetch_once(writer)
            except (BackupGone, NoAnswer, DecodeError) as error:
                if destination.is_partly_out:
                    raise BackupError(
                        f"Only a part of the backup was written to {destination}"
                        f" ({without_advice(error)}). Delete that part. {RUN_AGAIN}"
                    ) from None

                why = _BUSY if error.is_overload else str(error)
                if self._settings.clock() >= self._deadline_s:
                    raise BackupError(f"The backup was not made: {why}") from None

                if why != told:
                    told = why
                    self._settings.progress(
                        f"The backup could not be made yet, and is tried again. {why}"
                    )

                self._settings.sleep(RETRY_S)
                writer.restart()
            except ClientError as error:
                raise BackupError(f"The backup was not made: {error}") from error
            else:
                return

    def _fetch_once(self, writer: BlockWriter) -> None:
        token = self._settings.random_bytes(IDENTIFIER_BYTES)
        number = 0
        server = None
        fetched_bytes = 0
        self._told_bytes = 0
        blocks = _ReadAhead(self._source, token, self._settings.clock)

        while not writer.is_complete:
            remaining_s = max(PAUSE_S, self._deadline_s - self._settings.clock())
            try:
                server, block = blocks.fetch(number, server, min(FETCH_TIMEOUT_S, remaining_s))
            except NotDone as error:
                if server is None:
                    raise
                # The server had accepted this backup, so it has restarted or lost its leadership
                # since.
                raise BackupGone(str(error)) from error
            if not block.data:
                if self._settings.clock() >= self._deadline_s:
                    raise NoAnswer(f"{server} does not send the data", "slow")
                self._settings.sleep(PAUSE_S)
                continue

            if block.blocks and number >= block.blocks:
                raise DecodeError(f"{server} sends more blocks than the backup has")
            writer.write(block.data)
            number += 1
            fetched_bytes += len(block.data)
            self._deadline_s = self._settings.clock() + self._settings.timeout_s
            self._tell(fetched_bytes, block.size_bytes)

        self._token = token
        self._server = server

    def _tell(self, fetched_bytes: int, size_bytes: int) -> None:
        if self._show is not None:
            share = fetched_bytes / size_bytes if size_bytes else None
            self._show(share)
        elif fetched_bytes - self._told_bytes >= TELL_BYTES:
            self._told_bytes = fetched_bytes
            of_all = f" of {size_bytes / MIB:.0f}" if size_bytes else ""
            self._settings.progress(f"{fetched_bytes / MIB:.0f}{of_all} MiB")
