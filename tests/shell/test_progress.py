"""The spinner shares the terminal with notes."""

import io
import threading
from contextlib import redirect_stderr

import pytest

from raftudp_shell.printing import output as output_module
from raftudp_shell.printing.output import Output

ERASE_LINE = "\x1b[2K"


class Screen(io.StringIO):
    def __init__(self) -> None:
        super().__init__()
        self.has_spinner = threading.Event()

    def isatty(self) -> bool:
        return True

    def write(self, text: str) -> int:
        count = super().write(text)
        if "waiting" in text:
            self.has_spinner.set()
        return count


def test_a_note_erases_the_spinner_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(output_module, "PROGRESS_DELAY_S", 0)
    with redirect_stderr(Screen()) as screen:
        output = Output()
        with output.progress("waiting"):
            screen.has_spinner.wait()
            output.note("created")
    assert f"{ERASE_LINE}created" in screen.getvalue()
