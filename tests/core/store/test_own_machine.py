"""A user's own state machine in the store: results, exceptions, snapshots and versions."""

from hashlib import sha256
from typing import Any
from unittest.mock import Mock

import pytest

from raftudp.common.old_data.levels import MACHINES
from raftudp.core.store import sessions as sessions_module
from raftudp.core.store.commands import (
    CHANGED,
    RESTORED,
    Call,
    CallAnswer,
    CallStatus,
    Command,
    Outcome,
    Put,
    RestoreMachine,
    UseMachine,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.user_machine.journal import BYTES_MINIMUM
from raftudp.core.store.user_machine.own_machine import COMMANDS_UNTIL_RETRY
from raftudp.core.store.user_machine.runner import MachineOutOfMemory, MachineRunner
from raftudp.errors import MachineError
from raftudp.formats.encoding.records import decode_command
from raftudp.limits import CALL_RESULT_BYTES_MAXIMUM, MACHINE_NAME_BYTES_MAXIMUM
from tests.core.store.applying import loaded_from, opening, read_all
from tests.core.store.words_machine import CLIENT, OTHER, Store, Words, in_use

DONE, REJECTED, FAILED = CallStatus


class LaterWords(Words):
    """A later version, under the same name."""

    version = 2

    def use_version(self, version: int) -> None:
        """Remember it as a word, so that tests see it."""
        self.words.append(b"v%d" % version)


def copy_of(store: ReplicatedState, machine: type[Words] | None = Words) -> ReplicatedState:
    """Another replica that gets a snapshot."""
    runner = None if machine is None else MachineRunner(machine())
    frozen = store.freeze()
    slices = read_all(frozen)
    frozen.release()
    return loaded_from(slices, store.last_applied, MACHINES, runner)


def test_a_repeated_call_runs_once() -> None:
    """It gets the first result, also from a replica that has a snapshot."""
    store = in_use()
    assert store.call(1, b"a") == (DONE, b"1")
    assert store.call(2, b"b") == (DONE, b"2")
    assert store.call(2, b"b") == (DONE, b"2")
    store.machine = copy_of(store.machine)
    assert store.call(2, b"b") == (DONE, b"2")
    assert store.call(3, b"c") == (DONE, b"3")
    assert store.machine.own_machine.read(b"?") == (DONE, b"c?")


def test_results_are_dropped_when_the_client_has_them() -> None:
    """And with the session: otherwise they would fill the memory."""
    store = in_use()
    revisions = []
    for sequence in (1, 2, 3):
        command = Command(CLIENT, 2, sequence, max(1, sequence - 1), Call(b"a"))
        revisions.append(store.apply(command).revision)
    kept = [store.machine.call_answer(revision) for revision in revisions]
    assert kept == [None, (DONE, b"2"), (DONE, b"3")]


def test_the_oldest_session_expires_if_results_take_too_much(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The session in use keeps its results."""
    monkeypatch.setattr(sessions_module, "CALL_RESULTS_BYTES_MAXIMUM", 1_000)
    store = in_use()
    store.call(1, b"long500")
    opened_at = store.apply(opening(OTHER)).revision
    result = store.apply(Command(OTHER, opened_at, 1, 1, Call(b"long500")))
    assert store.machine.call_answer(result.revision) == (DONE, bytes(500))
    assert store.machine.result_of(CLIENT, 2, 1) is None


@pytest.mark.parametrize(
    ("word", "answer"),
    [
        (b"reject", (REJECTED, b"not this word")),
        (b"fail", (FAILED, b"KeyError")),
        (b"exit", (FAILED, b"SystemExit")),
        (b"text", (FAILED, b"TypeError")),
        (b"long%d" % CALL_RESULT_BYTES_MAXIMUM, (DONE, bytes(CALL_RESULT_BYTES_MAXIMUM))),
        (b"long%d" % (CALL_RESULT_BYTES_MAXIMUM + 1), (FAILED, b"ValueError")),
    ],
)
def test_exceptions_are_results(word: bytes, answer: tuple[CallStatus, bytes]) -> None:
    """They are the same on every replica: without the text, which may have an address."""
    store = in_use()
    other = in_use()
    for each in (store, other):
        assert each.call(1, word) == answer
        assert each.call(2, b"a") == (DONE, b"1")
    assert store.machine.digest() == other.machine.digest()


def test_a_replica_without_memory_does_not_continue() -> None:
    """The others may have executed the command."""
    store = in_use()
    before = store.machine.digest()
    with pytest.raises(MachineOutOfMemory):
        store.call(1, b"memory")
    assert store.machine.digest() == before
    with store.machine.skipping_next():
        assert store.call(1, b"memory") == (FAILED, b"MemoryError")
        assert store.apply(Command(CLIENT, 2, 2, 2, Call(b"a"))).outcome is Outcome.INVALID
    assert store.call(2, b"a") == (DONE, b"1")


def test_a_call_that_is_left_out_keeps_its_session(monkeypatch: pytest.MonkeyPatch) -> None:
    """The put may have been acknowledged before an administrator skipped the first call."""
    monkeypatch.setattr(sessions_module, "SESSIONS_MAXIMUM", 2)
    store = in_use()
    with store.machine.skipping_next():
        store.call(1, b"memory")
        store.apply(opening(OTHER))
        store.apply(Command(CLIENT, 2, 2, 2, Call(b"a")))
        store.apply(opening(b"t" * 16))
        assert store.apply(Command(CLIENT, 2, 3, 3, Put(b"k", b"v"))).outcome is Outcome.DONE


@pytest.mark.parametrize("word_bytes", [1, BYTES_MINIMUM // 2], ids=["replayed", "saved"])
def test_a_command_without_memory_is_undone(word_bytes: int) -> None:
    """Earlier commands and changes of the version are kept."""
    runners = [MachineRunner(LaterWords()), MachineRunner(LaterWords())]
    for runner in runners:
        runner.use(UseMachine("Words", 1))
        for letter in (b"a", b"b", b"c"):
            runner.apply(letter * word_bytes)
        runner.use(UseMachine("Words", 2))
    with pytest.raises(MachineOutOfMemory):
        runners[0].apply(b"memory")
    assert runners[0].save() == runners[1].save()


def test_a_query_without_memory_fails_only_for_its_client(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is in no log, so the replica continues."""
    store = in_use()
    store.call(1, b"a")
    monkeypatch.setattr(Words, "read", Mock(side_effect=MemoryError("too large")))
    assert store.machine.own_machine.read(b"") == (FAILED, b"MemoryError")
    assert store.found == ["too large"]
    assert store.call(2, b"b") == (DONE, b"2")


def test_a_cancellation_is_an_exception_like_others() -> None:
    """It is no subclass of Exception."""
    assert MachineRunner(Words()).apply(b"cancel") == (FAILED, b"CancelledError")


def test_the_state_of_the_machine_counts_in_the_digest() -> None:
    """So the simulator and `compare` find machines that differ."""
    store = in_use()
    other = in_use()
    assert store.machine.digest() == other.machine.digest()
    store.call(1, b"a")
    other.call(1, b"b")
    assert store.machine.digest() != other.machine.digest()


@pytest.mark.parametrize("level", [0, MACHINES - 1])
def test_calls_need_the_feature_level(level: int) -> None:
    """Below it they are invalid, as in versions that don't know them."""
    store = Store()
    store.machine = ReplicatedState(decode_command, machine=MachineRunner(Words()))
    store.machine.apply_level(1, level)
    store.use()
    store.apply(opening(CLIENT))
    assert store.apply(Command(CLIENT, 3, 1, 1, Call(b"a"))).outcome is Outcome.INVALID
    assert store.machine.own_machine.in_use is None


@pytest.mark.parametrize("operation", [Call(b"a"), RestoreMachine("Words", 0, 0, b"", b"x")])
@pytest.mark.parametrize("machine", [None, Words])
def test_calls_are_invalid_until_the_log_uses_a_machine(
    machine: type[Words] | None, operation: Call | RestoreMachine
) -> None:
    """On replicas with and without the class, so that they stay equal."""
    assert Store(machine).apply(Command(CLIENT, 2, 1, 1, operation)).outcome is Outcome.INVALID


@pytest.mark.parametrize(
    ("machine", "name", "version", "reason"),
    [
        (None, "Words", 1, "this replica has none"),
        (Words, "Bank", 1, "the cluster uses the state machine Bank, version 1"),
        (Words, "Words", 2, "this replica has Words, version 1"),
    ],
)
def test_a_replica_that_cannot_run_the_machine_stops(
    machine: type[Words] | None, name: str, version: int, reason: str
) -> None:
    """Before it applies a call."""
    with pytest.raises(MachineError, match=reason):
        Store(machine).use(name, version)


@pytest.mark.parametrize("machine", [None, Words])
def test_a_snapshot_needs_the_machine_too(machine: type[Words] | None) -> None:
    """A replica without it, or with an earlier version, can't load the snapshot."""
    store = Store(LaterWords)
    store.use(version=2)
    with pytest.raises(MachineError, match="the cluster uses the state machine Words"):
        copy_of(store.machine, machine)


def test_a_later_version_executes_earlier_commands() -> None:
    """Until the log changes the version, which never falls again."""
    store = Store(LaterWords)
    store.use(version=1)
    store.call(1, b"a")
    store.use(version=2)
    store.use(version=1)
    assert store.machine.own_machine.in_use == ("Words", 2)
    assert store.machine.own_machine.read(b"") == (DONE, b"v2")
    without = type("Words", (Words,), {"version": 2})
    with pytest.raises(MachineError, match="has no method use_version"):
        Store(without).use(version=1)


@pytest.mark.parametrize("version", [0, -1, 2**31, "1", True])
def test_a_version_is_a_positive_number(version: object) -> None:
    """Others can't be in a log entry."""
    machine = type("Words", (Words,), {"version": version})
    with pytest.raises(MachineError, match="Use a whole number"):
        MachineRunner(machine())


def test_the_name_of_the_class_has_a_limit() -> None:
    """It counts bytes, not characters."""
    longest = "ä" * (MACHINE_NAME_BYTES_MAXIMUM // 2)
    assert MachineRunner(type(longest, (), {"version": 1})()).latest == (longest, 1)
    with pytest.raises(MachineError, match="Use a shorter one"):
        MachineRunner(type(longest + "a", (), {"version": 1})())


def test_a_replica_stops_if_it_cannot_change_the_version(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would execute the next commands with the wrong version."""
    store = in_use(LaterWords)
    monkeypatch.setattr(LaterWords, "use_version", Mock(side_effect=ValueError("not yet")))
    with pytest.raises(MachineError, match=r"Words\.use_version failed with ValueError: not yet"):
        store.use(version=2)
    assert store.machine.own_machine.in_use == ("Words", 1)


class Forgetful(Words):
    """Only its state differs from `Words`."""

    def save(self) -> list[bytes]:
        """Without the last word."""
        return super().save()[:-1]


class Loud(Words):
    """Only its results differ."""

    def apply(self, command: bytes) -> Any:
        """The same, louder."""
        return super().apply(command) + b"!"


@pytest.mark.parametrize(
    ("machine", "with_state", "is_found"),
    [
        (Words, True, False),
        (Forgetful, True, True),
        (Forgetful, False, False),
        (Loud, True, True),
        (Loud, False, True),
    ],
)
def test_a_machine_that_differs_from_the_leader_is_found(
    machine: type[Words], with_state: bool, is_found: bool
) -> None:
    """Each comparison covers the commands since the one before."""
    leader = in_use()
    follower = in_use(machine)
    for sequence in range(1, 5):
        follower.compare(leader, with_state=with_state)
        leader.compare(leader, with_state=with_state)
        for one in (leader, follower):
            one.call(sequence, b"word")
    assert leader.found == []
    assert bool(follower.found) is is_found
    if is_found:
        assert follower.found[0] == "Words is not deterministic: it differs from the leader at 6"


def test_a_replica_without_all_results_does_not_compare() -> None:
    """It has a snapshot from between two comparisons."""
    leader = in_use()
    follower = in_use()
    for one in (leader, follower):
        one.compare(leader, with_state=False)
        one.call(1, b"a")
    follower.machine = copy_of(leader.machine)
    for _ in range(2):
        follower.compare(leader, with_state=False)
        leader.compare(leader, with_state=False)
    assert follower.found == leader.found == []
    assert follower.machine.own_machine.compared == leader.machine.own_machine.compared


def restored(store: Store, *, version: int = 1, expected: bytes = b"", name: str = "Words") -> Any:
    """Restore the words "x y" in two pieces, with a snapshot in between."""
    first = store.machine.last_applied
    pieces = [(0, 0, b"", b"x "), (1, version, expected, b"y " + sha256(b"x y ").digest())]
    answer = None
    for sequence, (number, last_version, digest, data) in enumerate(pieces, first):
        operation = RestoreMachine(name, number, last_version, digest, data)
        revision = store.apply(Command(CLIENT, 2, sequence, sequence, operation)).revision
        answer = store.machine.call_answer(revision)
        store.machine = copy_of(store.machine)
    return answer


def test_a_restored_state_replaces_that_of_a_new_machine() -> None:
    """A repeated restore changes nothing."""
    store = in_use()
    for _ in range(2):
        assert restored(store) == (DONE, RESTORED)
        assert store.machine.own_machine.read(b"") == (DONE, b"y")


def test_pieces_of_two_restores_are_not_mixed() -> None:
    """The last piece of one restore follows the first piece of another."""
    store = in_use()
    store.apply(Command(CLIENT, 2, 1, 1, RestoreMachine("Words", 0, 0, b"", b"other ")))
    last = RestoreMachine("Words", 1, 1, b"", b"y " + sha256(b"x y ").digest())
    answer = store.machine.call_answer(store.apply(Command(CLIENT, 2, 2, 2, last)).revision)
    assert answer == (REJECTED, b"another restore ran at the same time")
    assert store.call(3, b"first") == (DONE, b"1")


def test_a_restore_ends_if_one_of_its_pieces_is_skipped() -> None:
    """Its next piece is rejected, and a new restore succeeds."""
    store = in_use()

    def send(sequence: int, number: int) -> CallAnswer | None:
        piece = RestoreMachine("Words", number, 0, b"", b"x ")
        result = store.apply(Command(CLIENT, 2, sequence, sequence, piece))
        return store.machine.call_answer(result.revision)

    assert send(1, 0) == (DONE, RESTORED)
    with store.machine.skipping_next():
        assert send(2, 1) == (FAILED, b"MemoryError")
    assert send(3, 1) == (REJECTED, b"another restore has begun")
    assert restored(store) == (DONE, RESTORED)


def test_a_restore_overwrites_only_the_expected_state() -> None:
    """Other commands may have changed it since it was saved."""
    store = in_use()
    store.call(1, b"a")
    assert restored(store) == (DONE, CHANGED)
    assert restored(store, expected=bytes(32)) == (DONE, CHANGED)
    assert store.machine.own_machine.read(b"") == (DONE, b"a")
    assert restored(store, expected=sha256(b"a ").digest()) == (DONE, RESTORED)


class Failing(Words):
    """Can't be restored."""

    failure: Exception
    fails_at = "load"

    def __init__(self) -> None:
        super().__init__()
        self.fail_at("__init__")

    def fail_at(self, method: str) -> None:
        """Raise the failure if this is the method."""
        if method == self.fails_at:
            raise self.failure

    def save(self) -> list[bytes]:
        """Fail, or save the words."""
        self.fail_at("save")
        return super().save()

    def load(self, data: bytes) -> None:
        """Fail, or take the words."""
        self.fail_at("load")
        super().load(data)


METHODS = ["__init__", "save", "load"]


def fail_to_restore(method: str, failure: Exception, monkeypatch: pytest.MonkeyPatch) -> CallAnswer:
    """Restore a state into a machine that fails in this method from then on."""
    monkeypatch.setattr(Failing, "failure", failure, raising=False)
    monkeypatch.setattr(Failing, "fails_at", "")
    store = in_use(Failing)
    data = b"x " + sha256(b"x ").digest()
    monkeypatch.setattr(Failing, "fails_at", method)
    revision = store.apply(
        Command(CLIENT, 2, 1, 1, RestoreMachine("Words", 0, 1, b"", data))
    ).revision
    answer = store.machine.call_answer(revision)
    assert answer is not None
    assert store.call(2, b"a") == (DONE, b"1")
    return answer


@pytest.mark.parametrize("method", METHODS)
def test_a_failed_restore_stops_no_replica(method: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """All replicas fail at the same entry of the log, and would do so again after each start."""
    answer = fail_to_restore(method, RuntimeError("locked"), monkeypatch)
    assert answer == (FAILED, b"MachineError")


@pytest.mark.parametrize("method", METHODS)
def test_a_replica_without_memory_for_a_restore_does_not_continue(
    method: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The others may have the restored state."""
    with pytest.raises(MachineOutOfMemory):
        fail_to_restore(method, MemoryError(), monkeypatch)


@pytest.mark.parametrize(("name", "version"), [("Words", 2), ("Bank", 1)])
def test_a_backup_of_another_class_is_rejected(name: str, version: int) -> None:
    """And one of another version, whose state may have another form."""
    store = in_use()
    status, text = restored(store, name=name, version=version)
    assert status is REJECTED
    assert text.startswith(b"the backup is of %s, version %d" % (name.encode(), version))


class Unsavable(Words):
    """Can't save one of the words."""

    def save(self) -> list[bytes]:
        """Fail with it."""
        if b"bad" in self.words:
            raise ValueError("bad")
        return super().save()


def test_a_state_that_cannot_be_saved_stops_no_replica() -> None:
    """It is tried again after many more commands."""
    store = in_use(Unsavable)
    assert store.machine.own_machine.try_save()
    store.call(1, b"bad")
    assert not store.machine.own_machine.try_save()
    store.compare(store, with_state=True)
    assert store.found == ["bad"]
    for sequence in range(2, COMMANDS_UNTIL_RETRY + 2):
        assert not store.machine.own_machine.try_save()
        store.call(sequence, b"a")
    assert not store.machine.own_machine.try_save()
    assert store.found == ["bad"] * 2


def test_a_command_cannot_be_undone_after_a_failed_save() -> None:
    """The earlier commands were dropped to free memory. The machine must not continue without
    them, or with half of the command.
    """
    runner = MachineRunner(Unsavable())
    runner.apply(b"bad")
    assert runner.apply(bytes(BYTES_MINIMUM)) == (DONE, b"2")
    for command in (b"memory", b"a"):
        with pytest.raises(MachineOutOfMemory):
            runner.apply(command)
    assert runner.read(b"") == (FAILED, b"MemoryError")
    with pytest.raises(MachineError, match=r"can't be undone: Words\.save has failed"):
        runner.save()


def test_a_command_can_be_undone_again_when_a_later_save_succeeds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The state has the commands that were dropped."""
    runner = MachineRunner(Words())
    with monkeypatch.context() as patch:
        patch.setattr(Words, "save", Mock(side_effect=OSError))
        runner.apply(b"a" * BYTES_MINIMUM)
    runner.apply(b"b" * BYTES_MINIMUM)
    with pytest.raises(MachineOutOfMemory):
        runner.apply(b"memory")
    assert runner.apply(b"c") == (DONE, b"3")
