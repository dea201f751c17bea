"""The replica's own work: expiry, snapshots, and freeing memory. Its kinds take turns."""

from __future__ import annotations

from collections.abc import Callable
from itertools import cycle
from typing import Final

from raftudp.consensus.inputs import Input
from raftudp.consensus.state import NEVER
from raftudp.replica.scheduling.alarms import NOW, Alarm, AlarmGroup
from raftudp.replica.service import ClientService
from raftudp.replica.snapshots.snapshot_work import SnapshotWork
from raftudp.store.state_machine import ReplicatedState


class Upkeep:
    """For one instance."""

    def __init__(
        self, state_machine: ReplicatedState, service: ClientService, snapshots: SnapshotWork
    ) -> None:
        self._state_machine = state_machine
        self._ttl_expiry, self._lease_expiry = service.ttl_expiry, service.lease_expiry
        self._service = service
        self._switched_at = state_machine.switched_at
        self._release = service.history_release
        self._clean_up = Alarm(self._clean_up_deadline_us)
        steps: dict[Alarm, Callable[[list[Input], int], int]] = {
            self._ttl_expiry.alarm: self._ttl_expiry.step,
            self._lease_expiry.alarm: self._lease_expiry.step,
            self._clean_up: lambda *_: (
                state_machine.dropped.free_some() or state_machine.store.clean_up()
            ),
            snapshots.alarm: snapshots.step,
            self._release.alarm: lambda _, now_us: self._release.step(now_us),
        }
        self.alarms: Final = AlarmGroup(steps)
        """For `run`."""
        self._turns = cycle(steps.items())

    def note_changes(self, now_us: int) -> None:
        """The store has changed, or is no longer frozen: announce the work that follows."""
        store = self._state_machine.store
        if self._state_machine.switched_at != self._switched_at:
            self._note_switch()
        if store.ttls.has_renewed:
            self._ttl_expiry.note_renewals(now_us)
        if store.leases.times.has_renewed:
            self._lease_expiry.note_renewals(now_us)
        if store.history.given_up != self._release.given_up:
            self._release.note_compact()
        if store.needs_clean_up or self._state_machine.dropped.parts:
            self._clean_up.set()

    def _note_switch(self) -> None:
        """A restore has replaced the store. Nothing may read the old one while it is freed."""
        self._switched_at = self._state_machine.switched_at
        self._service.drop_reading()
        self._ttl_expiry.reload()
        self._lease_expiry.reload()

    def run(self, inputs: list[Input], allowance: int, now_us: int) -> int:
        """Do steps until their work reaches `allowance`, and return it. Adds what the core must
        know to `inputs`.
        """
        work = 0
        while work < allowance and now_us >= self.alarms.due_us:
            alarm, step = next(self._turns)
            if now_us >= alarm.due_us:
                if now_us >= alarm.deadline_us():
                    work += step(inputs, now_us)
                alarm.reset()
                self._clean_up.reset()  # a step may end a freeze, or leave something to free
        return work

    def _clean_up_deadline_us(self) -> int:
        store, dropped = self._state_machine.store, self._state_machine.dropped
        return NOW if store.needs_clean_up or (dropped.parts and dropped.has_work) else NEVER
