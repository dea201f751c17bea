"""A state machine whose replicas continue each switch as long as a file exists."""

import os
import time
from pathlib import Path

from raftudp.core.store.restores.switch import Switch
from raftudp.core.store.work import Stepwise
from raftudp.limits import ITERATION_SHARE_WORK
from tests.core.store.words_machine import Words

_carry_over = Switch._carry_over


def _carry_over_later(self: Switch) -> Stepwise[None]:
    brake = Path(os.environ["SWITCH_BRAKE"])
    brake.touch()
    while brake.exists():
        time.sleep(0.005)
        yield ITERATION_SHARE_WORK
    yield from _carry_over(self)


class Machine(Words):
    """It is only the means to load this module."""


Switch._carry_over = _carry_over_later
