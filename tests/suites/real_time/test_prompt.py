"""Parts of the prompt. `integration/test_prompt.py` tests it in a terminal emulator."""

import os
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.reading.prompt.editing_mode import editing_mode
from raftudp_shell.reading.prompt.editor import LineEditor
from raftudp_shell.reading.prompt.history import (
    ENTRIES_MAXIMUM,
    ENTRY_CHARACTERS_MAXIMUM,
    VARIABLE,
    SharedHistory,
)
from raftudp_shell.reading.prompt.keyboard import Keyboard
from raftudp_shell.reading.prompt.suggestions import Suggestions
from raftudp_shell.reading.prompt.terminal import PromptTerminal
from tests.in_memory_blocking_client import connect
from tests.shell.clusters import with_keys
from tests.shell.running import context_for

# What a terminal sends for each key.
UP = "\x1b[A"
DOWN = "\x1b[B"
APPLICATION_LEFT = "\x1bOD"
"""The left arrow, as a terminal sends it in application mode."""
META_F5 = "\x1b[15;9~"
ALT_B = "\x1bb"
ALT_F = "\x1bf"
ESCAPE = "\x1b"
BACKSPACE = "\x7f"
CTRL_SPACE = "\x00"
CTRL_A = "\x01"
CTRL_D = "\x04"
CTRL_E = "\x05"
CTRL_F = "\x06"
CTRL_G = "\x07"
CTRL_K = "\x0b"
CTRL_R = "\x12"
CTRL_V = "\x16"
CTRL_W = "\x17"
CTRL_Y = "\x19"

# What it sends when its window gets the focus, and around pasted text.
FOCUS_IN = "\x1b[I"
PASTE_START = "\x1b[200~"
PASTE_END = "\x1b[201~"

Editing = tuple[LineEditor, int]


@pytest.fixture(autouse=True)
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The history file, in an empty home directory."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv(VARIABLE, "~/lines")
    for name in ("INPUTRC", "EDITRC", "XDG_STATE_HOME"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path / "lines"


@contextmanager
def suggesting() -> Iterator[Suggestions]:
    with connect(with_keys({b"alpha": b"1"})) as client:
        lookups = context_for(client).lookups
        yield Suggestions(command_tree(with_start=True), lambda: lookups)


def saved() -> list[str]:
    return list(SharedHistory(pytest.fail).load_history_strings())[::-1]


@contextmanager
def editing() -> Iterator[Editing]:
    """An editor, and the other side of its terminal."""
    ours, theirs = os.openpty()
    with (
        os.fdopen(ours),
        os.fdopen(theirs) as stream,
        pytest.MonkeyPatch.context() as patch,
        suggesting() as suggestions,
    ):
        patch.setattr(sys, "stdin", stream)
        patch.setattr(sys, "stdout", stream)
        terminal = PromptTerminal()
        editor = LineEditor(terminal, Keyboard(theirs), SharedHistory(pytest.fail), suggestions)
        with terminal.taken(), closing(editor):
            yield editor, ours


def test_keys(file: Path) -> None:
    """They do what they do with readline, with each supported version of the library."""
    file.write_text("get old\nget new\n")
    with editing() as (editor, terminal):
        for keys, line in {
            "ge\tal\t--js\t": "get alpha --json ",
            f"a b{CTRL_W}{CTRL_A}{CTRL_Y}": "ba ",
            f"get{CTRL_SPACE} a": "get a",
            f"one two{ALT_B}{CTRL_K}": "one ",
            f"ab{APPLICATION_LEFT}{CTRL_D}": "a",
            f"a{CTRL_V}\tb": "a\tb",
            f"a{META_F5}{FOCUS_IN}b": "ab",
            f"{UP}{UP}{DOWN}": "get new",
            f"{CTRL_R}old": "get old",
            f"{CTRL_R}old{CTRL_E}er": "get older",
            f"a{CTRL_R}old{CTRL_G}": "a",
            f"{PASTE_START}put a 'b\r\tc'{PASTE_END}": "put a 'b\n\tc'",
        }.items():
            os.write(terminal, f"{keys}\r".encode())
            assert editor.read("> ") == line


@pytest.mark.parametrize(
    ("mode", "keys", "line"),
    [
        ("emacs", CTRL_R, ""),
        ("emacs", f"get x{CTRL_R}", "get x"),
        ("emacs", f"{CTRL_R}{CTRL_R}", "del old"),
        ("emacs", f"{CTRL_R}et ne", "get new"),
        ("emacs", f"{CTRL_R}putzz", "put a b"),
        ("emacs", f"{CTRL_R}o{BACKSPACE}new", "get new"),
        ("emacs", f"{CTRL_R}get{CTRL_R}", "get a"),
        ("emacs", f"typed{CTRL_R}get{CTRL_R}{CTRL_G}!", "typed!"),
        ("emacs", f"{CTRL_R}put{DOWN}", "get a"),
        ("emacs", f"{CTRL_R}put{CTRL_F}X", "pXut a b"),
        ("emacs", f"{CTRL_R}put{ALT_F}X", "putX a b"),
        ("emacs", f"{CTRL_R}{PASTE_START}a b{PASTE_END}", "put a b"),
        ("vi", f"{ESCAPE}/old\rAer", "del older"),
        ("vi", f"{ESCAPE}/get\rn", "get a"),
        ("vi", f"{ESCAPE}/get\rnN", "get new"),
        ("vi", f"{CTRL_R}put{ESCAPE}Ac", "put a bc"),
    ],
)
def test_the_search(file: Path, mode: str, keys: str, line: str) -> None:
    """Enter runs the line that is shown, and not the result of an earlier search."""
    file.write_text("del old\nput a b\nget a\nget new\n")
    file.with_name(".inputrc").write_text(f"set editing-mode {mode}")
    with editing() as (editor, terminal):
        os.write(terminal, f"{CTRL_R}old\r{keys}\r".encode())
        assert [editor.read("> "), editor.read("> ")] == ["del old", line]


def test_a_key_that_fails_keeps_the_line(monkeypatch: pytest.MonkeyPatch) -> None:
    """A bug in the handler of a key does not end the session."""
    monkeypatch.setattr(LineEditor, "_tab", lambda *_: 1 / 0)
    with editing() as (editor, terminal):
        os.write(terminal, b"get a\tb\r")
        assert editor.read("> ") == "get ab"


def test_a_script_that_sends_single_keys_gets_no_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    """It would take `[--revision N]` for the word of the result that it waits for."""
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr("raftudp_shell.reading.prompt.editor.HINT_DELAY_S", 600)

    def type_slowly() -> bytes:
        output = b""
        for key in b"get a\r":
            output += os.read(terminal, 1000)
            os.write(terminal, bytes([key]))
        return output

    with editing() as (editor, terminal), ThreadPoolExecutor() as pool:
        os.read(terminal, 1000)  # the sequence that turns bracketed paste on
        typed = pool.submit(type_slowly)
        assert editor.read("> ") == "get a"
        assert typed.result() == b"> get a"


def test_typing_does_not_wait_for_a_completion(monkeypatch: pytest.MonkeyPatch) -> None:
    """The lookup does not end before the next key is shown."""
    is_shown = threading.Event()

    def look_up(*_: object) -> list[object]:
        os.write(terminal, b"bc")
        is_shown.wait()
        return []

    def press_enter() -> None:
        output = b""
        while b"bc" not in output:
            output += os.read(terminal, 1000)
        is_shown.set()
        os.write(terminal, b"\r")

    monkeypatch.setattr(Suggestions, "completions", look_up)
    with editing() as (editor, terminal):
        threading.Thread(target=press_enter, daemon=True).start()
        os.write(terminal, b"get a\t")
        assert editor.read("> ") == "get abc"


OF_REVERT = (
    "[--keep-lease] [--permanent] [--ttl TIME]"
    " [--prefix] [--until N] [--skip-expiring] [--dry-run] [--yes]"
)


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("rev", None),
        ("rev ", f"KEY REVISION {OF_REVERT}"),
        ("revert 'a b", None),
        ("revert 'a b'", f" REVISION {OF_REVERT}"),
        ("member ", "remove|add"),
        ("leader", " [transfer]"),
        ("watch a --count ", "N"),
        ("watch a --count 3 ", "[--changes]"),
        ("put a --file ", "FILE"),
        ("nonsense ", None),
    ],
)
def test_hints(line: str, hint: str | None) -> None:
    """They name only what is still missing or possible."""
    with suggesting() as suggestions:
        assert suggestions.hint(line) == hint


@pytest.mark.parametrize(
    "content",
    [
        "put a 'é\nget C:\\040\n".encode(),
        "\ufeffput a 'é\r\nget C:\\040".encode(),
        "_HiStOrY_V2_\nput\\040a\\040'é\nget\\040C:\\134040\n".encode(),
        b"_HiStOrY_V2_\nput\\040a\\040'\\M-C\\M-)\nget\\040C:\\\\040\n",
    ],
)
def test_files_of_readline_and_libedit(file: Path, content: bytes) -> None:
    """They open, keep their entries when one is added, and become private."""
    file.write_bytes(content)
    old = ["put a 'é", "get C:\\040"]
    new = "put b '\\040\n\n\t\udcff'"
    assert saved() == old
    SharedHistory(pytest.fail).add(new)
    assert saved() == [*old, new]
    assert file.stat().st_mode & 0o777 == 0o600


def test_shells_that_write_and_shorten_the_file_at_once(
    file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the oldest entries are lost. A very long one is not saved."""
    monkeypatch.setattr("raftudp_shell.reading.prompt.history.LOCK_WAIT_S", 600)
    file.write_text("old\n" * ENTRIES_MAXIMUM)
    lines = [*map(str, range(40)), "x" * ENTRY_CHARACTERS_MAXIMUM]
    with ThreadPoolExecutor(4) as pool:
        entered = [*lines, f"{lines[-1]}x"]
        list(pool.map(lambda line: (saved(), SharedHistory(pytest.fail).add(line)), entered))
    assert set(saved()) == {"old", *lines}
    assert file.read_text().count("\n") == ENTRIES_MAXIMUM


def test_an_empty_variable_turns_it_off(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The session still has its history."""
    monkeypatch.setenv(VARIABLE, "")
    history = SharedHistory(pytest.fail)
    history.add("get a")
    assert history.get_strings() == ["get a"] and not list(tmp_path.iterdir())


@pytest.mark.parametrize(("name", "count"), [(VARIABLE, 1), ("HOME", 0)])
def test_a_file_that_cannot_be_written(
    file: Path, monkeypatch: pytest.MonkeyPatch, name: str, count: int
) -> None:
    """A chosen file gets one warning. A home that can't be written, as in a pod, gets none."""
    file.touch()
    monkeypatch.delenv(VARIABLE)
    monkeypatch.setenv(name, str(file / "below"))
    warnings: list[str] = []
    history = SharedHistory(warnings.append)
    history.add("get a")
    history.add("get b")
    assert len(warnings) == count and saved() == []


@pytest.mark.parametrize(
    ("name", "content", "mode"),
    [
        (".inputrc", "\ufeff Set editing-mode VI\r\n", "VI"),
        (".inputrc", "# set editing-mode vi", "EMACS"),
        (".inputrc", "$include ~/.inputrc\n$include ~/vi", "VI"),
        (".inputrc", "$if Bash\nset editing-mode vi\n$endif", "EMACS"),
        (".inputrc", "$if Bash\n$else\nset editing-mode vi\n$endif", "VI"),
        (".inputrc", "$if Python\nset editing-mode vi\n$endif", "VI"),
        (".editrc", "bind -v", "VI"),
    ],
)
def test_the_editing_mode(tmp_path: Path, name: str, content: str, mode: str) -> None:
    """It is the one that readline or libedit would have."""
    (tmp_path / "vi").write_text("set editing-mode vi")
    (tmp_path / name).write_bytes(content.encode())
    assert editing_mode().name == mode
