"""`status --live` without a suitable terminal, and its colours."""

import pytest

from raftudp import Client
from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.live_view import BOLD, RED, Line
from raftudp_shell.printing.screen import Screen, whole_screen
from raftudp_shell.running.commands.status_live import show_live
from tests.shell.running import Captured, context_for, run


@pytest.mark.parametrize("as_json", [True, False])
def test_without_a_terminal(idle: Client, capsys: Captured, as_json: bool) -> None:
    """The error names the option of kubectl that gives one."""
    assert run(idle, "status --live", as_json=as_json) is ExitStatus.WRONG_USAGE
    assert "--live needs a terminal" in capsys.readouterr().err


def test_a_terminal_without_a_cursor_is_refused(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Control sequences would be printed as text."""
    monkeypatch.setenv("TERM", "dumb")
    context = context_for(idle)._replace(take_screen=whole_screen)
    with pytest.raises(WrongUsage, match="a terminal that can move the cursor"):
        show_live(context)


@pytest.mark.parametrize("no_colour", ["", "1"])
def test_colours_can_be_switched_off(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, no_colour: str
) -> None:
    """With NO_COLOR. Bold text is no colour."""
    monkeypatch.setenv("NO_COLOR", no_colour)
    Screen().show([Line("a", RED), Line("b", BOLD)])
    shown = capsys.readouterr().out
    assert ("\x1b[31m" in shown) is (no_colour == "")
    assert "\x1b[1mb" in shown
