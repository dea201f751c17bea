"""Commands from a file or pipe, in the encodings that editors use."""

import pytest
from click.testing import CliRunner

from raftudp.errors import ConfigurationError
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.program.options import client_addresses
from raftudp_shell.program.shell_program import main
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of
from tests.shell.running import Captured, run_commands, run_piped

TEXT = "submit write año “1”\r\n# naïve\r\nsubmit write b 2"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_command_files_are_read_as_editors_save_them(encoding: str, line_end: str) -> None:
    """Keys and values are the text from the editor, in any of these encodings."""
    data = TEXT.replace("\r\n", line_end).encode(encoding)
    status, values = run_piped(data)
    assert status is ExitStatus.DONE
    assert values == {"año".encode(): "“1”".encode(), b"b": b"2"}


def test_a_legacy_code_page_writes_no_other_key(capsys: Captured) -> None:
    """The error names the line, which is not run. With --encoding it has the right text."""
    status, values = run_piped(TEXT.encode("cp1252"), keep_going=True)
    assert (status, values) == (ExitStatus.WRONG_USAGE, {b"b": b"2"})
    error = " ".join(capsys.readouterr().err.split())
    assert "line 1: the line was not run: character 15 is not UTF-8 (byte 0xF1)" in error
    assert "--encoding cp1252" in error
    status, values = run_piped(TEXT.encode("cp1252"), "cp1252")
    assert values == {"año".encode(): "“1”".encode(), b"b": b"2"}


def test_utf_16_without_a_mark_has_one_error(capsys: Captured) -> None:
    """Not one for each line."""
    status, values = run_piped(TEXT.encode("utf-16-le"))
    assert (status, values) == (ExitStatus.WRONG_USAGE, {})
    assert capsys.readouterr().err.count("UTF-16 without a byte-order mark") == 1


def test_invisible_characters_are_named(capsys: Captured) -> None:
    """A non-breaking space between words, and colour codes from the output of another program."""
    data = "submit\xa0read a\n\x1b[32mstatus\x1b[0m\nstop ss-1\u200b\n".encode()
    assert run_piped(data, keep_going=True)[0] is ExitStatus.WRONG_USAGE
    error = " ".join(capsys.readouterr().err.split())
    assert "(it contains a non-breaking space (U+00A0))" in error
    assert "(it contains a colour code (escape sequence))" in error
    assert "(it contains a zero-width space (U+200B))" in error


def test_a_value_can_have_any_character() -> None:
    """No character is removed or replaced."""
    value = "a\xa0\ufeff\x1b[1mb"
    assert run_piped(f"submit write k {value}\n".encode())[1] == {b"k": value.encode()}


def test_pasted_servers() -> None:
    """Line ends, all kinds of spaces and a trailing comma are ignored."""
    assert client_addresses("10.0.0.1:1,\r\n\xa010.0.0.2:2 ,\n") == {
        "10.0.0.1:1": None,
        "10.0.0.2:2": None,
    }
    assert client_addresses("a = 10.0.0.1:1\nb=10.0.0.2:2,") == {
        "10.0.0.1:1": "a",
        "10.0.0.2:2": "b",
    }
    with pytest.raises(ConfigurationError, match="a typographic quotation mark"):
        client_addresses("“10.0.0.1:1”")


def test_a_command_after_the_options() -> None:
    """It can have options of its own. It runs after the commands of -c."""
    options = ["--servers", "127.0.0.1:9", "-c", "help exit"]
    result = CliRunner().invoke(main, [*options, "status", "ss-0", "--live"])
    assert result.exit_code == ExitStatus.WRONG_USAGE
    assert result.stdout.startswith("exit  leave the shell")
    assert "command 2: --live shows all servers: leave out the name" in result.stderr
    result = CliRunner().invoke(main, [*options, "help", "two words"])
    assert "'two words' is unknown" in result.stderr
    assert result.stdout.startswith("exit  leave the shell")


def test_the_error_of_a_single_command_has_no_number() -> None:
    """There is no other command that could be meant."""
    result = CliRunner().invoke(main, ["--servers", "127.0.0.1:9", "statsu"])
    assert result.stderr.startswith("Error: 'statsu' is unknown. Did you mean 'status'")


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        ("get a", ExitStatus.DONE),
        ("put a 2 --new", ExitStatus.FAILED),
        ("statsu", ExitStatus.WRONG_USAGE),
    ],
)
def test_stop_on_error_ends_with_the_status_of_the_first_failure(
    capsys: Captured, second: str, expected: ExitStatus
) -> None:
    cluster = one_replica()
    commands = ["put a 1", second, "del a"]

    status = run_commands(cluster, *commands, stop_on_error=True)

    has_failed = expected is not ExitStatus.DONE
    assert status is expected
    assert (b"a" in values_of(cluster)) == has_failed
    assert ("nothing was run from command 3 on" in capsys.readouterr().err) == has_failed
