"""Checks that each event-loop iteration of a replica stays within its work budget."""

from typing import Final, NamedTuple

from raftudp.core.store.work import STEP_WORK
from raftudp.server.replica.scheduling.budget import WorkBudget
from raftudp.simulation.checks.violations import Violation

SHARES: Final = 6
"""The work budget of one event-loop iteration, as a multiple of `WorkBudget.share`. Five kinds of
work, including requests, get one share each. Small requests may also use the sixth share.
"""
COMMAND_STEP_WORK: Final = STEP_WORK // 2
OTHER_STEP_WORK: Final = 2 * STEP_WORK
"""The units of work by which each kind of work other than commands may exceed its share of an
iteration's budget. The last step of the work may overrun the share, and in the small stores of a
simulation no step costs more than this amount.
"""
DATAGRAM_WORK: Final = 64
"""The units of work that each received datagram adds to the limit of an iteration. A replica
accepts a small request at once, even if the budget for requests is used up.
"""


class _Excess(NamedTuple):
    """The units of work by which one kind of work has exceeded its share."""

    name: str
    work: int
    allowed: int = OTHER_STEP_WORK


def check_iteration(server: str, budget: WorkBudget, datagrams: int) -> None:
    """Check the work of one iteration. `datagrams` is the number of datagrams that it has read."""
    # A slice of a snapshot is loaded in one step, which is as large as the step that made it.
    command_step = min(max(COMMAND_STEP_WORK, budget.loading), OTHER_STEP_WORK)
    excesses = (
        _Excess("requests", -budget.requests - budget.share - DATAGRAM_WORK * datagrams),
        _Excess("commands", -budget.commands, allowed=command_step),
        _Excess("answers", -budget.answers),
        _Excess("reads", -budget.reads),
        _Excess("expiry", budget.expiry - budget.share // 2),
        _Excess("housekeeping", -budget.housekeeping),
    )

    for name, work, allowed in excesses:
        if work > allowed:
            raise Violation("budget", f"{server} exceeds the share for {name} by {work} keys")

    last_steps = sum(max(0, excess.work) for excess in excesses)
    if budget.work > SHARES * budget.share + last_steps + DATAGRAM_WORK * datagrams:
        raise Violation("budget", f"{server} does {budget.work} keys of work in one iteration")
