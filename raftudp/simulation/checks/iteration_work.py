"""Checks that each event-loop iteration of a replica stays within its work budget."""

from typing import Final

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


def check_iteration(server: str, budget: WorkBudget, datagrams: int) -> None:
    """Check the work of one iteration. `datagrams` is the number of datagrams that it has read."""
    excesses = {
        "requests": -budget.requests - budget.share - DATAGRAM_WORK * datagrams,
        "commands": -budget.commands,
        "answers": -budget.answers,
        "reads": -budget.reads,
        "expiry": budget.expiry - budget.share // 2,
        "housekeeping": -budget.housekeeping,
    }

    # A slice of a snapshot is loaded in one step, which is as large as the step that made it.
    command_step = min(max(COMMAND_STEP_WORK, budget.loading), OTHER_STEP_WORK)
    for name, excess in excesses.items():
        if excess > (command_step if name == "commands" else OTHER_STEP_WORK):
            raise Violation("budget", f"{server} exceeds the share for {name} by {excess} keys")

    last_steps = sum(max(0, each) for each in excesses.values())
    if budget.work > SHARES * budget.share + last_steps + DATAGRAM_WORK * datagrams:
        raise Violation("budget", f"{server} does {budget.work} keys of work in one iteration")
