"""Advances the log's clock while a user's key or lease has a long time to live. See
raftudp/server/replica/expiry/README.md."""

from collections.abc import Sequence
from typing import Final

from raftudp.core.consensus.inputs import CommandsProposed, Input
from raftudp.core.consensus.state import NEVER
from raftudp.core.store.keys.commands import Tick
from raftudp.core.store.keys.log_clock import TICK_US_MAXIMUM
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import COMMAND_WORK
from raftudp.feature_level import LASTING_TIMES
from raftudp.server.replica.expiry.ttl_expiry import PROPOSAL, TtlExpiry, leader_command
from raftudp.server.replica.scheduling.alarms import NOW, Alarm

TICK_INTERVAL_US: Final = TICK_US_MAXIMUM // 2
"""The time between two `Tick` commands, which advance the log's clock. If ticks are on time, a
change of leader leaves at most this much of the old leader's time uncounted. A tick that is late by
up to this time still counts all elapsed time.
"""


class Ticks:
    """Proposes the `Tick` commands that advance the clock kept in the log, while any time to live
    exceeds `LONG_TTL_MS`. A new leader first applies the entries of all earlier terms, because only
    then does it know all times to live.
    """

    def __init__(self, state_machine: ReplicatedState, expiries: Sequence[TtlExpiry]) -> None:
        self._state_machine = state_machine
        self._expiries = expiries
        self._since_us: int | None = None
        """The start of the time span that the next tick adds to the log's clock. None while the
        clock stands still.
        """
        self._due_us = NOW
        self._proposed = Tick(0)
        """The latest `Tick` command that this replica has proposed in its term as leader; `Tick(0)`
        if there is none.
        """
        self.alarm: Final = Alarm(self._deadline_us)
        """The alarm that says when `step` must be called. Reset it after the store or a `TtlExpiry`
        has changed.
        """

    def _deadline_us(self) -> int:
        return self._due_us if self._since_us is not None or self._is_needed() else NEVER

    def _is_needed(self) -> bool:
        has_clock = self._state_machine.level >= LASTING_TIMES
        return has_clock and any(expiry.may_have_long for expiry in self._expiries)

    def stop(self) -> None:
        """Stop counting time for the log's clock, because this replica is no longer the leader."""
        self._since_us = None
        self._due_us = NOW
        self._proposed = Tick(0)
        self.alarm.reset()

    def step(self, now_us: int) -> tuple[list[Input], int]:
        """Advance the log's clock if that is needed. Returns the proposal of a tick, if any, and
        the units of work used."""
        work = 0
        for expiry in self._expiries:
            work += expiry.forget_ended_long()
        if work:
            return [], work

        if not self._is_needed():
            self._since_us = None
            self._due_us = NOW
            return [], 1

        self._due_us = now_us + TICK_INTERVAL_US
        if self._since_us is None:
            self._since_us = now_us
            return [], 1

        reading_us = self._state_machine.store.clock.reading_us
        # If the clock is behind the latest tick, that tick was refused or is still on its way, and
        # is proposed again. A copy changes nothing.
        if reading_us >= self._proposed.reading_us:
            elapsed_us = min(now_us - self._since_us, TICK_US_MAXIMUM)
            self._proposed = Tick(reading_us + elapsed_us)
            self._since_us = now_us
        return [CommandsProposed(PROPOSAL, [leader_command(self._proposed)])], COMMAND_WORK
