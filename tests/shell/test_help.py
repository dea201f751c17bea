"""The help of a command is its method's docstring."""

import errno
import inspect
import re
import tempfile
from unittest import mock

import pytest

from raftudp import Client
from raftudp.cli.main import TASKS
from raftudp_shell.parsing.arguments import CommandCall, parse
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.shell import Shell
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import with_keys
from tests.shell.fake_processes import FakeProcessManager
from tests.shell.running import Captured, printed, run

TREE = command_tree(with_start=True)


@pytest.mark.parametrize("name", TREE.children)
def test_each_help_has_an_example_and_fits_a_screen(
    idle: Client, name: str, capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    docstring = inspect.getdoc(getattr(Shell, f"do_{name}"))
    example = parse(TREE, docstring.rpartition("\nExample: ")[2])
    assert isinstance(example, CommandCall) and example.command.words[0] == name
    monkeypatch.setenv("COLUMNS", "80")
    for word in ("", *TREE.children[name].children):
        text = printed(capsys, idle, f"help {name} {word}", processes=FakeProcessManager())
        lines = text.splitlines()
        assert len(lines) < 24 and max(map(len, lines)) <= 80, text
        if not word or f"Example: {name} " in text:
            assert lines[-1].startswith(f"Example: {name} {word}".strip())
        assert word or " ".join(docstring.split()) in " ".join(text.split())


def test_the_prompt_says_where_a_command_of_the_program_runs(
    idle: Client, capsys: Captured
) -> None:
    names = {name for names in TASKS.values() for name in names}
    for name in (one for one in names if not any(own.startswith(one) for own in TREE.children)):
        run(idle, f"help {name}")
        assert f"'raftudp {name} ...' in another terminal" in capsys.readouterr().err


@pytest.mark.parametrize("topic", [" ".join(one.words) for one in TREE.commands() if one.words[1:]])
def test_each_subcommand_has_its_own_example(idle: Client, topic: str, capsys: Captured) -> None:
    text = printed(capsys, idle, f"help {topic}").partition("\nExample: ")[2]
    example = parse(TREE, text.strip().removeprefix("raftudp "))
    assert isinstance(example, CommandCall) and " ".join(example.command.full_words) == topic


def test_the_example_of_a_transaction_works(idle: Client, capsys: Captured) -> None:
    text = printed(capsys, idle, "help submit transaction").partition("\nExample: ")[2]
    assert run(one_replica(), "put colour red", text.strip()) == 0


def test_help_recommends_no_command_that_this_shell_lacks(idle: Client, capsys: Captured) -> None:
    tree = command_tree(with_start=False)
    missing = TREE.children.keys() - tree.children.keys()
    for command in tree.commands():
        text = printed(capsys, idle, f"help {' '.join(command.words)}")
        assert not missing.intersection(re.findall(r"'(\w+)", text)), text


def test_the_help_of_compare_recommends_no_write(idle: Client, capsys: Captured) -> None:
    text = printed(capsys, idle, "help compare")
    assert "'store'" in text and "submit" not in text


@pytest.mark.parametrize("line", ["help clear", "clear --help", "clear ?"])
def test_clear_has_help(idle: Client, line: str, capsys: Captured) -> None:
    assert run(idle, line) == 0
    assert "clear the screen" in capsys.readouterr().out


def test_help_begins_with_the_basic_commands(idle: Client, capsys: Captured) -> None:
    text = printed(capsys, idle, "help", processes=FakeProcessManager())

    described, _, rare = text.partition("After a loss of data: ")
    assert re.findall(r"(?m)^\w+", described)[:5] == ["status", "store", "stop", "get", "put"]
    assert "recover" in rare and "recover" not in described


def test_store_with_only_a_prefix_shows_the_form_that_works(idle: Client, capsys: Captured) -> None:
    assert run(idle, "store 'my app/'") == 1
    advised = capsys.readouterr().err.splitlines()[-1]

    cluster = with_keys({b"my app/colour": b"red"})
    assert "my app/colour" in printed(capsys, cluster, advised)


@pytest.mark.parametrize(
    ("place", "advice"),
    [
        ("shell of up", "'raftudp logs' alone shows all replicas"),
        ("beside up", "'raftudp logs' alone shows all replicas"),
        ("pod", "or 'kubectl logs ss-1'?"),
        ("host", "or 'raftudp logs FILE...'?"),
    ],
)
def test_logs_at_the_prompt_names_the_command_of_this_place(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch, place: str, advice: str
) -> None:
    monkeypatch.setattr("raftudp.common.connection.is_up_running", lambda: place == "beside up")
    if place == "pod":
        monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "kubernetes.invalid")
    processes = FakeProcessManager() if place == "shell of up" else None

    run(idle, "logs ss-1", processes=processes)

    told = capsys.readouterr().err
    assert advice in told and "Did you mean 'log ss-1'" in told
    assert ("'up'" in told) is place.endswith("up")


def test_store_dump_offers_servers(idle: Client, capsys: Captured) -> None:
    rows = printed(capsys, idle, "store dump ?").partition("Usage")[0]
    assert "ss-1" in rows


@pytest.mark.parametrize("arguments", ["", "leader", "leader greeting"])
def test_store_dump_is_the_same_as_store(capsys: Captured, arguments: str) -> None:
    cluster = one_replica()
    printed(capsys, cluster, "put greeting hello", "put other 1")

    dumped = printed(capsys, cluster, f"store dump {arguments}")

    assert "hello" in dumped
    assert dumped == printed(capsys, cluster, f"store {arguments}")


@pytest.mark.parametrize("line", ["help", "help store"])
def test_help_shows_store_dump(idle: Client, capsys: Captured, line: str) -> None:
    assert "store dump [NAME]" in printed(capsys, idle, line)


@pytest.mark.parametrize("code", [errno.EROFS, errno.EACCES])
def test_an_export_to_a_read_only_folder_names_another_one(
    idle: Client, capsys: Captured, code: int
) -> None:
    refusal = OSError(code, "refused")
    with mock.patch("raftudp_shell.running.commands.export.whole_file", side_effect=refusal):
        assert run(idle, "export app/ --file keys.jsonl") == 1
        assert f"such as {tempfile.gettempdir()}" in capsys.readouterr().err

        with mock.patch.object(tempfile, "gettempdir", side_effect=FileNotFoundError):
            assert run(idle, "export app/ --file keys.jsonl") == 1
        assert "leave out --file" in capsys.readouterr().err
