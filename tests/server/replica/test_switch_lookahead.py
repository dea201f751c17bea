"""What a leader answers during the switch of a restore is what the store does afterwards."""

from collections.abc import Sequence
from itertools import product

import pytest

from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store import commands as c
from raftudp.core.store.commands import Command, Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.login_record import LoginRecord, encode_logins
from raftudp.core.store.restores.commands import Keeping, LeaseRule, Source
from raftudp.core.store.restores.switch import keeps_rights
from raftudp.core.store.work import finish
from raftudp.formats.encoding.records import encode_command
from raftudp.limits import ACCESS_PREFIX, LOCK_PREFIX, LOGIN_RECORD_PREFIX, TOKEN_RECORD_PREFIX
from raftudp.server.replica.expiry.switch_lookahead import SwitchLookahead
from tests.core.store.applying import apply, write
from tests.core.store.pending_restores import lease, pending, switched
from tests.core.store.restoring import LOCK, SWITCH, run, values

RENEW = c.RenewTtl(LOCK, b"v", 5_000)
KEEP = k.KeepLease(7)
WITHOUT_TTL = LOCK_PREFIX + b"plain"
PRESENT = [
    *(c.PutWithTtl(key, b"v", 5_000, None, None) for key in (LOCK, b"kept/a", b"data")),
    *lease(7, b"leased"),
    c.Put(WITHOUT_TTL, b"v"),
]
"""From the log index 3 on."""
PUT = c.Put(b"new", b"")
DELETE = c.Delete(b"kept/a")
ENDED_EXPIRY = c.ExpireKey(b"data", 5)
OPERATIONS = [
    *(RENEW, KEEP, PUT, DELETE, ENDED_EXPIRY, c.ExpireKey(LOCK, 3), c.ExpireKey(b"kept/a", 4)),
    *(k.ExpireLease(7, 6), k.RevokeLease(7), k.KeepLease(8), k.GrantLease(8, 5_000)),
    *(c.PutWithTtl(*RENEW, None, None), c.PutWithTtl(LOCK, b"other", 5_000, 0, 1)),
    *(c.Delete(LOCK), k.DeletePrefix(LOCK), c.Transaction(((LOCK, b"v"),), (), (LOCK,))),
    *(RENEW._replace(key=WITHOUT_TTL), k.Txn((), (k.PutKey(b"new"),))),
]


def entries_of(commands: Sequence[Command]) -> list[Entry]:
    return [Entry(1, EntryKind.COMMAND, encode_command(command)) for command in commands]


class Switching:
    """A store in the middle of a switch."""

    def __init__(self) -> None:
        state = self.state = pending([], PRESENT, Keeping(LeaseRule.LIVE, (b"kept/",)))
        (switch,) = entries_of([write(99, SWITCH)])
        self._steps = state.command_steps(state.last_applied + 1, 1, switch.data)
        while state.restore.new_store is None:
            next(self._steps)
        self.lookahead = SwitchLookahead(state)
        self.lookahead.follow([switch], 10**9)

    def answered(self, *operations: Operation, inherited: int = 99) -> list[Operation]:
        """Those with an early result, which must turn out to be true. An earlier leader may have
        answered the first `inherited` ones.
        """
        commands = [
            Command(bytes(16), 0, 0, 0, one) if type(one) in c.OF_LEADERS else write(number, one)
            for number, one in enumerate(operations, 100)
        ]
        self.lookahead.note_leadership(self.lookahead.switch + inherited)
        early = self.lookahead.follow(entries_of(commands), 10**9)
        finish(self._steps)
        answered = []
        state = self.state
        for command in commands:
            outcome = apply(state, command).outcome
            if command.sequence and (result := early.get(command[:3])):
                operation = command.operation
                answered.append(operation)
                if isinstance(operation, k.KeepLease):
                    assert state.store.leases.get(operation.lease), operations
                else:
                    assert outcome is Outcome.DONE, operations
                assert result.revision <= state.revision, operations
                assert result.revision == state.revision or not inherited, operations
        return answered


@pytest.mark.thorough
@pytest.mark.parametrize("first", OPERATIONS, ids=lambda one: type(one).__name__)
def test_early_results_are_true(first: Operation) -> None:
    for second, inherited in product(OPERATIONS, (0, 99)):
        Switching().answered(first, second, RENEW, KEEP, inherited=inherited)


def test_a_new_leader_answers_only_while_it_knows_the_revision() -> None:
    """The earlier leader may have told a client a later one."""
    assert Switching().answered(DELETE, RENEW, inherited=0) == [RENEW]
    assert Switching().answered(k.Increment(b"n", 1), RENEW, inherited=0) == [RENEW]
    assert Switching().answered(DELETE, RENEW, inherited=1) == []
    assert Switching().answered(DELETE, RENEW, PUT, KEEP) == [KEEP]
    assert Switching().answered(ENDED_EXPIRY, RENEW, KEEP) == [RENEW, KEEP]


def test_rights_are_not_read_during_a_switch_that_an_earlier_leader_may_have_finished() -> None:
    lookahead = Switching().lookahead
    token = TOKEN_RECORD_PREFIX + b"a"
    assert not lookahead.may_read_rights(token)
    lookahead.note_leadership(lookahead.switch - 1)
    assert lookahead.may_read_rights(token)


@pytest.mark.parametrize("source", [Source.SAME_CLUSTER, Source.OTHER_CLUSTER, Source.ETCD])
@pytest.mark.parametrize("prefix", [TOKEN_RECORD_PREFIX, ACCESS_PREFIX, LOGIN_RECORD_PREFIX])
def test_rights_count_as_kept_exactly_if_the_switch_leaves_them(
    prefix: bytes, source: Source
) -> None:
    key = prefix + b"a"
    one, other = (encode_logins(LoginRecord(signed_out=(number,))) for number in (1, 2))
    writes = [[], [c.Put(key, one)], [c.Put(key, other)]]
    for saved, present, meanwhile in product(writes, writes, [[], [c.Delete(key)]]):
        state = pending([PUT, *saved], [PUT, *present], source=source)
        run(state, *meanwhile)
        before = values(state).get(key)
        is_kept = keeps_rights(state.store, state.restore, key)
        assert is_kept == (switched(state).get(key) == before)


def test_a_command_that_is_in_the_log_twice_is_executed_once() -> None:
    lookahead = Switching().lookahead
    entries = entries_of([write(100, c.PutWithTtl(*RENEW, None, None))])
    assert lookahead.follow(entries, 10**9) and not lookahead.follow(entries, 10**9)


def test_it_pauses_when_its_allowance_is_used() -> None:
    lookahead = Switching().lookahead
    assert len(lookahead.follow(entries_of([write(100, RENEW), write(101, RENEW)]), 1)) == 1
    assert lookahead.index == lookahead.switch + 1
