"""What `raftudp completion` offers without a cluster."""

import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp.cli.main import main


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").mkdir()
    (tmp_path / "key").touch()


def offered(shell: str, line: str, word: str = "") -> list[str]:
    done = CliRunner().invoke(main, ["completion", shell, f"--line={line}", f"--word={word}"])
    assert done.exit_code == 0, done.output
    return done.stdout.splitlines()


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("raftudp get a --key-file k", ["key"]),
        ("raftudp --marker=d", ["--marker=data/"]),
        ("raftudp timeline ", ["data/", "key"]),
        ("raftudp import ", ["data/", "key"]),
        ("raftudp export --format js", ["json", "jsonl"]),
        ("raftudp get a --timeout ", []),
        ("raftudp --servers ", []),
        ("raftudp shell --json sto", ["store", "stop"]),
        ("raftudp get ", []),
    ],
)
def test_what_fits_is_offered(line: str, expected: list[str]) -> None:
    """Files, formats and commands. Keys and servers need a cluster."""
    assert sorted(offered("fish", line)) == sorted(expected)


def test_the_servers_of_the_environment_are_offered(monkeypatch: pytest.MonkeyPatch) -> None:
    """They are not asked."""
    monkeypatch.setenv("RAFTUDP_SERVERS", "ss-0=127.0.0.1:9")
    assert offered("fish", "raftudp --servers s") == ["ss-0=127.0.0.1:9"]


@pytest.mark.parametrize("quote", ["", "'", '"'])
def test_bash_expands_nothing_in_a_completed_word(quote: str) -> None:
    """Inside each kind of quotes, and without them."""
    name = "odd 'a' \"b\" $HOME `true` \\ !c *"
    Path(name).touch()
    (word,) = offered("bash", f"raftudp import {quote}o", "o")
    command = ["bash", "-c", f"printf %s {quote}{word}{quote}"]
    assert subprocess.check_output(command, text=True) == name


def test_an_unknown_login_shell_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """It names those that work."""
    monkeypatch.setenv("SHELL", "/bin/tcsh")
    done = CliRunner().invoke(main, ["completion"])
    assert done.exit_code == 2 and "name one of bash, zsh, fish" in done.stderr


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_a_script_can_follow_a_line_without_a_newline(shell: str) -> None:
    script = CliRunner().invoke(main, ["completion", shell]).stdout

    earlier, comment, *_ = f"alias x=y{script}".splitlines()

    assert earlier == "alias x=y"
    assert comment.startswith("# ") and "raftudp" in comment
