"""If the check calls a skip safe, all writes of keys have the same results with and without it."""

from random import Random

import pytest

from raftudp.core.store import sessions
from raftudp.core.store.commands import Call, Command, OpenSession, Put, Result
from raftudp.core.store.skip_check import SkipCheck
from raftudp.formats.encoding.records import encode_command
from raftudp.limits import KEY_BYTES_MAXIMUM
from tests.core.store.words_machine import in_use

# The numbers of commands before the skipped one, and from it on.
BEFORE = 15
AFTER = 15


def executed(random: Random) -> list[tuple[Command, Result]]:
    """Random commands of five clients with their results. Some are repeated."""
    store = in_use()
    opened_at: dict[bytes, int] = {}
    log: list[tuple[Command, Result]] = []
    for sequence in range(1, BEFORE + AFTER + 1):
        client = bytes([random.randint(1, 5)]) * 16
        call = Call(b"long%d" % random.choice([0, 30_000, 65_536]))
        first = random.choice([sequence, sequence, max(1, sequence - 2)])
        command = Command(client, opened_at.get(client, 1), sequence, first, call)
        if len(log) != BEFORE:
            if client not in opened_at or random.random() < 0.2:
                command = Command(client, 0, 0, 0, OpenSession())
            elif random.random() < 0.1:
                command = random.choice(log)[0]
            elif random.random() < 0.4:
                command = command._replace(operation=Put(b"k", b"v"))
        log.append((command, store.apply(command)))
        if isinstance(command.operation, OpenSession):
            opened_at[command.client_id] = log[-1][1].revision
    return log


def checked(seed: int) -> tuple[bool, bool]:
    """Whether the check calls the skip safe, and whether the puts have the same results."""
    log = executed(Random(seed))
    store = in_use()
    for command, _ in log[:BEFORE]:
        store.apply(command)
    digest = store.machine.digest()
    check = SkipCheck(store.machine)
    for command, _ in log[BEFORE:]:
        check.apply_command(check.last_applied + 1, 1, encode_command(command))
    assert store.machine.digest() == digest
    with store.machine.skipping_next():
        changed = [command for command, result in log[BEFORE:] if store.apply(command) != result]
    return check.is_safe, not any(isinstance(command.operation, Put) for command in changed)


@pytest.mark.parametrize(
    ("limit", "value"), [("CALL_RESULTS_BYTES_MAXIMUM", 200_000), ("SESSION_RESULTS_MAXIMUM", 4)]
)
def test_every_changed_result_is_found(
    monkeypatch: pytest.MonkeyPatch, limit: str, value: int
) -> None:
    """With either limit of results."""
    monkeypatch.setattr(sessions, limit, value)
    found = set(map(checked, range(200)))
    assert (True, False) not in found
    assert {(True, True), (False, False)} <= found


def test_the_number_of_sessions_prevents_no_skip(monkeypatch: pytest.MonkeyPatch) -> None:
    """The same sessions expire, whatever the calls return."""
    monkeypatch.setattr(sessions, "SESSIONS_MAXIMUM", 3)
    assert set(map(checked, range(50))) == {(True, True)}


def test_a_write_with_the_longest_key_is_checked_too() -> None:
    """It must not be taken for an invalid command, which has no result to lose."""
    check = SkipCheck(in_use().machine)
    check._copies_agree = False
    command = Command(bytes(16), 1, 1, 1, Put(bytes(KEY_BYTES_MAXIMUM), b""))
    check.apply_command(check.last_applied + 1, 1, encode_command(command))
    assert not check.is_safe
