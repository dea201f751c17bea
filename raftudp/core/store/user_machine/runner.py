"""Runs a user's state machine, and handles its exceptions and invalid results.

An exception must give the same result on all replicas. So the result contains only the exception's
type, because its message could contain a memory address.

A MemoryError is not deterministic: other replicas may have enough memory, or fail at another line.
So the command is undone, by rebuilding the state machine from a journal.
"""

import hashlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from traceback import clear_frames
from typing import Final

from raftudp.core.state_machines.protocol import Rejected, StateMachine
from raftudp.core.store.commands import CHANGED, RESTORED, CallAnswer, CallStatus, UseMachine
from raftudp.core.store.user_machine.journal import MachineJournal
from raftudp.errors import MachineError
from raftudp.limits import (
    CALL_RESULT_BYTES_MAXIMUM,
    MACHINE_NAME_BYTES_MAXIMUM,
    MACHINE_VERSION_MAXIMUM,
    QUERY_RESULT_BYTES_MAXIMUM,
    SNAPSHOT_SLICE_BYTES,
)

CHANGE_VERSION: Final = "use_version"
"""The name of the optional method that tells a user's state machine which version is in force. A
class needs it to execute the commands of its earlier versions.
"""

WRONG_RESULT: Final = "returned"
"""The first word of the error message if `apply` or `read` of a user's state machine returned
something other than bytes, or too many bytes.
"""


class MachineOutOfMemory(MachineError):
    """Raised when a command for a user's state machine runs out of memory. The MemoryError is the
    `__cause__`. The command has changed nothing.
    """

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} raised MemoryError. Raise Rejected if a command needs too much")
        self.name = name
        self.index = 0
        """The log index of the command, once it is reported."""


class MachineRunner:
    """Calls the methods of one object of the user's state machine class, and keeps a journal from
    which the object can be rebuilt.
    """

    def __init__(
        self, machine: StateMachine, report: Callable[[str, Exception], None] = lambda *_: None
    ) -> None:
        """Wrap a user's state machine. When one of its methods fails, `report` is called with the
        method's name and the exception. A difference from the leader's machine is reported with an
        empty name.
        """
        self._class = type(machine)
        self._object: StateMachine | None = machine
        """The user's state machine. None after a MemoryError, until it is needed again."""
        self._version: UseMachine | None = None
        self._journal = MachineJournal()
        self._report = report
        self.latest = UseMachine(type(machine).__name__, machine.version)
        """The name of the class, and its latest version."""
        check_identity(self.latest)

    def report_difference(self, index: int) -> None:
        """Report that this machine had other results than that of the leader, or another state."""
        text = f"{self.latest.name} is not deterministic: it differs from the leader at {index}"
        self._report("", MachineError(text))

    def report_out_of_memory(self, error: MachineOutOfMemory, index: int) -> None:
        """Report that the command at this index has run out of memory."""
        error.index = index
        self._report("apply", error)

    def apply(self, command: bytes) -> CallAnswer:
        """Execute a command. Raises MachineOutOfMemory."""
        try:
            answer = self._answer("apply", self._machine.apply, command, CALL_RESULT_BYTES_MAXIMUM)
            self._journal.add(command)
        except MemoryError as error:
            self._object = None
            clear_frames(error.__traceback__)  # they refer to the object, and to what it allocated
            raise MachineOutOfMemory(self.latest.name) from error

        if self._journal.is_full:
            try:
                self.save()
            except MachineError:
                self._journal.discard()
        return answer

    def read(self, query: bytes) -> CallAnswer:
        """Answer a query."""
        try:
            return self._answer("read", self._machine.read, query, QUERY_RESULT_BYTES_MAXIMUM)
        except MemoryError as error:
            clear_frames(error.__traceback__)
            return self._failure("read", error)

    def _answer(
        self, name: str, method: Callable[[bytes], bytes], argument: bytes, bytes_maximum: int
    ) -> CallAnswer:
        try:
            result = _checked(method(argument), bytes_maximum)
        except Rejected as rejection:
            text = str(rejection).encode(errors="backslashreplace")
            return CallAnswer(CallStatus.REJECTED, text[:CALL_RESULT_BYTES_MAXIMUM])
        except MemoryError, KeyboardInterrupt:
            raise  # these don't depend on the command alone
        except BaseException as error:  # also SystemExit and asyncio.CancelledError
            return self._failure(name, error)
        return CallAnswer(CallStatus.DONE, result)

    def _failure(self, method: str, error: BaseException) -> CallAnswer:
        kind = type(error).__name__
        reported = error if isinstance(error, Exception) else RuntimeError(kind)
        self._report(method, reported)
        return CallAnswer(CallStatus.FAILED, kind.encode())

    @property
    def _machine(self) -> StateMachine:
        """Return the user's state machine, rebuilt from the journal if it was dropped. Raises
        MemoryError if rebuilding fails.
        """
        if self._object is None:
            try:
                self._object = self._replayed()
            except MachineError as error:
                raise MemoryError(f"an earlier command can't be undone: {error}") from error
        return self._object

    def _replayed(self) -> StateMachine:
        """Build a new state machine object by replaying the journal. Exceptions of replayed
        commands are not reported again.
        """
        journal = self._journal
        if not journal.is_complete:
            raise MachineError(f"{self.latest.name}.save has failed")

        new = MachineRunner(self._new()._machine)
        if journal.version is not None:
            new.use(journal.version)
        if journal.saved is not None:
            new.load(list(journal.saved))

        for step in journal.steps:
            if isinstance(step, UseMachine):
                new.use(step)
            else:
                new.apply(step)
        return new._machine

    def replace(self, version: UseMachine, data: bytes, expected: bytes) -> CallAnswer:
        """Replace the state machine by a new object loaded from `data`, and answer RESTORED. If the
        current state neither matches `expected` (see `RestoreMachine`) nor equals `data`, answer
        CHANGED instead. If the user's class fails, the status is FAILED. Raises MemoryError.
        """
        try:
            new = self._new()
            new.use(version)

            present = b"".join(self.save())
            wanted_digest = expected or _sha256(b"".join(new.save()))
            if present != data and _sha256(present) != wanted_digest:
                return CallAnswer(CallStatus.DONE, CHANGED)

            new.load([data])
        except MachineError as error:
            if isinstance(error.__cause__, MemoryError):
                raise error.__cause__ from None  # as in `_answer`
            self._report("load", error)
            return CallAnswer(CallStatus.FAILED, b"MachineError")

        self.continue_with(new)
        return CallAnswer(CallStatus.DONE, RESTORED)

    def is_new(self, version: UseMachine) -> bool:
        """Whether the state is that of a new object. Raises MachineOutOfMemory."""
        with self._attempt():
            new = self._new()
            new.use(version)
            return self.save() == new.save()
        return False

    def loaded(self, version: UseMachine, pieces: list[bytes]) -> MachineRunner | None:
        """Return a new runner that has loaded the saved state `pieces`, or None if the user's class
        fails. Raises MachineOutOfMemory.
        """
        with self._attempt():
            new = self._new()
            new.use(version)
            new.load(pieces)
            return new
        return None

    def continue_with(self, new: MachineRunner) -> None:
        """Continue with the object and the journal of a runner that `loaded` has returned."""
        self._object = new._object
        self._journal = new._journal

    @contextmanager
    def _attempt(self) -> Iterator[None]:
        """A context manager that reports and suppresses a MachineError. If a MemoryError caused the
        error, MachineOutOfMemory is raised instead.
        """
        try:
            yield
        except MachineError as error:
            if isinstance(error.__cause__, MemoryError):  # as in `_answer`
                raise MachineOutOfMemory(self.latest.name) from error.__cause__
            self._report("load", error)

    def _new(self) -> MachineRunner:
        """Return a runner for a newly constructed object of the user's class. Raises MachineError
        if the constructor fails.
        """
        try:
            machine = self._class()
        except Exception as error:
            raise _failed(self.latest, "__init__", error) from error
        return MachineRunner(machine, self._report)

    def use(self, wanted: UseMachine) -> None:
        """Switch the state machine to the version `wanted`. Raises MachineError if this replica's
        class has another name, or can't run that version.
        """
        latest = self.latest
        if wanted.name != latest.name or wanted.version > latest.version:
            raise MachineError(
                f"the cluster uses the state machine {described(wanted)}, and this replica has"
                f" {described(latest)}. Start it with the code that the other replicas run"
            )

        if hasattr(self._class, CHANGE_VERSION):
            try:
                if self._object is not None:
                    getattr(self._object, CHANGE_VERSION)(wanted.version)
            except Exception as error:
                raise _failed(wanted, CHANGE_VERSION, error) from error
        elif wanted.version != latest.version:
            raise MachineError(
                f"the cluster still uses the state machine {described(wanted)}, and this replica"
                f" has {described(latest)}, which has no method {CHANGE_VERSION} and so can't"
                f" execute earlier commands. Start it with version {wanted.version} of the code"
            )

        self._version = wanted
        self._journal.add(wanted)

    def save(self) -> list[bytes]:
        """The state in pieces of limited size. Raises MachineError if the machine fails."""
        try:
            saved = self._machine.save()
            whole = saved if isinstance(saved, bytes) else b"".join(saved)
            starts = range(0, len(whole), SNAPSHOT_SLICE_BYTES)
            pieces = [whole[start : start + SNAPSHOT_SLICE_BYTES] for start in starts]
        except Exception as error:
            self._report("save", error)
            raise _failed(self.latest, "save", error) from error

        if not pieces:
            pieces = [b""]
        self._journal = MachineJournal(self._version, pieces)
        return pieces

    def load(self, pieces: list[bytes]) -> None:
        """Replace the state. Raises MachineError if the machine fails."""
        try:
            self._machine.load(b"".join(pieces))
        except Exception as error:
            raise _failed(self.latest, "load", error) from error
        self._journal = MachineJournal(self._version, pieces)


def _sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def _checked(result: object, bytes_maximum: int) -> bytes:
    """Return the result of a user's method after checking it. Raises TypeError if it is not bytes,
    and ValueError if it is longer than `bytes_maximum`.
    """
    if type(result) is not bytes:
        kind = "None" if result is None else type(result).__name__
        raise TypeError(f"{WRONG_RESULT} {kind} instead of bytes")
    if len(result) > bytes_maximum:
        raise ValueError(f"{WRONG_RESULT} {len(result)} bytes, more than {bytes_maximum}")
    return result


def check_identity(machine: UseMachine) -> None:
    """Raise MachineError if the name or version of a user's class is not valid."""
    name, version = machine
    if len(name.encode()) > MACHINE_NAME_BYTES_MAXIMUM:
        raise MachineError(
            f"the name of the class {name} has more than {MACHINE_NAME_BYTES_MAXIMUM} bytes. Use a"
            " shorter one"
        )
    if type(version) is not int or not 1 <= version <= MACHINE_VERSION_MAXIMUM:
        raise MachineError(
            f"{name}.version is {version!r}. Use a whole number from 1 to"
            f" {MACHINE_VERSION_MAXIMUM:,}"
        )


def described(machine: UseMachine) -> str:
    """The name and the version, for messages."""
    return f"{machine.name}, version {machine.version}"


def _failed(machine: UseMachine, method: str, error: Exception) -> MachineError:
    return MachineError(
        f"{machine.name}.{method} failed with {type(error).__name__}: {error}. Repair the class"
    )
