"""Makes a backup without a quorum, from one running member or from its data directory.

Either source supplies a snapshot and the log entries after it. The command replays them in its own
memory, and writes the result as an ordinary backup. This backup is not reported to the replicas, so
it does not silence the alert for overdue backups.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.client.blocking_client import Client
from raftudp.client.same_replica import ReplicaAddress
from raftudp.client.steps import AdminSteps
from raftudp.common.machine_memory import free_in_container
from raftudp.core.consensus.vocabulary import NOTHING, Entry, SnapshotHead
from raftudp.core.state_machines.loading import find_machine
from raftudp.core.state_machines.protocol import StateMachine
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.runner import MachineRunner
from raftudp.errors import BackupError, DamageError, MachineError
from raftudp.formats.encoding.log_tail import TailDecoder
from raftudp.formats.encoding.snapshots import SnapshotDecoder
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.limits import MIB
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import Download, writing
from raftudp.operations.administration.backup_file import BackupFacts, BackupWriter
from raftudp.operations.administration.backup_places import HELD_BYTES_MAXIMUM, Destination
from raftudp.server.replica.snapshots.backup_requests import backup_source
from raftudp.system.disk import manifest
from raftudp.system.disk.disk_log import SET_ASIDE
from raftudp.system.disk.files import ReadOnlyFiles
from raftudp.system.disk.inspection import inspect, replay_directory
from raftudp.system.disk.live_copies import find_live_copy
from raftudp.system.disk.replay import Replay

READ_ATTEMPTS: Final = 3
"""The maximum number of attempts to read a data directory. A running replica may write or delete a
file while it is read, which looks like damage.
"""
SPARE_MEMORY_BYTES: Final = 16 * MIB
_OTHER_PLACES: Final = "Use a writable directory with free space, or - for standard output."
_FROM_DIRECTORY: Final = "If the member has a data directory, use --from-directory on its machine."


class MachineChoice(NamedTuple):
    """How a backup from one member treats the user's own state machine: `make` creates an instance
    to replay its commands, and `keys_only` leaves its state out.
    """

    make: Callable[[], StateMachine] | None = None
    keys_only: bool = False

    def replay(self, entries: Sequence[Entry]) -> Replay:
        """Build a `Replay` of the entries, with a new instance of the user's state machine if
        any.
        """
        machine = None if self.make is None else MachineRunner(self.make())
        return Replay(entries, machine, keys_only=self.keys_only)


def choose_machine(name: str | None, *, keys_only: bool) -> MachineChoice:
    """Build the `MachineChoice` for a state machine named as `MODULE:CLASS`. Raises
    ConfigurationError.
    """
    make = find_machine(name) if name and not keys_only else None
    return MachineChoice(make, keys_only)


class _Copy(NamedTuple):
    """The data of one member, with all of its log applied."""

    member: str
    state: ReplicatedState
    head: SnapshotHead
    written_at: datetime | None = None
    """When the log in the data directory was last written. None if the data was fetched from a
    running member.
    """


def back_up_member(
    client: Client,
    member: str,
    place: Path | Destination,
    settings: CommandSettings,
    machine: MachineChoice,
) -> BackupFacts:
    """Save the data of a member, given by name or address. Raises BackupError."""
    address, status = _find(client, member, settings.timeout_s)
    with writing(place, settings.progress, _OTHER_PLACES) as destination, _explaining(machine):
        received = _Received(machine)
        download = Download(AdminSteps(client, backup_from=address), settings, show=None)
        download.fetch(received, destination)
        return _save(received.finish(status.name), destination)


def _find(client: Client, member: str, timeout_s: float) -> tuple[str, StatusAnswer]:
    """Return the address and status of `member`. Raises BackupError if that member is empty or does
    not answer.
    """
    reports = AdminSteps(client).wait_for_answer(member, timeout=timeout_s)
    names = [one.answer.name for one in reports if one.answer]
    for address, name, answer, *_ in reports:
        if member in (name, address) and answer is not None:
            if answer.cluster is None:
                raise _not_made(f"{member} is empty. `raftudp status` shows who has data.")
            # All blocks must come from the replica whose name the backup will carry.
            return ReplicaAddress(address, answer.name), answer

    if not names:
        raise _not_made(f"no server answers. Check --servers and --key-file. {_FROM_DIRECTORY}")
    raise _not_made(
        f"{member} does not answer, only {', '.join(names)}. If it runs, check that --servers has"
        f" it. {_FROM_DIRECTORY}"
    )


class _Received:
    """A `BlockWriter` that loads the blocks of a `MemberBackup`."""

    def __init__(self, machine: MachineChoice) -> None:
        self._machine = machine
        self.restart()

    def restart(self) -> None:
        self._tail = TailDecoder()
        self._snapshot = SnapshotDecoder()
        self._replay: Replay | None = None
        self._size_bytes = 0

    @property
    def is_complete(self) -> bool:
        return self._tail.base_index == 0 or self._snapshot.is_complete

    def write(self, data: bytes) -> None:
        self._size_bytes += len(data)
        # Later, the command needs memory to encode the backup and to buffer standard output.
        _require_memory(SPARE_MEMORY_BYTES + min(self._size_bytes, 2 * HELD_BYTES_MAXIMUM))

        if self._replay is None:
            data = self._tail.feed(data)
            if self._tail.base_index is None:
                return
            self._replay = self._machine.replay(self._tail.entries)

        for taken in self._snapshot.feed(data):
            self._replay.load(taken)

    def finish(self, member: str) -> _Copy:
        assert self._replay is not None
        head = self._replay.finish(self._snapshot.head or NOTHING)
        return _Copy(member, self._replay.state, head)


def _require_memory(needed_bytes: int) -> None:
    """Raise BackupError if the container has less than `needed_bytes` of free memory. The surviving
    replica may run in the same container, and the kernel could kill it if memory runs out.
    """
    free_bytes = free_in_container()
    if free_bytes is not None and free_bytes < needed_bytes:
        raise _not_made(
            "this container has too little memory left for a copy of the data. Run the same command"
            " in another one, such as the pod of an empty replica or of the shell."
        )


def back_up_directory(
    directory: Path, place: Path | Destination, machine: MachineChoice, tell: Callable[[str], None]
) -> BackupFacts:
    """Save the data of a data directory, which is only read. Raises BackupError."""
    if isinstance(place, Path) and place.parent.resolve() == directory.resolve():
        raise _not_made(f"{place} is in the data directory. Write it to another place.")

    copy = None if _is_set_aside(directory) else find_live_copy(directory)
    if copy is not None:
        raise _not_made(
            f"{directory}: {copy.problem}. Give {copy.original} instead. If you want the data of"
            f" this copy, name it {SET_ASIDE}000001."
        )

    with writing(place, tell, _OTHER_PLACES) as destination, _explaining(machine):
        return _save(_read_directory(directory, machine), destination)


def _read_directory(directory: Path, machine: MachineChoice) -> _Copy:
    for _ in range(READ_ATTEMPTS):
        try:
            return _read_once(directory, machine)
        except DamageError as error:
            problem = f"is damaged ({error}). Use the directory of another member."
            if not (_is_set_aside(directory) or (directory / manifest.NAME).exists()):
                problem += f" If it is a folder that was set aside, name it {SET_ASIDE}000001."
        except OSError as error:
            problem = f"can't be read ({error.strerror}). Check its name and permissions."
    raise _not_made(f"{directory} {problem} If its replica is running, use --from MEMBER.")


def _is_set_aside(directory: Path) -> bool:
    return directory.resolve().name.startswith(SET_ASIDE)


def _read_once(directory: Path, machine: MachineChoice) -> _Copy:
    files = ReadOnlyFiles(directory)
    found = inspect(files, is_set_aside=_is_set_aside(directory))
    if found.damage is not None:
        raise DamageError(found.damage)
    if found.log is None:
        below = [path.parent for path in directory.glob(f"*/{manifest.NAME}")]
        others = sorted({*below, *(directory / name for name in found.set_aside)})
        advice = f"Try {', '.join(map(str, others))}" if others else "Give a data directory."
        raise _not_made(f"{directory} has no data of a replica. {advice}")

    replay = machine.replay(found.log.entries)
    written_s = max((directory / one.name).stat().st_mtime for one in found.segments)
    written_s = min(written_s, time.time())  # a closed segment has a time in the next second
    head = replay_directory(files, found, replay)
    written_at = datetime.fromtimestamp(written_s, UTC)
    return _Copy(found.log.identity.name, replay.state, head, written_at)


def _save(copy: _Copy, destination: Destination) -> BackupFacts:
    member, state, head, written_at = copy
    if head.opened is None:
        raise _not_made(f"{member} has not received any data. Use another member.")
    if state.restore is not None and state.restore.is_closed:
        raise _not_made(
            f"{member} has only an unfinished restore. Keep the backup that was being restored."
        )

    writer = BackupWriter(destination, member, written_at)
    source = backup_source(state, head)
    while not source.is_read:
        writer.write(source.read())
    return writer.finish()


@contextmanager
def _explaining(machine: MachineChoice) -> Iterator[None]:
    try:
        yield
    except MachineError as error:
        why = error if machine.make else "the cluster uses a state machine of your own"
        raise _not_made(
            f"{why}. Give the class of the replicas with --machine MODULE:CLASS, or save only the"
            " keys with --keys-only."
        ) from None
    except MemoryError:
        raise _not_made("out of memory. This command needs as much as a replica.") from None


def _not_made(why: str) -> BackupError:
    return BackupError(f"The backup was not made: {why}")
