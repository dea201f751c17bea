"""Planted bugs in what a restore keeps, and in the answers that a leader gives in advance during
the switch, the restore's last step, in which the restored store replaces the present one.
"""

from collections.abc import Iterator
from typing import Any, Final

from raftudp.core.store.commands import Delete, ExpireKey, Operation
from raftudp.core.store.keys.commands import ExpireLease
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.records import lease_of, restamped
from raftudp.core.store.restores import kept_keys, switch
from raftudp.core.store.restores.commands import Keeping, LeaseRule
from raftudp.core.store.restores.switch import Switch
from raftudp.core.store.work import Stepwise
from raftudp.operations.administration import restore_steps
from raftudp.operations.administration.lease_modes import LeaseDecision
from raftudp.operations.administration.restore_plan import RestorePlanner
from raftudp.server.replica.expiry.switch_lookahead import SwitchLookahead
from raftudp.server.replica.expiry.unapplied import UnappliedCommands
from raftudp.server.replica.requests.read_requests import Reads
from raftudp.server.replica.requests.write_requests import WriteRequests
from raftudp.simulation.planted_bugs.planting import bug, replaces
from tests.simulation.planted_bugs.restore_bugs import WRONG_DATA
from tests.simulation.schedules import holder_schedules as schedules
from tests.simulation.schedules.restore_schedules import falling_tokens

EACH_KIND: Final = schedules.leases_of_each_kind
_execute = SwitchLookahead._execute
_keep = Switch._keep
_keep_leases = Switch._keep_leases
_keep_prefix = Switch._keep_prefix
_new_lookahead = SwitchLookahead.__init__
_new_switch = Switch.__init__

# ---- leases


@bug("restore-replaces-leases-by-default", ["restore options"], script=schedules.leases_by_default)
@replaces(RestorePlanner, "_leases")
def _as_for_empty_cluster(*_: object, **__: object) -> LeaseDecision:
    """A restore always acts as with `--leases backup`, even in a cluster that is in use."""
    return LeaseDecision(LeaseRule.BACKUP)


@bug("old-lease-comes-back", ["whole file"], script=schedules.lease_runs_out_in_the_file)
@replaces(restore_steps, "without_ended_leases")
def _with_all_leases(slices: object, _elapsed_ms: int) -> object:
    """A restore ignores the age of the backup, and brings back leases that have expired since."""
    return slices


@bug("restore-ends-living-leases", ["holder"], script=schedules.long_switch)
@replaces(Switch, "_keep_leases")
def _keep_no_leases(_: Switch) -> Iterator[int]:
    """A restore drops the current leases, which frees locks that were taken after the backup."""
    return iter(())


@bug("restore-ends-lease-without-keys", ["store"], script=EACH_KIND)
@replaces(Switch, "_keep_leases")
def _only_with_keys(self: Switch) -> Stepwise[None]:
    """A restore keeps a current lease only if the lease has keys."""
    yield from _keep_leases(self)
    for name in self._present.leases.times.all_records().keys:
        if not self._present.leases.count_keys(lease_id(name)):
            self._new.leases.times.end(name)


@bug("held-key-gets-new-revision", WRONG_DATA, script=EACH_KIND)
@replaces(Switch, "_keep")
def _write_again(self: Switch, key: bytes, record: bytes) -> None:
    """A restore gives a kept key a new revision, so its holder's conditions on the key fail."""
    _keep(self, key, restamped([record], self._index, self._new.revision)[0])


@bug("restored-lease-takes-held-key", WRONG_DATA, script=EACH_KIND)
@replaces(Switch, "_keep")
def _unless_leased(self: Switch, key: bytes, record: bytes) -> None:
    """A leased key from the backup replaces a key that the restore must keep, such as the key of an
    application's current leader.
    """
    if (saved := self._new.records.get(key)) is None or not lease_of(saved):
        _keep(self, key, record)


@bug("held-key-gets-saved-timer", ["store"], script=EACH_KIND)
@replaces(Switch, "_keep")
def _only_record(self: Switch, key: bytes, record: bytes) -> None:
    """A key that a restore keeps expires with the time to live that it had in the backup."""
    self._new.adopt(key, record)


@bug("living-lease-gets-old-keys", WRONG_DATA, script=EACH_KIND)
@replaces(switch, "returns_with_lease")
def _also_if_alive(key: bytes, lease: int, keeping: Keeping, **_: bool) -> bool:
    """A restore brings back deleted keys of a lease that still exists, so a released key stays
    while its former holder renews the lease.
    """
    return kept_keys.returns_with_lease(key, lease, keeping, is_alive=False)


@bug("restore-drops-leased-data", WRONG_DATA, script=EACH_KIND)
@replaces(switch, "returns_with_lease")
def _never(*_: object, **__: bool) -> bool:
    """The leases that a restore brings back from the backup lack their keys."""
    return False


@bug("queue-place-comes-back", WRONG_DATA, script=EACH_KIND)
@replaces(kept_keys, "_is_queue_place")
def _like_data(*_: object) -> bool:
    """A restore brings back the backup's entries in a lock's wait queue, so a former holder of the
    lock gets ahead of the current holder.
    """
    return False


@bug("leases-none-brings-leases-back", WRONG_DATA, script=schedules.no_lease_returns)
@replaces(Switch, "__init__")
def _always_live(self: Switch, *arguments: Any) -> None:
    """`restore --leases none` behaves like `--leases live`."""
    _new_switch(self, *arguments)
    self._keeping = self._keeping._replace(leases=LeaseRule.LIVE)


@bug("leases-backup-keeps-leases", WRONG_DATA, script=schedules.only_a_prefix_stays)
@replaces(Keeping, "has_living_leases")
def _with_any_rule(_: Keeping) -> bool:
    """A restore keeps the current leases even with `--leases backup`. This also changes what the
    logs of earlier releases mean.
    """
    return True


# ---- prefixes


@bug("kept-prefix-is-emptied", WRONG_DATA, script=schedules.only_a_prefix_stays)
@replaces(Switch, "_keep_prefix")
def _keep_no_keys(*_: object) -> Iterator[int]:
    """`restore --keep` omits the backup's keys under the prefix, but does not keep the current
    keys.
    """
    return iter(())


@bug("backup-adds-to-kept-prefix", WRONG_DATA, script=schedules.only_a_prefix_stays)
@replaces(switch, "has_kept_prefix")
def _leave_nothing_out(*_: object) -> bool:
    """A restore brings back deleted keys under a prefix that `--keep` protects."""
    return False


@bug("kept-prefix-loses-its-leases", ["store"], script=schedules.only_a_prefix_stays)
@replaces(Switch, "_keep_prefix")
def _without_leases(self: Switch, prefix: bytes) -> Stepwise[None]:
    """`restore --keep` keeps keys without their leases, so the keys never expire."""
    times = self._new.leases.times
    saved = dict(times.records.items())
    yield from _keep_prefix(self, prefix)
    for name in [name for name, _ in times.records.items() if name not in saved]:
        times.end(name)


# ---- the fencing counter


@bug("switch-loses-fencing-counter", ["token"], script=EACH_KIND)
@replaces(Switch, "__init__")
def _without_counter(self: Switch, *arguments: Any) -> None:
    """A restore resets the counter of fencing tokens, so new tokens depend on the wall clock alone
    to be higher than earlier tokens.
    """
    _new_switch(self, *arguments)
    self._new.ttls.latest_token = 0


@bug("switch-ignores-saved-fencing-counter", ["token"], script=falling_tokens)
@replaces(Switch, "__init__")
def _own_counter(self: Switch, present: KeyValueStore, *arguments: Any) -> None:
    """A restore ignores the backup's counter of fencing tokens. Resources refuse new lock holders,
    because they have seen the tokens of the backup's cluster.
    """
    _new_switch(self, present, *arguments)
    self._new.ttls.latest_token = present.ttls.latest_token


# ---- early answers


@bug("renewals-wait-for-switch", ["holder"], script=schedules.long_switch)
@replaces(WriteRequests, "answer_early")
def _answer_no_commands(*_: object) -> None:
    """A leader answers no lock renewal while it switches to restored data, so the locks expire by
    their holders' clocks.
    """


@bug("reads-of-locks-wait-for-switch", ["holder"], script=schedules.long_switch)
@replaces(Reads, "_answer_early")
def _answer_no_reads(*_: object) -> None:
    """A leader answers no read while it switches to restored data, so clients of the HTTP gateway
    cannot renew their locks.
    """


@bug("leases-wait-for-inherited-switch", ["holder"], script=schedules.new_leader_in_switch)
@replaces(UnappliedCommands, "knows_revision")
def _only_if_applied(self: UnappliedCommands, index: int) -> bool:
    """A new leader renews no lease while it switches to restored data, so etcd's clients must give
    up their locks.
    """
    return self._state_machine.last_applied >= index


@bug("early-revision-falls", ["stale read"], script=schedules.new_leader_behind_the_old_one)
@replaces(SwitchLookahead, "knows_revision")
def _always_known(_: SwitchLookahead) -> bool:
    """A new leader that is still switching to the restored data answers with its own revision,
    although the previous leader has finished the switch and returned later revisions to clients.
    """
    return True


@bug("expired-lock-is-renewed-early", ["renewal"], script=schedules.expiry_in_switch)
@replaces(SwitchLookahead, "_execute")
def _ignore_expired_keys(self: SwitchLookahead, operation: Operation, index: int) -> object:
    """A leader renews an expired lock while it switches to restored data, so the holder relies on a
    lock that the next client gets.
    """
    return None if isinstance(operation, ExpireKey) else _execute(self, operation, index)


@bug("expired-lease-is-renewed-early", ["lease"], script=schedules.expiry_in_switch)
@replaces(SwitchLookahead, "_execute")
def _ignore_expired_leases(self: SwitchLookahead, operation: Operation, index: int) -> object:
    """A leader renews an expired lease while it switches to restored data."""
    return None if isinstance(operation, ExpireLease) else _execute(self, operation, index)


@bug("deleted-lock-is-renewed-early", ["renewal"], script=schedules.locks_end_in_switch)
@replaces(SwitchLookahead, "_execute")
def _ignore_deletions(self: SwitchLookahead, operation: Operation, index: int) -> object:
    """While it switches to restored data, a leader renews a lock that an administrator has
    deleted.
    """
    return None if isinstance(operation, Delete) else _execute(self, operation, index)


@bug("replaced-lease-is-renewed-early", ["lease"], script=schedules.locks_end_in_switch)
@replaces(SwitchLookahead, "__init__")
def _ignore_rule(self: SwitchLookahead, *arguments: Any) -> None:
    """While it switches to restored data, a leader renews a lease that `--leases backup` ends."""
    _new_lookahead(self, *arguments)
    self._keeps_leases = True
