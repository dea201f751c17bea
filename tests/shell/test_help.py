"""The help of a command is its method's docstring."""

from __future__ import annotations

import inspect
import re

import pytest

from raftudp.cli.main import TASKS
from raftudp_shell.parsing.arguments import CommandCall, parse
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.shell import Shell
from tests.shell.fakes import Captured, FakeCluster, FakeProcessManager, printed, run

TREE = command_tree(with_start=True)


@pytest.mark.parametrize("name", TREE.children)
def test_each_help_has_an_example_and_fits_a_screen(
    name: str, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    docstring = inspect.getdoc(getattr(Shell, f"do_{name}"))
    example = parse(TREE, docstring.rpartition("\nExample: ")[2])
    assert isinstance(example, CommandCall) and example.command.words[0] == name
    monkeypatch.setenv("COLUMNS", "80")
    for word in ("", *TREE.children[name].children):
        text = printed(capsys, FakeCluster(), f"help {name} {word}", processes=FakeProcessManager())
        lines = text.splitlines()
        assert len(lines) < 24 and max(map(len, lines)) <= 80, text
        if not word or f"Example: {name} " in text:
            assert lines[-1].startswith(f"Example: {name} {word}".strip())
        assert word or " ".join(docstring.split()) in " ".join(text.split())


def test_the_prompt_says_where_a_command_of_the_program_runs(capsys: Captured) -> None:
    names = {name for names in TASKS.values() for name in names}
    for name in (one for one in names if not any(own.startswith(one) for own in TREE.children)):
        run(FakeCluster(), f"help {name}")
        assert f"'raftudp {name} ...' in another terminal" in capsys.readouterr().err


@pytest.mark.parametrize("topic", [" ".join(one.words) for one in TREE.commands() if one.words[1:]])
def test_each_subcommand_has_its_own_example(topic: str, capsys: Captured) -> None:
    text = printed(capsys, FakeCluster(), f"help {topic}").partition("\nExample: ")[2]
    example = parse(TREE, text.strip().removeprefix("raftudp "))
    assert isinstance(example, CommandCall) and " ".join(example.command.full_words) == topic


def test_the_example_of_a_transaction_works(capsys: Captured) -> None:
    text = printed(capsys, FakeCluster(), "help submit transaction").partition("\nExample: ")[2]
    assert run(FakeCluster(), "put colour red", text.strip()) == 0


def test_help_recommends_no_command_that_this_shell_lacks(capsys: Captured) -> None:
    tree = command_tree(with_start=False)
    missing = TREE.children.keys() - tree.children.keys()
    for command in tree.commands():
        text = printed(capsys, FakeCluster(), f"help {' '.join(command.words)}")
        assert not missing.intersection(re.findall(r"'(\w+)", text)), text


def test_the_help_of_compare_recommends_no_write(capsys: Captured) -> None:
    text = printed(capsys, FakeCluster(), "help compare")
    assert "'store'" in text and "submit" not in text


@pytest.mark.parametrize("line", ["help clear", "clear --help", "clear ?"])
def test_clear_has_help(line: str, capsys: Captured) -> None:
    assert run(FakeCluster(), line) == 0
    assert "clear the screen" in capsys.readouterr().out
