"""Detects whether the user has configured vi key bindings for GNU readline or libedit."""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from prompt_toolkit.enums import EditingMode

from raftudp.common.user_text import decode
from raftudp.errors import TextError

_INCLUDE_DEPTH_MAXIMUM: Final = 5


def editing_mode() -> EditingMode:
    """Read the editing mode from `~/.inputrc`, or else from `~/.editrc`. The default is Emacs."""
    mode = "emacs"
    for line in _lines(os.environ.get("EDITRC") or "~/.editrc"):
        match line.removeprefix("python:").split():
            case ["bind", "-v" | "-e" as option]:
                mode = "vi" if option == "-v" else "emacs"
            case _:
                pass

    inputrc = os.environ.get("INPUTRC") or "~/.inputrc"
    lines = _lines(inputrc) or _lines("/etc/inputrc")
    conditions: list[bool] = []
    for line in _with_included(lines):
        match line.lower().split():
            case ["$if", *condition]:
                conditions.append(_holds("".join(condition), mode))
            case ["$else", *_] if conditions:
                conditions[-1] = not conditions[-1]
            case ["$endif", *_] if conditions:
                conditions.pop()
            case ["set", "editing-mode", chosen, *_] if all(conditions):
                mode = chosen
            case _:
                pass

    return EditingMode.VI if mode == "vi" else EditingMode.EMACS


def _holds(condition: str, mode: str) -> bool:
    """Evaluate the condition of an `$if` line in an inputrc file. For readline, each Python program
    has the name `python`.
    """
    term = os.environ.get("TERM", "").lower()
    terms = (f"term={term}", f"term={term.partition('-')[0]}")
    is_true = condition in ("python", "raftudp", f"mode={mode}", *terms)
    return is_true or condition.startswith("version>")


def _with_included(lines: list[str], depth: int = 0) -> Iterator[str]:
    for line in lines:
        match line.split(maxsplit=1):
            case ["$include", name] if depth < _INCLUDE_DEPTH_MAXIMUM:
                yield from _with_included(_lines(name.strip()), depth + 1)
            case _:
                yield line


def _lines(name: str) -> list[str]:
    try:
        content = Path(name).expanduser().read_bytes()
        return decode(content, "replace").splitlines()
    except OSError, RuntimeError, TextError:  # RuntimeError: there is no home directory
        return []
