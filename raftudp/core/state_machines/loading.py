"""Finds a user's class by its name, such as `bank:Bank`, and checks it."""

import sys
import traceback
from collections.abc import Callable
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final

from raftudp.common.working_directory import working_directory
from raftudp.core.state_machines.protocol import StateMachine
from raftudp.errors import ConfigurationError

METHODS: Final = ("apply", "read", "save", "load")
HOW: Final = "give MODULE:CLASS, for example bank:Bank for the class Bank in bank.py"


def find_machine(name: str) -> Callable[[], StateMachine]:
    """The class with this name. Its module is imported from PYTHONPATH, the installed packages or
    the working directory. Raises ConfigurationError.
    """
    module_name, colon, class_name = name.partition(":")
    if not colon or not class_name.isidentifier() or not _is_module_name(module_name):
        raise ConfigurationError(f"{name!r} names no class; {HOW}")

    # The working directory comes last, so that a file such as queue.py does not replace a module of
    # Python.
    here = working_directory()
    if here is not None and here not in sys.path:
        sys.path.append(here)

    module = _import(module_name)
    found = getattr(module, class_name, None)
    if not isinstance(found, type):
        place = getattr(module, "__file__", None) or module_name
        raise ConfigurationError(f"{name}: {place} has no class {class_name}; {HOW}")

    _check(name, found)
    return found


def _is_module_name(name: str) -> bool:
    return all(part.isidentifier() for part in name.split("."))


def _import(name: str) -> object:
    try:
        if find_spec(name) is not None:
            return import_module(name)
    except (Exception, SystemExit) as error:
        raise ConfigurationError(f"{name} can't be imported: {explained(error)}") from error

    places = "PYTHONPATH, and the working directory no longer exists"
    if (here := working_directory()) is not None:
        places = f"{here} or in PYTHONPATH"
    raise ConfigurationError(
        f"there is no module {name} in {places}; run this in the directory of"
        f" {name.partition('.')[0]}.py, or set PYTHONPATH to it"
    )


def _check(name: str, found: type[Any]) -> None:
    """Check that the class `found` has the attributes of `StateMachine`, and that a new object can
    load the state saved by another. Raises ConfigurationError.
    """
    missing = [method for method in METHODS if not callable(getattr(found, method, None))]
    if not hasattr(found, "version"):
        missing.insert(0, "version")
    if missing:
        raise ConfigurationError(
            f"{name} lacks {', '.join(missing)}; add what raftudp.StateMachine has"
        )

    try:
        saved = found().save()
        found().load(saved if isinstance(saved, bytes) else b"".join(saved))
    except (Exception, SystemExit) as error:
        raise ConfigurationError(
            f"{name} failed when its first state was saved and loaded: {explained(error)}"
        ) from error


def explained(error: BaseException) -> str:
    """Describe an exception on one line, with its file and line number in the user's code."""
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if frame.filename != __file__ and frame.filename[0] != "<"]
    text = " ".join(str(error).split())
    has_place = not own or isinstance(error, SyntaxError)  # its text names the place
    place = ""
    if not has_place:
        innermost = own[-1]
        place = f" ({innermost.filename}, line {innermost.lineno})"
    return f"{type(error).__name__}: {text}{place}"
