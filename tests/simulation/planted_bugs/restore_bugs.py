"""Planted bugs in restores."""

from collections.abc import Callable, Sequence
from typing import Any, Final
from unittest import mock

from raftudp.core.consensus import administration, replication
from raftudp.core.consensus.inputs import OpenRequested
from raftudp.core.consensus.outputs import Proposal
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Entry, EntryKind
from raftudp.core.store import state_machine
from raftudp.core.store.commands import Outcome
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.records import restamped
from raftudp.core.store.keys.revisions import Revisions
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.keys.times_to_live import TimeToLive
from raftudp.core.store.restores import kept_keys, switch
from raftudp.core.store.restores.commands import BeginRestore, RestoreBlock, Source, SwitchRestore
from raftudp.core.store.restores.pending import PendingRestore
from raftudp.core.store.restores.switch import Switch
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise
from raftudp.feature_level import FLOOR, SERVING_LEVEL
from raftudp.formats.wire.client_messages import RangePages
from raftudp.limits import ACCESS_PREFIX, LOCK_PREFIX
from raftudp.operations.administration import restore_steps
from raftudp.operations.administration.restore_blocks import blocks_of
from raftudp.operations.administration.restore_steps import RestoreSteps, SavePresent
from raftudp.server.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.server.replica.guards.availability import Availability
from raftudp.server.replica.requests import read_requests
from raftudp.server.replica.requests.write_admission import WriteAdmission
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.planted_bugs.planting import (
    STUCK,
    Patch,
    PlantedBug,
    also,
    bug,
    do_nothing,
    replaces,
)
from tests.simulation.schedules import restore_schedules as schedules

WRONG_DATA: Final = ("backup", "one moment", "stale read", "store")
"""The names of the checks that compare the keys in a backup, an answer or a store with the
model.
"""
EACH_KIND: Final = schedules.restore_of_each_kind
_apply = ReplicatedState._apply_for_restore
_begin = RestoreSteps._begin
_new_switch = Switch.__init__
_open = administration._open
_refuses = ReplicatedState.refuses
_apply_puts = ReplicatedState.apply_puts
_restore_slices = ReplicatedState._restore_slices
_successor = KeyValueStore.successor
_wait_us = TtlExpiry._wait_us

# ---- a pending restore


@bug("new-cluster-opens-empty", ["closed store"], script=schedules.kill_at_every_step_of_opening)
@replaces(administration, "_open")
def _without_placeholder(state: State, request: OpenRequested, now_us: int) -> Proposal:
    """A cluster that a restore creates serves reads from its empty store until `BeginRestore`."""
    return _open(state, request._replace(first_command=b""), now_us)


def level_long_before_opening(seed: int) -> None:
    """Check that a new cluster refuses reads until it is opened, even if its log already has a
    feature level.
    """
    with schedules.NewClusterWorld(seed, is_in_use=False) as world:
        operator = world.start_creation()
        world.run_until(lambda: any(one.state.cluster for one in world.pods.running()))
        operator.kill()
        world.run_s(2)
        state = world.leader.state
        assert not state.is_open
        replication.append(state, [Entry(state.current_term, EntryKind.LEVEL, FLOOR)])
        world.run_s(10)
        if world.reader.has_read:
            raise Violation("closed store", "a new cluster was read before it was opened")


@bug("new-cluster-is-read-early", ["closed store"], script=level_long_before_opening)
@replaces(Availability, "_is_readable")
def _before_opening(self: Availability) -> bool:
    """A new cluster answers stale reads before it is open."""
    return self._state_machine.level >= SERVING_LEVEL


@bug("restore-brings-token-back", WRONG_DATA, script=schedules.revoked_token)
@replaces(PendingRestore, "revoke")
def _note_nothing(*_: object) -> None:
    """A token that was revoked during the restore is valid again."""


@bug("snapshot-lacks-revoked-tokens", ["equal states", *WRONG_DATA], script=schedules.revoked_token)
@replaces(ReplicatedState, "_restore_slices")
def _without_revoked(self: ReplicatedState) -> Sequence[object]:
    """A revoked token is valid again at a replica that has loaded a snapshot."""
    return [
        one if isinstance(one, RestoreBlock) else one._replace(revoked=())
        for one in _restore_slices(self)
    ]


@bug("recovery-ignores-lost-switch", ["revision"], script=schedules.lost_switch)
@replaces(state_machine, "beyond_lost_switch")
def _only_by_clock(advance: object, *_: object) -> object:
    """A recovery that has lost the last log entry of a restore chooses its next revision without
    regard to that restore. Clients see revisions fall if the restore had raised them above the
    minimum that the recovery derives from the wall clock.
    """
    return advance


@bug(
    "write-during-restore", ["lost write", "watch", *WRONG_DATA], script=schedules.cancelled_restore
)
@replaces(ReplicatedState, "refuses")
def _refuse_nothing(*_: object) -> bool:
    """A pending restore refuses no writes, so writes are acknowledged after the cluster's data was
    saved for replacement.
    """
    return False


@bug(
    "batch-during-restore", ["lost write", "watch", *WRONG_DATA], script=schedules.cancelled_restore
)
@also(Patch(WriteAdmission, "refusal_of", do_nothing))
@replaces(ReplicatedState, "apply_puts")
def _apply_puts_anyway(self: ReplicatedState, *arguments: Any) -> tuple[int, int]:
    """A batch applies its puts although a restore is pending. The leader's own refusal is disabled,
    so that such puts reach the log more often.
    """
    with mock.patch.object(self, "restore", None):
        return _apply_puts(self, *arguments)


@bug("restore-refuses-sign-out", ["restore refusal"], script=schedules.overtaken_restore)
@replaces(ReplicatedState, "refuses")
def _refuse_endings(self: ReplicatedState, operation: Any) -> bool:
    """A pending restore refuses the writes that end logins or mark tokens as revoked."""
    return _refuses(self, operation) or getattr(operation, "key", b"").startswith(ACCESS_PREFIX)


@bug("closed-store-is-read", ["closed store"], script=schedules.restart_of_closed_store)
@replaces(read_requests, "refuses_read")
def _answer_reads(*_: object) -> bool:
    """A reader is told that an empty cluster has no keys, while they are being restored."""
    return False


@bug("store-in-use-is-closed", ["restore refusal"], script=schedules.cancelled_restore)
@replaces(read_requests, "refuses_read")
def _refuse_lists(_state: object, read: object) -> bool:
    """A pending restore refuses key listings, although the cluster still has its earlier data."""
    return isinstance(read, RangePages)


@bug(
    "restore-lost-in-snapshot",
    ["equal states", "restore outcome"],
    script=schedules.restart_during_restore,
)
@replaces(ReplicatedState, "_restore_slices")
def _without_blocks(self: ReplicatedState) -> Sequence[object]:
    """A snapshot omits the blocks that a pending restore has uploaded."""
    return _restore_slices(self)[:1]


@bug("snapshot-opens-closed-store", ["closed store"], script=schedules.restart_of_closed_store)
@replaces(ReplicatedState, "_restore_slices")
def _without_flag(self: ReplicatedState) -> Sequence[object]:
    """A snapshot does not record that a pending restore refuses reads."""
    return [
        one if isinstance(one, RestoreBlock) else one._replace(is_closed=False)
        for one in _restore_slices(self)
    ]


@bug("block-of-another-restore", ["restore outcome"], script=schedules.overtaken_restore)
@replaces(ReplicatedState, "_apply_for_restore")
def _of_any_restore(self: ReplicatedState, operation: Any, index: int) -> Stepwise[Outcome]:
    """A pending restore accepts blocks from another restore command, which has lost its lock."""
    if isinstance(operation, RestoreBlock) and self.restore is not None:
        operation = operation._replace(restore_id=self.restore.begin.restore_id)
    return _apply(self, operation, index)


@bug("begin-keeps-earlier-blocks", ["restore outcome"], script=schedules.overtaken_restore)
@replaces(ReplicatedState, "_apply_for_restore")
def _keep_blocks(self: ReplicatedState, operation: Any, index: int) -> Stepwise[Outcome]:
    """A new restore keeps the uploaded blocks of the pending restore that it replaces."""
    earlier = dict(self.restore.blocks) if self.restore else {}
    outcome = yield from _apply(self, operation, index)
    if isinstance(operation, BeginRestore) and self.restore is not None:
        for block in earlier.values():
            self.restore.add(block._replace(restore_id=operation.restore_id))
    return outcome


@bug("cancel-keeps-restore", ["restore outcome"], script=schedules.cancelled_restore)
@replaces(ReplicatedState, "_drop_restore")
def _drop_nothing(_: object) -> None:
    """A cancelled restore stays pending, so its command can still finish it."""


# ---- the switch


@bug("switch-with-missing-block", ["restore outcome"], script=schedules.missing_block)
@replaces(PendingRestore, "is_complete")
def _close_gaps(self: PendingRestore, count: int) -> Stepwise[bool]:
    """A restore finishes with the blocks that have arrived, although some are missing."""
    self.blocks = dict(enumerate(block for _, block in sorted(self.blocks.items())))
    yield 1
    return True


def _keeping_all_but(prefix: bytes) -> Callable[..., bool]:
    def is_kept(key: bytes, source: Source, *, has_ttl: bool) -> bool:
        return kept_keys.is_kept(key, source, has_ttl=has_ttl) and not key.startswith(prefix)

    return is_kept


_LOCKS = PlantedBug(
    "restore-releases-locks",
    ("lock",),
    (Patch(switch, "is_kept", _keeping_all_but(LOCK_PREFIX)),),
    script=EACH_KIND,
)
"""The planted bug in which a restore drops the current locks. A second client then gets a lock on
which the first one still relies.
"""
_ACCESS = PlantedBug(
    "restore-gives-access-back",
    WRONG_DATA,
    (Patch(switch, "is_kept", _keeping_all_but(ACCESS_PREFIX)),),
    script=EACH_KIND,
)
"""The planted bug in which a restore replaces the records of revoked tokens and ended logins like
user data, so that the access is valid again.
"""


@bug("restore-drops-saved-sign-outs", WRONG_DATA, script=EACH_KIND)
@replaces(switch, "merged_access")
def _only_present(key: bytes, present: bytes, saved: bytes) -> bytes:
    """A restore ignores the backup's record of ended logins, so those logins become valid again."""
    return present


@bug("restore-brings-locks-back", WRONG_DATA, script=EACH_KIND)
@replaces(Switch, "_without_ended")
def _with_locks(self: Switch, saved: RecordsSlice, *_: object) -> RecordsSlice:
    """The locks of the backup are restored, although their holders are gone."""
    return saved


@bug("token-falls-after-restore", ["token"], script=schedules.falling_tokens)
@replaces(Switch, "__init__")
def _token_of_backup(
    self: Switch,
    present: KeyValueStore,
    restore: PendingRestore,
    command: SwitchRestore,
    index: int,
) -> None:
    """After a restore, fencing tokens continue from the backup's latest token, even if the cluster
    has given out higher tokens.
    """
    _new_switch(self, present, restore, command, index)
    self._new.ttls.latest_token = command.latest_token


@bug("revisions-below-the-backup", WRONG_DATA, script=EACH_KIND)
@replaces(switch, "revisions_after")
def _without_advance(present: Revisions, _restore: object, _clock: int, index: int) -> Revisions:
    """A restore does not advance the revisions, so the clients of the backup's cluster see
    revisions fall.
    """
    return present.after_restore(index, 0)


@bug("restored-key-keeps-old-revision", WRONG_DATA, script=EACH_KIND)
@replaces(switch, "restamped")
def _as_in_backup(records: Sequence[bytes], index: int, revision: int | None) -> list[bytes]:
    """A restored key keeps its revision from the backup, so an outdated condition on the key holds
    again.
    """
    return restamped(records, index, None)


@bug("unchanged-key-gets-new-revision", WRONG_DATA, script=EACH_KIND)
@replaces(Switch, "_with_unchanged")
def _always_written(self: Switch, keys: Sequence[bytes], written: list[bytes]) -> list[bytes]:
    """Keys that the restore has not changed get new revisions, so conditions on them fail."""
    return written


@bug("watch-passes-restore", ["watch"], script=EACH_KIND)
@replaces(KeyValueStore, "successor")
def _with_earlier_history(self: KeyValueStore, index: int) -> KeyValueStore:
    """A watch continues across a restore as if no key had changed, so its client keeps the earlier
    data.
    """
    new = _successor(self, index)
    new.history.changes.begins_after = self.history.begins_after
    return new


@bug("restored-lease-never-expires", [STUCK], script=EACH_KIND)
@replaces(TtlExpiry, "reload")
def _keep_timers(_: object) -> None:
    """The leader has no timers for the restored times to live."""


@bug("restored-lease-ends-early", ["lease"], script=EACH_KIND)
@replaces(TtlExpiry, "_wait_us")
def _without_time(self: TtlExpiry, lease: TimeToLive) -> int:
    """A restored key does not get its whole time to live, so its owner can't renew it."""
    return 0 if lease.renewed_at == self._state_machine.switched_at else _wait_us(self, lease)


# ---- the command


@bug("saved-before-writes-end", ["saved data"], script=EACH_KIND)
@also(Patch(RestoreSteps, "_save", lambda _: iter(())))
@replaces(RestoreSteps, "_begin")
def _save_first(self: RestoreSteps, *, expects_empty: bool) -> restore_steps.Procedure[bool]:
    """A restore saves the cluster's data before it blocks writes, so later writes are missing from
    the saved copy.
    """
    yield SavePresent()
    return (yield from _begin(self, expects_empty=expects_empty))


@bug("last-block-not-sent", ["whole file"], script=EACH_KIND)
@replaces(restore_steps, "blocks_of")
def _without_last(*arguments: Any) -> list[RestoreBlock]:
    """The restore command does not send the last block of its file."""
    return list(blocks_of(*arguments))[:-1]
