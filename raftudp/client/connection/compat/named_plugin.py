"""Finds `pytest_plugins = ["raftudp.testing"]`, the set-up of releases up to 0.10.0."""

import sys
from importlib import import_module
from types import FrameType
from typing import Final

PLUGIN: Final = "raftudp.testing"


def load_if_named() -> None:
    """Load `raftudp.testing` early if pytest is importing a module that lists it in
    `pytest_plugins`.

    That module's imports may create a client before `pytest_plugins` is assigned, and pytest reads
    the variable only after the whole module has run. So this function looks for the plugin's name
    in the constants of the code on the call stack.
    """
    is_named = False
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        code = frame.f_code
        is_named |= "pytest_plugins" in code.co_names and PLUGIN in repr(code.co_consts)
        if is_named and frame.f_globals.get("__name__", "").startswith("_pytest."):
            import_module(PLUGIN).expect_run()
            return
        frame = frame.f_back
