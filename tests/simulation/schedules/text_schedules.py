"""The schedules that are written as scripts. See raftudp/simulation/schedules/README.md."""

from collections.abc import Callable
from pathlib import Path
from typing import Final

from raftudp.simulation.schedules.script import Script

SCRIPTS: Final = Path(__file__).with_name("scripts")


def schedule(name: str) -> Callable[[int], object]:
    """A function that runs a script in `scripts/` with a seed."""
    path = SCRIPTS / f"{name}.txt"
    return lambda seed: Script(seed).run(path.read_text("utf-8"))
