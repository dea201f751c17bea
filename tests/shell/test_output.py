"""The width and height of a terminal."""

import os
from collections.abc import Iterator

import pytest

from raftudp_shell.printing.rendering import console


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """A terminal. The environment has an older size."""
    monkeypatch.setenv("LINES", "24")
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("TERM", "xterm")
    ours, theirs = os.openpty()
    yield theirs
    os.close(ours)
    os.close(theirs)


@pytest.mark.parametrize(("size", "expected"), [((120, 5), (120, 5)), ((0, 0), (80, 24))])
def test_a_terminal_has_its_present_size(
    terminal: int,
    monkeypatch: pytest.MonkeyPatch,
    size: tuple[int, int],
    expected: tuple[int, int],
) -> None:
    """The environment counts only if the terminal does not know its size."""
    monkeypatch.setattr(os, "get_terminal_size", lambda *_: os.terminal_size(size))
    with os.fdopen(os.dup(terminal), "w") as stream:
        shown = console(stream)
        assert (shown.width, shown.height) == expected
        if size[0]:
            monkeypatch.setattr(os, "get_terminal_size", lambda *_: os.terminal_size((60, 9)))
            assert (shown.width, shown.height) == (60, 9), "the window was resized"
