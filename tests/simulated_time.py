"""Puts the gateways and their clients on a simulated clock."""

import pkgutil
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any

import pytest

from raftudp import gateways


class SimulatedTime:
    """Replaces the module `time`. The time of day stays real, because OpenSSL reads it too.

    Other threads keep the real clocks, because they may belong to a fixture with a real cluster.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._thread = threading.get_ident()

    def __getattr__(self, name: str) -> Any:
        return getattr(time, name)

    def monotonic(self) -> float:
        return self._now_s() if threading.get_ident() == self._thread else time.monotonic()

    def clock_gettime(self, clock: int) -> float:
        return self._now_s() if threading.get_ident() == self._thread else time.clock_gettime(clock)

    def clock_gettime_ns(self, clock: int) -> int:
        return round(self.clock_gettime(clock) * 1e9)


@cache
def simulated_modules() -> list[ModuleType]:
    """They are all imported now, because a gateway imports some of them only when it starts."""
    found = pkgutil.walk_packages(gateways.__path__, "raftudp.gateways.")
    return [import_module(name) for name in ("raftudp.common.clock", *(one.name for one in found))]


@contextmanager
def simulated_time(now_s: Callable[[], float]) -> Iterator[None]:
    """Replace the clocks of `raftudp.common.clock` and of the gateways.

    Libraries and the test runner keep the real clocks. The innermost block applies.
    """
    simulated = SimulatedTime(now_s)
    with pytest.MonkeyPatch.context() as patch:
        for module in simulated_modules():
            if "time" in vars(module):
                patch.setattr(module, "time", simulated)
            if "monotonic" in vars(module):
                patch.setattr(module, "monotonic", simulated.monotonic)
        yield
