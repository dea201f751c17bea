"""Commands with several lines, from a pipe or a file."""

from functools import partial

import pytest

from raftudp_shell.parsing import command_lines
from raftudp_shell.printing.command_results import ExitStatus
from tests.shell import running
from tests.shell.running import Captured

run_piped = partial(running.run_piped, precious=b"1")


@pytest.mark.parametrize("quote", ["'", '"'])
def test_a_value_in_quotes_can_have_several_lines(capsys: Captured, quote: str) -> None:
    """None of them is run as a command. Errors after it name the right line."""
    data = f"put notes {quote}to clean up:\ndel precious\n\n# it is all{quote}\r\nget x y\n"
    status, values = run_piped(data.replace("it is", "that is").encode())
    assert values == {b"precious": b"1", b"notes": b"to clean up:\ndel precious\n\n# that is all"}
    assert capsys.readouterr().err.startswith("line 5: unexpected argument 'y'")
    assert status is ExitStatus.WRONG_USAGE


def test_nothing_is_run_after_an_unclosed_quote(capsys: Captured) -> None:
    """The value may contain what looks like commands."""
    data = b"put a 1\nput notes 'to clean up:\ndel precious\nput b 2\n"
    status, values = run_piped(data)
    assert (status, values) == (ExitStatus.WRONG_USAGE, {b"precious": b"1", b"a": b"1"})
    error = capsys.readouterr().err
    assert error.startswith("line 2: the quote ' is not closed; the lines after it were not run")
    assert error.count("\n") == 1


def test_an_unclosed_quote_is_not_read_for_ever(
    monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    """No command is that long."""
    monkeypatch.setattr(command_lines, "CHARACTERS_MAXIMUM", 20)
    data = b"put notes 'a\n" + b"del precious\n" * 5 + b"'\ndel precious\n"
    status, values = run_piped(data)
    assert (status, values) == (ExitStatus.WRONG_USAGE, {b"precious": b"1"})


def test_quotes_in_comments_and_words_open_nothing() -> None:
    """Only a word that begins with a quote can go on."""
    data = b"  # don't\nput a it's\nput b 5\"\nput c \\\n"
    status, values = run_piped(data)
    assert status is ExitStatus.DONE
    assert values == {b"precious": b"1", b"a": b"it's", b"b": b'5"', b"c": b"\\"}


def test_a_line_in_another_encoding_spoils_the_whole_command(capsys: Captured) -> None:
    """The other lines of its value are not run."""
    data = "put notes 'a\naño\ndel precious'\nput b 2\n".encode("cp1252")
    status, values = run_piped(data, keep_going=True)
    assert (status, values) == (ExitStatus.WRONG_USAGE, {b"precious": b"1", b"b": b"2"})
    assert "line 1: the line was not run: in line 2 of this command, ch" in capsys.readouterr().err
