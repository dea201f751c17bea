"""What `raftudp --help` and the help of each subcommand say."""

import re
import shlex
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from raftudp.cli.administration import destination
from raftudp.cli.dispatch import is_for_shell, program
from raftudp.cli.main import COMMANDS, main
from raftudp.common.connection import recorded
from raftudp.common.program import run
from raftudp_shell.program.options import WrongSettings
from raftudp_shell.program.shell_program import main as shell_command


def examples_of(command: click.Command, name: str) -> list[list[str]]:
    """The words of each example in a help text that is 80 columns wide."""
    text = CliRunner().invoke(command, ["--help"], terminal_width=80).output
    assert max(map(len, text.splitlines())) <= 80
    _, found, tail = text.partition("Example")
    assert found, f"{name} --help has an example"
    lines = tail.partition("\n\n")[0].replace("\\\n", " ").splitlines()[1:]
    return [shlex.split(line.partition("| ")[2] or line) for line in lines]


@pytest.mark.parametrize("name", COMMANDS)
def test_examples_can_be_copied(name: str, tmp_path: Path) -> None:
    """Lines end where a shell goes on, and every option is there and rightly used."""
    command = main.get_command(click.Context(main), name)
    assert command is not None
    for words in examples_of(command, name):
        first, *arguments = words[1:]
        assert first == name
        with recorded("ss-0=127.0.0.1:9", tmp_path, tmp_path):  # an example may rely on `up`
            command.make_context(name, arguments)


@pytest.mark.parametrize("command", [main, shell_command])
@pytest.mark.parametrize(("words", "told"), [(["-h"], "Usage: it "), (["--version"], ", version ")])
def test_both_programs_take_the_usual_options(
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    command: click.Command,
    words: list[str],
    told: str,
) -> None:
    """`-h` stands for `--help`, of a subcommand too, and nothing else has to be given."""
    monkeypatch.setattr("raftudp.common.standard_streams._guard_streams", lambda: None)
    monkeypatch.setattr("sys.argv", ["it", *words])
    with pytest.raises(SystemExit) as ended:
        run(command, "it")
    assert ended.value.code == 0
    assert told in capsys.readouterr().out


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("serv", "'serve'"), ("bakup", "'backup'"), ("stauts", "'status'"), ("stat", "'status'")],
)
def test_a_misspelt_command_gets_a_suggestion(typed: str, meant: str) -> None:
    """Also if it is a command of the shell."""
    done = CliRunner().invoke(main, [typed])
    assert done.exit_code == 2
    assert done.stderr.endswith(f"'{typed}' is unknown. Did you mean {meant}?\n")


def test_the_help_lists_each_subcommand_once_and_up_first() -> None:
    text = CliRunner().invoke(main, ["--help"], terminal_width=80).output
    listed = re.findall(r"^  (\w[\w-]*)  ", text, re.MULTILINE)
    assert listed[:2] == ["up", "shell"]
    assert sorted(name for name in listed if not is_for_shell(name)) == sorted(COMMANDS)


def test_subcommands_keep_their_meaning() -> None:
    """No command of the shell takes the name of one."""
    assert not any(map(is_for_shell, COMMANDS))


@pytest.mark.parametrize("name", ["lock", "backup", "init"])
def test_help_explains_a_subcommand(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    """The shell would take `lock` for the beginning of `locks`."""
    monkeypatch.setattr("raftudp.common.standard_streams._guard_streams", lambda: None)
    monkeypatch.setattr("sys.argv", ["raftudp", "help", name])
    with pytest.raises(SystemExit) as ended:
        program()
    assert not ended.value.code
    assert capsys.readouterr().out.startswith(f"Usage: raftudp {name} ")


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("qqqqqq", "No such command 'qqqqqq'"),
        ("keygen --key-file key", "--key-file needs --application"),
        ("keygen --application new", "--application needs the cluster key"),
        ("keygen --application --key-file key secret:a/b", "--application writes no Secret"),
        ("up --no-shell -c status", "--no-shell and -c can't be used together"),
        ("up --machine no_module:Bank", "--machine: "),
    ],
)
def test_wrong_usage_creates_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, text: str
) -> None:
    """The error says what is wrong."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.path", list(sys.path))  # `--machine` adds the working directory
    done = CliRunner().invoke(main, line.split())
    assert done.exit_code == 2 and text in done.stderr
    assert not done.stdout and not any(tmp_path.iterdir())


def test_no_backup_is_written_to_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    """A restore would save the previous data where nobody can get it back."""
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    with pytest.raises(WrongSettings, match="not done: standard output is a terminal"):
        destination(Path("-"), "not done")


def test_the_help_imports_no_subcommand(monkeypatch: pytest.MonkeyPatch) -> None:
    """That would take three times as long as a `get`."""
    monkeypatch.setattr("raftudp.cli.main.import_module", pytest.fail)
    assert "Create the key of a cluster." in CliRunner().invoke(main, ["--help"]).output
