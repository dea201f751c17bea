"""Planted bugs in times to live that outlast a leader."""

from collections.abc import Callable, Sequence

from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.core.store.keys.log_clock import LogClock
from raftudp.core.store.keys.times_to_live import FrozenTtls, TimesToLive, TimeToLive
from raftudp.core.store.slices import ClockSlice
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.server.replica.expiry.ticks import Ticks
from raftudp.server.replica.expiry.ttl_expiry import LeaseExpiry, TtlExpiry
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.planted_bugs.planting import Patch, also, bug, do_nothing, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.long_times.bounds import EARLY, LATE, LIFETIME
from tests.simulation.long_times.runs import long_run

_freeze = TimesToLive.freeze
_passed_us = LogClock.passed_us
_restarted = TimesToLive.restarted
_successor = KeyValueStore.successor


def _run(*events: str, under: Sequence[Fault] = ()) -> Callable[[int], object]:
    return lambda seed: long_run(under, events, seed)


@bug("long-time-restarts-at-takeover", [LATE], script=_run("crash"))
@replaces(LogClock, "passed_us")
def _nothing_passed(*_: object) -> int:
    """Each new leader restarts a long time to live from its full duration."""
    return 0


@bug("long-renewal-not-logged", [EARLY], script=_run("crash"))
@replaces(LeaseExpiry, "_is_logged")
def _as_if_logged(*_: object) -> bool:
    """The renewal of a long lease is not written to the log, so the next leader measures the
    lease's time to live from its grant.
    """
    return True


@bug("uncertain-ticks-counted", [EARLY], script=_run("transfer"))
@replaces(LogClock, "passed_us")
def _all_ticks(self: LogClock, began_us: int) -> int:
    """The first ticks of the log's clock after a write count against its time to live, although
    they include time from before the write.
    """
    return self.reading_us - began_us


@bug("lifetime-tells-whole-time", [LIFETIME], script=_run("transfer"))
@replaces(TtlExpiry, "left_us")
def _whole_time(self: TtlExpiry, key: bytes, _now_us: int) -> int | None:
    """The leader reports the full time to live instead of the remaining time."""
    ttl = self._ttls.get(key)
    return None if ttl is None else self._wait_us(ttl)


@bug("long-time-without-margin", [EARLY], script=_run("transfer", under=[Fault.CLOCKS]))
@replaces(TtlExpiry, "_wait_us")
def _without_margin(_: TtlExpiry, ttl: TimeToLive) -> int:
    """The leader adds no margin for clock drift to a time to live."""
    return ttl.ttl_ms * 1_000


@bug("snapshot-loses-starts", [EARLY], script=_run("restart", under=[Fault.COMPACTION]))
@also(Patch(Checks, "compare_digest", do_nothing))
@replaces(TimesToLive, "freeze")
def _as_for_backup(self: TimesToLive, **_: bool) -> FrozenTtls:
    """A snapshot omits when each time to live began, so all count from the first tick of the log's
    clock. The comparison of state digests would find this bug earlier.
    """
    return _freeze(self, for_backup=True)


@bug(
    "snapshot-loses-passed-time",
    [LATE],
    script=_run("restart", under=[Fault.COMPACTION, Fault.DISKS]),
)
@replaces(ReplicatedState, "_clock_slices")
def _as_after_recovery(self: ReplicatedState) -> list[ClockSlice]:
    """A replica that loads a snapshot ignores the part of each time to live that had passed before
    the snapshot.
    """
    reading_us = self.store.clock.reading_us
    return [ClockSlice(reading_us, reading_us)] if reading_us else []


@bug("restored-time-has-old-start", [EARLY], script=_run("restore"))
@replaces(TimesToLive, "restarted")
def _from_first_tick(
    _: TimesToLive, saved: Sequence[bytes], index: int, *, has_windows: bool
) -> list[bytes]:
    """Restored times to live count from the start of the log's clock, instead of from the
    restore.
    """
    return _restarted(TimesToLive(LogClock()), saved, index, has_windows=has_windows)


@bug("restore-restarts-kept-times", [LATE], script=_run("restore"))
@replaces(KeyValueStore, "successor")
def _restart_all(self: KeyValueStore, index: int) -> KeyValueStore:
    """A restore restarts the times to live of the keys and leases that it keeps."""
    self.clock.recovered_us = self.clock.reading_us
    return _successor(self, index)


@bug("recovery-keeps-passed-time", [EARLY], script=_run("recovery"))
@replaces(LogClock, "passed_us")
def _despite_recovery(self: LogClock, began_us: int) -> int:
    """Times to live keep running after a recovery, although it has lost renewals."""
    return _passed_us(LogClock(self.reading_us), began_us)


@bug("tick-below-its-level", ["feature level"], script=_run("upgrade", under=[Fault.UPDATES]))
@replaces(Ticks, "_is_needed")
def _at_any_level(self: Ticks) -> bool:
    """A leader appends `Tick` commands to a log whose feature level is too low for them."""
    return any(expiry.may_have_long for expiry in self._expiries)


@bug("time-from-old-level-restarts", [LATE], script=_run("upgrade", "crash", under=[Fault.UPDATES]))
@replaces(LogClock, "passed_us")
def _only_with_start(self: LogClock, began_us: int) -> int:
    """A time to live that began before the upgrade restarts with every new leader, even after the
    upgrade has finished.
    """
    return _passed_us(self, began_us) if began_us else 0
