"""*Housekeeping* is a replica's background work: expiry, snapshots, and freeing memory.

For example, no client asks for the end of a lease. The leader's housekeeping notices that its time
has passed, and proposes the command that ends it. The kinds of work take turns.
"""

from functools import partial
from itertools import cycle

from raftudp.core.consensus.inputs import Input
from raftudp.core.consensus.state import NEVER
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.feature_level import SHORT_MARGIN
from raftudp.server.replica.expiry.ticks import Ticks
from raftudp.server.replica.expiry.ttl_expiry import TtlExpiry
from raftudp.server.replica.scheduling.alarms import NOW, Alarm, Schedule, WorkStage
from raftudp.server.replica.service import ClientService
from raftudp.server.replica.snapshots.snapshot_work import SnapshotWork


class Housekeeping:
    """Runs the background work on a replica's store: expiry, snapshots, and freeing memory."""

    def __init__(
        self,
        state_machine: ReplicatedState,
        service: ClientService,
        snapshots: SnapshotWork,
        schedule: Schedule,
        core_inputs: list[Input],
    ) -> None:
        self._core_inputs = core_inputs
        self._state_machine = state_machine
        self._ttl_expiry = service.ttl_expiry
        self._lease_expiry = service.lease_expiry
        self._ticks = service.ticks
        self._level = state_machine.level
        self._service = service
        self._switched_at = state_machine.switched_at
        self._release = service.history_release
        self._clean_up = Alarm(self._clean_up_deadline_us)

        for proposer in (self._ttl_expiry, self._lease_expiry, self._ticks):
            schedule.expiry.add(proposer.alarm, partial(self._propose, proposer))

        stage = schedule.housekeeping
        stage.add(self._clean_up, self._free_some)
        stage.add(snapshots.alarm, lambda _, now_us: snapshots.step(now_us))
        stage.add(self._release.alarm, lambda _, now_us: self._release.step(now_us))
        self._turns = {one: cycle(one.tasks) for one in (schedule.expiry, stage)}

    def note_changes(self, now_us: int) -> None:
        """Schedule the expiry and clean-up work that is due after the store has changed, or is no
        longer frozen.
        """
        store = self._state_machine.store
        if self._state_machine.switched_at != self._switched_at:
            self._note_switch()

        if store.ttls.has_renewed or self._ttl_expiry.is_loading:
            self._ttl_expiry.note_renewals(now_us)
            self._ticks.alarm.reset()
        if store.leases.times.has_renewed or self._lease_expiry.is_loading:
            self._lease_expiry.note_renewals(now_us)
            self._ticks.alarm.reset()

        if self._state_machine.level != self._level:
            if self._level < SHORT_MARGIN <= self._state_machine.level:
                self._ttl_expiry.reload()  # or keys would keep their fifth until the next election
            self._level = self._state_machine.level
            self._ticks.alarm.reset()

        if store.history.given_up != self._release.given_up:
            self._release.note_compact()
        if store.needs_clean_up or self._state_machine.dropped.parts:
            self._clean_up.set()

    def schedule_clean_up(self) -> None:
        """Schedule the freeing of memory, if a lower limit has left something to free."""
        self._clean_up.reset()

    def _note_switch(self) -> None:
        """Drop unfinished reads and reload all times to live, after a restore has replaced the
        store. Nothing may read the old store while it is freed.
        """
        self._switched_at = self._state_machine.switched_at
        self._service.drop_reading()
        self._ttl_expiry.reload()
        self._lease_expiry.reload()

    def run(self, stage: WorkStage, allowance: int, now_us: int) -> int:
        """Run the due components of a stage in rotation, until their work reaches `allowance`.
        Returns the units of work used."""
        work = 0
        while work < allowance and stage.is_due(now_us):
            alarm, step = next(self._turns[stage])
            if now_us >= alarm.due_us:
                if now_us >= alarm.deadline_us():
                    work += step(allowance - work, now_us)
                alarm.reset()
                self._clean_up.reset()  # a step may end a freeze, or leave something to free
        return work

    def _propose(self, proposer: TtlExpiry | Ticks, _allowance: int, now_us: int) -> int:
        proposals, work = proposer.step(now_us)
        self._ticks.alarm.reset()  # the step may have loaded the first long time to live
        self._core_inputs += proposals
        return work

    def _free_some(self, _allowance: int, _now_us: int) -> int:
        return self._state_machine.dropped.free_some() or self._state_machine.store.clean_up()

    def _clean_up_deadline_us(self) -> int:
        store = self._state_machine.store
        dropped = self._state_machine.dropped
        return NOW if store.needs_clean_up or (dropped.parts and dropped.has_work) else NEVER
