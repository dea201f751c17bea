"""Checks the answers of a user's own state machine: a new object executes the committed commands
once more, in order, and must answer the same.
"""

from collections.abc import Iterator, Mapping, Sequence

from raftudp.client.requests import AskMachine
from raftudp.client.results import Replied
from raftudp.core.state_machines.loading import explained
from raftudp.core.store.commands import Call, CallAnswer, CallStatus
from raftudp.core.store.user_machine.runner import WRONG_RESULT
from raftudp.simulation.checks.violations import Violation, first_difference
from raftudp.simulation.clients.clients import Done
from raftudp.simulation.models.restore_model import Switched
from raftudp.simulation.servers.tested_machine import TestedMachine


class MachineReplay:
    """Replays the commands of one committed log on a new instance of the user's state machine, and
    compares the results with the answers that clients got.
    """

    def __init__(self, machine: TestedMachine) -> None:
        self._error: Exception | None = None
        """The latest exception that the user's state machine raised, apart from `Rejected`. None if
        there was none.
        """
        self._runner = machine.in_use(self._remember)
        self._other = machine.in_use()
        """A second object of the user's state machine. It loads the final saved state, to check
        that it then saves the same bytes.
        """
        self._name = self._runner.latest.name
        self._answers: dict[int, CallAnswer] = {}
        self._state = self._save()

    def _remember(self, _method: str, error: Exception) -> None:
        self._error = error

    def _save(self) -> bytes:
        return b"".join(self._runner.save())

    def check(self, calls: Mapping[int, bytes | Switched | None], done: Sequence[Done]) -> None:
        """Replay `calls`, the committed commands by log index. Raises Violation unless the results
        match the answers in `done`.
        """
        asked = sorted(_asked(done), key=lambda one: one[0])
        for index, command in sorted(calls.items()):
            while asked and asked[0][0] < index:
                self._check_query(*asked.pop(0))

            if isinstance(command, Switched):
                self._runner.load([command.contents.machine or b""])
                self._state = self._save()
            else:
                self._execute(index, command)

        for query in asked:
            self._check_query(*query)

        self._check_calls(done)
        self._check_copy()

    def _execute(self, index: int, command: bytes | None) -> None:
        if command is None:
            self._answers[index] = CallAnswer(CallStatus.FAILED, b"MemoryError")
            return

        answer = self._answers[index] = self._runner.apply(command)
        before = self._state
        self._state = self._save()

        if answer.status is CallStatus.FAILED:
            raise Violation("exception", f"{self._name}.apply({command!r}) {self._failure()}")
        if answer.status is CallStatus.REJECTED and before != self._state:
            raise Violation(
                "half-done change",
                f"{self._name}.apply({command!r}) changed the state before it raised Rejected:"
                f" {first_difference(before, self._state)}",
            )

    def _failure(self) -> str:
        assert self._error is not None, "the runner reported it"
        return failure_text(self._error, "command")

    def _check_query(self, index: int, query: bytes, replied: Replied) -> None:
        answer = self._runner.read(query)
        if self._save() != self._state:
            raise Violation("read", f"{self._name}.read({query!r}) changed the state")
        if answer != (replied.status, replied.data):
            raise Violation(
                "read",
                f"{self._name}.read({query!r}) was answered with {replied}, and not with {answer},"
                f" although the same commands up to {index} were executed",
            )

    def _check_calls(self, done: Sequence[Done]) -> None:
        claimed: dict[int, Done] = {}
        for one in done:
            if not isinstance(one.operation, Call) or not isinstance(one.value, Replied):
                continue

            data, status, revision = one.value
            if self._answers.get(revision) != (status, data):
                raise Violation(
                    "result",
                    f"{self._name}.apply({one.operation.command!r}) was answered with {one.value},"
                    f" and not with {self._answers.get(revision)}, after the same commands",
                )

            if not one.committed_before < revision <= one.committed_after:
                raise Violation("real time", f"{one} was not committed while it ran")
            if claimed.setdefault(revision, one) is not one:
                raise Violation("exactly once", f"{one} has the result of {claimed[revision]}")

    def _check_copy(self) -> None:
        """Check that a second object, which loads the saved state, saves the same bytes again."""
        self._other.load([self._state])
        again = b"".join(self._other.save())
        if again != self._state:
            raise Violation(
                "save and load",
                f"{self._name} saves another state after it loaded one:"
                f" {first_difference(self._state, again)}",
            )


def failure_text(error: Exception, argument: str) -> str:
    """Say how `apply` or `read` has failed. `argument` is "command" or "query"."""
    if str(error).startswith(WRONG_RESULT):
        return str(error)
    return f"raised {explained(error)}. Raise Rejected if the {argument} is wrong"


def _asked(done: Sequence[Done]) -> Iterator[tuple[int, bytes, Replied]]:
    """Yield the log index, query and answer of each answered query to the user's state machine.
    Raises Violation if an index is outside the range that was committed during its query.
    """
    for one in done:
        if isinstance(one.operation, AskMachine) and isinstance(one.value, Replied):
            if not one.committed_before <= one.value.revision <= one.committed_after:
                raise Violation("stale read", f"{one} was answered with an old state")
            yield one.value.revision, one.operation.query, one.value
