"""The leader answers renewals while it applies the switch of a restore."""

import pytest

from raftudp.core.store import commands as c
from raftudp.core.store import sessions
from raftudp.core.store.commands import Operation, Outcome
from raftudp.core.store.keys import commands as k
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.restores.commands import Keeping, LeaseRule, RestoreBlock
from raftudp.feature_level import KEPT_LEASES
from raftudp.formats.encoding.records import encode_command
from raftudp.formats.wire import client_messages as w
from tests.core.store.applying import opening
from tests.core.store.restoring import BEGIN, LOCK, SWITCH, block
from tests.in_memory_cluster import InMemoryClient, only
from tests.server.replica.busy_leader import GET_TOKEN, TOKEN, BusyLeader
from tests.server.replica.long_commands import iterate_until

RENEW = c.RenewTtl(LOCK, b"1 holder", 5_000)
GET_LOCK = w.Read(False, (w.GetRequest(1, LOCK),))


class SwitchingLeader(BusyLeader):
    """It has a lock too. The switch has begun, and takes about 80 iterations."""

    def __init__(self, rule: LeaseRule = LeaseRule.LIVE, saved_token: bytes = b"old") -> None:
        super().__init__(KEPT_LEASES)
        self.state = self.leader.state
        self.writer.execute(c.PutWithTtl(*RENEW, None, None), BEGIN._replace(keeping=Keeping(rule)))
        for number in range(10):
            self.writer.execute(block(number, *(b"%d-%04d" % (number, n) for n in range(4_000))))
            self.finish()
        tokens = RecordsSlice((TOKEN,), ((2).to_bytes(8) + saved_token,))
        self.writer.execute(RestoreBlock(9, 10, (tokens,)), SWITCH._replace(blocks=11))
        iterate_until(self.cluster, lambda: self.state.restore.new_store is not None)

    def ask(self, request: w.Request) -> list[w.Answer]:
        return self.reader.send(self.leader, request) + self.later()

    def execute(self, operation: Operation) -> list[w.Answer]:
        return self.reader.execute(operation) + self.later()

    def later(self) -> list[w.Answer]:
        for _ in range(3):
            self.leader.replica.handle([], [], self.cluster.now_us)
        assert self.state.restore is not None, "the switch has not ended"
        return self.reader.take(self.leader)


def test_locks_and_leases_are_renewed() -> None:
    """A failed attempt to take the lock does not prevent that. Nothing is answered twice."""
    busy = SwitchingLeader()
    busy.writer.execute(c.PutWithTtl(LOCK, b"other", 5_000, 0, 1))
    assert only(busy.execute(RENEW), w.WriteAnswer).results[0].outcome is Outcome.DONE
    assert only(busy.execute(k.KeepLease(7)), w.Called)
    assert busy.renew(7, 8) == (10_000, None)
    assert only(busy.ask(GET_TOKEN), w.ReadAnswer).results[0].value == b"old"
    assert not busy.finish() and not busy.leader.replica.service.writes.early_results
    assert busy.state.ttls.get(LOCK).renewed_at > busy.state.switched_at


def test_a_lost_answer_is_repeated() -> None:
    """The command does not enter the log again."""
    busy = SwitchingLeader()
    first = busy.execute(RENEW)
    entries = busy.leader.replica.log_entries
    busy.reader.sequences = iter([1])
    assert first and busy.execute(RENEW) == first and busy.leader.replica.log_entries == entries


def test_the_gateway_can_renew_again_and_again() -> None:
    """It reads the lock and its lifetime, and writes it with the revision that it has read."""
    busy = SwitchingLeader()
    for ttl_ms in (5_000, 6_000):
        read = only(busy.ask(GET_LOCK), w.ReadAnswer).results[0]
        lifetime = only(busy.ask(w.LifetimeRequest(2, LOCK)), w.LifetimeAnswer)
        assert (lifetime.left_us, lifetime.level) == (1_200 * ttl_ms, busy.state.level)
        again = c.PutWithTtl(LOCK, read.value, 6_000, read.revision, None)
        written = only(busy.execute(again), w.WriteAnswer).results[0]
    assert not busy.execute(again)
    busy.finish()
    assert busy.state.get(LOCK).revision == written.revision


@pytest.mark.parametrize(
    "change",
    [
        *(c.Delete(LOCK), c.Transaction((), (), (LOCK,)), k.DeletePrefix(LOCK)),
        *(c.Put(LOCK, b"1 holder"), c.PutWithTtl(LOCK, b"2 other", 5_000, None, None)),
    ],
)
def test_a_lock_that_ends_behind_the_switch_is_not_renewed(change: Operation) -> None:
    """Its holder waits for the true answer."""
    busy = SwitchingLeader()
    busy.writer.execute(change)
    assert not busy.execute(RENEW) and not busy.ask(GET_LOCK)
    (answer,) = (one for one in busy.finish() if isinstance(one, w.WriteAnswer))
    assert answer.results[0].outcome is Outcome.DIFFERENT


def test_what_expires_behind_the_switch_is_not_renewed() -> None:
    """Neither a lock nor a lease."""
    busy = SwitchingLeader()
    busy.cluster.now_us += 12_000_000
    busy.later()
    assert not busy.execute(RENEW) and not busy.execute(k.KeepLease(7))
    assert busy.renew(7) == (None,)
    busy.finish()
    assert not busy.state.get(LOCK) and not busy.state.store.leases.get(7)


def test_a_lease_that_the_switch_replaces_is_not_renewed() -> None:
    """With --leases backup."""
    busy = SwitchingLeader(LeaseRule.BACKUP)
    assert busy.renew(7) == (None,) and not busy.execute(k.KeepLease(7))


def test_data_and_revoked_tokens_wait() -> None:
    """Only what a renewal needs is read early."""
    busy = SwitchingLeader()
    busy.writer.execute(c.Delete(TOKEN))
    assert not busy.ask(GET_TOKEN) and not busy.ask(w.Read(False, (w.GetRequest(2, b"leased"),)))


def test_a_token_that_the_restore_changes_is_read_after_the_switch() -> None:
    """A follower may have finished the switch, and have told a client so."""
    busy = SwitchingLeader(saved_token=b"saved")
    assert not busy.ask(GET_TOKEN)
    assert only(busy.finish(), w.ReadAnswer).results[0].value == b"saved"


def test_a_session_that_expires_behind_the_switch_renews_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A new client has taken its place."""
    busy = SwitchingLeader()
    monkeypatch.setattr(sessions, "SESSIONS_MAXIMUM", 2)
    new = InMemoryClient(busy.cluster)
    new.send(
        busy.leader, w.Write(busy.leader.process, 1, (encode_command(opening(new.client_id)),))
    )
    assert not busy.execute(RENEW) and only(new.take(busy.leader), w.SessionOpened)
    assert only(busy.finish(), w.WriteAnswer).results[0].outcome is Outcome.SESSION_EXPIRED


def test_revisions_do_not_fall_between_the_switch_and_a_renewal_behind_it() -> None:
    """Leases are renewed at once, also while the commands behind the switch are applied."""
    busy = SwitchingLeader()
    busy.writer.execute(*[k.KeepLease(7)] * 20)
    early_results = busy.leader.replica.service.writes.early_results
    iterate_until(busy.cluster, lambda: len(early_results) == 20)
    written = only(busy.execute(c.PutWithTtl(*RENEW, None, None)), w.WriteAnswer).results[0]
    iterate_until(busy.cluster, lambda: busy.state.restore is None)
    busy.writer.take(busy.leader)
    answers = busy.reader.send(busy.leader, w.renewal_of(lease_name(7)))
    iterate_until(busy.cluster, lambda: answers or busy.leader.answers)
    renewal = only(answers + busy.reader.take(busy.leader), w.RenewalAnswer)
    assert busy.state.revision < written.revision <= renewal.revision


def test_a_repeated_switch_does_not_stop_renewals() -> None:
    """The command sends it again to a new leader."""
    busy = SwitchingLeader()
    busy.leader.replica.service.log_work.clear()
    busy.writer.execute(SWITCH._replace(blocks=10))
    busy.later()
    assert busy.renew(7) == (10_000,)
