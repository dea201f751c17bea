"""No progress is shown while a pipe or a terminal is read, because it would erase a question."""

import os
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Thread
from typing import Any, NoReturn
from unittest import mock
from unittest.mock import MagicMock, Mock

import click
import pytest

from raftudp import Client, NotDone
from raftudp.cli import restore, up, work_display
from raftudp.common.user_files import is_pipe_or_terminal
from raftudp.common.waiting_files import open_input
from raftudp.operations.administration.backup_file import BackupWriter
from raftudp.operations.administration.backup_places import InMemory
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.program.without_cluster import run_without_cluster
from raftudp_shell.running.commands import export, why
from raftudp_shell.running.signals import Ended
from raftudp_shell.shell import Shell
from tests.in_memory_cluster import one_replica
from tests.operations.administration.backup_source import stream
from tests.shell.clusters import values_of
from tests.shell.running import Captured, context_for, failing, run_commands
from tests.shell.slow_input import ProgressMessages, pipe_with, slow_standard_input

REASON = "no server answers"
CTRL_D = b"\x04"
DATA = b"a=1\n"
COMMANDS = ("put a --file", "submit write a --file", "call --file", "ask --file", "import --yes")


@pytest.fixture
def messages(monkeypatch: pytest.MonkeyPatch) -> ProgressMessages:
    monkeypatch.setattr(why, "reason_to_wait", lambda _: REASON)
    return ProgressMessages(monkeypatch)


@contextmanager
def failing_slowly(messages: ProgressMessages) -> Iterator[list[list[str]]]:
    """Requests fail after a long wait. Yields the messages that were shown before each one."""
    shown_before = []

    def fail(*_arguments: object, **_options: object) -> NoReturn:
        shown_before.append(list(messages.shown))
        messages.wait()
        raise NotDone(REASON)

    with mock.patch.multiple(Client, put=fail, get=fail, call=fail, ask=fail, read_page=fail):
        yield shown_before


def check_message_follows_input(shown_before: list[str], messages: ProgressMessages) -> None:
    assert shown_before == []
    plain, explained = messages.shown
    assert plain.startswith("waiting for an answer to ")
    assert explained == f"{plain}\n{REASON}"


def file_with(directory: Path, data: bytes) -> int:
    path = directory / "input"
    path.write_bytes(data)
    return os.open(path, os.O_RDONLY)


def backup_bytes() -> bytes:
    backup = InMemory("backup")
    writer = BackupWriter(backup)
    writer.write(stream())
    writer.finish()
    return backup.open().read()


def run_with_input(line: str, descriptor: int, messages: ProgressMessages) -> list[str]:
    """Returns the messages that were shown before the last request."""
    with failing_slowly(messages) as shown_before, slow_standard_input(descriptor, messages.wait):
        run_commands(one_replica(), line)
    return shown_before[-1]


@pytest.mark.parametrize("command", COMMANDS)
def test_the_message_follows_the_end_of_a_pipe(messages: ProgressMessages, command: str) -> None:
    shown_before = run_with_input(f"{command} -", pipe_with(DATA), messages)

    check_message_follows_input(shown_before, messages)


@pytest.mark.parametrize(
    "data",
    [
        b'{"a": "1"}\n',
        b'{"key": "a", "value": "1"}\n',
        b'[{"key": "a", "flags": 0, "value": "MQ=="}]',
    ],
)
def test_the_message_follows_each_format_of_import(messages: ProgressMessages, data: bytes) -> None:
    shown_before = run_with_input("import --yes -", pipe_with(data), messages)

    check_message_follows_input(shown_before, messages)


def test_the_message_follows_a_typed_value(messages: ProgressMessages) -> None:
    keyboard, terminal = os.openpty()
    with os.fdopen(keyboard, "wb", buffering=0) as keys:
        keys.write(DATA + CTRL_D)
        shown_before = run_with_input("put a --file -", terminal, messages)

    check_message_follows_input(shown_before, messages)


def test_a_socket_counts_as_a_pipe(messages: ProgressMessages) -> None:
    reader, writer = socket.socketpair()
    with writer:
        writer.sendall(DATA)

    shown_before = run_with_input("put a --file -", reader.detach(), messages)

    check_message_follows_input(shown_before, messages)


def test_a_regular_file_keeps_its_message(messages: ProgressMessages, tmp_path: Path) -> None:
    shown_before = run_with_input("import --yes -", file_with(tmp_path, DATA), messages)

    assert shown_before


@pytest.mark.parametrize("command", COMMANDS)
def test_the_message_follows_a_named_pipe_and_the_terminal_keeps_its_settings(
    idle: Client,
    messages: ProgressMessages,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    command: str,
) -> None:
    """Opening the pipe already waits. With other settings, the terminal would cut a long paste."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)

    def open_slowly(path: Path) -> Any:
        messages.wait()
        Thread(target=pipe.write_bytes, args=[DATA], daemon=True).start()
        return open_input(path)

    monkeypatch.setattr("raftudp_shell.running.value_files.open_input", open_slowly)
    monkeypatch.setenv("HOME", str(tmp_path))
    release_terminal = Mock()
    context = context_for(idle)._replace(release_terminal=release_terminal)

    with failing_slowly(messages) as shown_before:
        Shell.with_context(context, Output(has_given_commands=False)).onecmd(f"{command} ~/pipe")

    check_message_follows_input(shown_before[-1], messages)
    assert not release_terminal.called


def test_a_message_that_has_ended_does_not_come_back(messages: ProgressMessages) -> None:
    output = Output()

    with slow_standard_input(pipe_with(DATA), messages.wait), output.progress("waiting"):
        with output.awaiting_input("-"):
            output.end_progress()
        messages.wait()

    assert messages.shown == []


def test_a_renewed_message_ends_with_its_command(messages: ProgressMessages) -> None:
    output = Output()

    with (
        slow_standard_input(pipe_with(DATA), messages.wait),
        output.progress("waiting"),
        output.awaiting_input("-"),
    ):
        messages.wait()
    messages.wait()

    assert messages.shown == []


def test_a_program_gets_only_the_reason_after_a_pipe(messages: ProgressMessages) -> None:
    shown_before = run_with_input("put a --json --file -", pipe_with(DATA), messages)

    assert shown_before == []
    assert [REASON in message for message in messages.shown] == [True]


def test_a_link_to_a_pipe_counts_as_a_pipe(tmp_path: Path) -> None:
    """`/dev/stdin` and the path that `<(command)` gives are such links."""
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "link").symlink_to("pipe")

    assert is_pipe_or_terminal(tmp_path / "link")


def export_offline(words: list[str]) -> int | None:
    return run_without_cluster(words, as_json=False, names_options=False)


def export_in_the_shell(words: list[str]) -> int | None:
    return run_commands(one_replica(), " ".join(words))


@pytest.mark.parametrize("run", [export_offline, export_in_the_shell])
@pytest.mark.parametrize("is_piped", [True, False])
def test_export_shows_its_message_after_a_pipe_and_during_a_file(
    messages: ProgressMessages,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    run: Callable[[list[str]], int | None],
    is_piped: bool,
) -> None:
    shown_before: list[str] = []

    def save_slowly(*_arguments: object) -> None:
        shown_before.extend(messages.shown)
        messages.wait()

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(export, "_save", save_slowly)
    descriptor = pipe_with(backup_bytes()) if is_piped else file_with(tmp_path, backup_bytes())

    with slow_standard_input(descriptor, messages.wait):
        assert run(["export", "--from", "-", "--file", "keys"]) == 0

    assert bool(shown_before) != is_piped
    assert messages.shown


@pytest.mark.parametrize("is_piped", [True, False])
def test_restore_shows_its_bar_after_a_pipe_and_during_a_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, is_piped: bool
) -> None:
    start_bar = Mock()
    monkeypatch.setattr(work_display, "_start_bar", start_bar)
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    monkeypatch.setattr("raftudp.Client.ask_diagnosis", Mock(side_effect=NotDone(REASON)))
    monkeypatch.chdir(tmp_path)
    descriptor = pipe_with(backup_bytes()) if is_piped else file_with(tmp_path, backup_bytes())
    arguments = ["-", "--servers", "ss-0=127.0.0.1:9", "--marker", "marker"]
    bars_while_reading: set[int] = set()

    with (
        slow_standard_input(descriptor, lambda: bars_while_reading.add(start_bar.call_count)),
        pytest.raises(click.ClickException, match=REASON),
    ):
        restore.restore_command.main(arguments, standalone_mode=False)

    assert bars_while_reading == ({0} if is_piped else {1})
    start_bar.assert_called_with("asking the servers")


@pytest.mark.parametrize(
    ("is_piped", "no_shell", "commands", "has_progress"),
    [
        (True, False, (), False),
        (True, False, ("import -",), False),
        (True, True, (), True),
        (False, False, (), True),
    ],
)
def test_up_starts_without_progress_if_its_shell_gets_a_pipe(
    messages: ProgressMessages,
    monkeypatch: pytest.MonkeyPatch,
    is_piped: bool,
    no_shell: bool,
    commands: tuple[str, ...],
    has_progress: bool,
) -> None:
    cluster = MagicMock()
    up.processes_of(cluster).start_all = messages.wait
    monkeypatch.setattr(up, "wait_until_answering", lambda *_: messages.wait())
    monkeypatch.setattr(up, "remove_abandoned", list)
    monkeypatch.setattr(up, "_content_before", Mock(return_value=None))
    monkeypatch.setattr(up, "_create", Mock(side_effect=NotDone(REASON)))
    descriptor = pipe_with(DATA) if is_piped else os.open(os.devnull, os.O_RDONLY)

    with slow_standard_input(descriptor, messages.wait), pytest.raises(NotDone):
        up._up(
            cluster,
            Mock(),
            commands,
            no_shell=no_shell,
            gateway_port=0,
            etcd_port=None,
            as_json=False,
            encoding=None,
            keep_going=True,
        )

    expected = ["starting the replicas", "creating the cluster"] if has_progress else []
    assert messages.shown == expected


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, Ended])
@pytest.mark.parametrize("command", COMMANDS)
def test_a_signal_during_the_reading_leaves_nothing_unknown(
    command: str, interruption: type[BaseException], capsys: Captured
) -> None:
    """It also ends the script, like any other interruption."""
    cluster = one_replica()
    with slow_standard_input(pipe_with(DATA), Mock(side_effect=interruption)):
        commands = [f"{command} -", "put later 1"]
        status = run_commands(cluster, *commands)

    assert status is ExitStatus.FAILED and not values_of(cluster)
    assert "nothing was sent" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["put a --file", "import --yes"])
def test_a_signal_after_the_reading_leaves_the_outcome_unknown(command: str) -> None:
    cluster = one_replica()
    with (
        failing(KeyboardInterrupt(), "put", "read_page"),
        slow_standard_input(pipe_with(DATA), Mock()),
    ):
        status = run_commands(cluster, f"{command} -")
    assert status is ExitStatus.UNKNOWN
