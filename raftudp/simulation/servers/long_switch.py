"""Slows down the last step of a restore, the switch to the restored store, so that it takes as long
for a small store as for a large one.
"""

from typing import Final

from raftudp.core.store.commands import Outcome
from raftudp.core.store.restores.commands import SwitchRestore
from raftudp.core.store.restores.pending import PendingRestore
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.core.store.work import Stepwise
from raftudp.simulation.checks.violations import Violation

_STEP_WORK: Final = 256


class LongSwitchState(ReplicatedState):
    """The real state machine, with additional work in each switch to a restored store."""

    _switch_work = 0

    def prolong_switches(self, work: int) -> None:
        """Add `work` units of work (one unit corresponds to one key) to each switch to a restored
        store, in place of an earlier amount. This also applies to a switch that has begun.
        """
        self._switch_work = work

    @property
    def is_switching(self) -> bool:
        """Whether the state machine is building the store of a restore."""
        return self.restore is not None and self.restore.new_store is not None

    def _switch(
        self, restore: PendingRestore, switch: SwitchRestore, index: int
    ) -> Stepwise[Outcome]:
        steps = super()._switch(restore, switch, index)
        added = 0
        least = max(self.ttls.latest_token, switch.latest_token)

        try:
            while True:
                yield next(steps)
                while self.is_switching and added < self._switch_work:
                    added += _STEP_WORK
                    yield _STEP_WORK
        except StopIteration as end:
            outcome: Outcome = end.value

        # Check here that the counter of fencing tokens did not go back. Clients would rarely notice
        # that, because tokens also rise with the time of day.
        token = self.ttls.latest_token
        if outcome is Outcome.DONE and token < least:
            raise Violation("token", f"the switch at {index} has a counter of {token}, not {least}")
        return outcome
