"""What the shell adds to its results on standard error."""

from queue import SimpleQueue
from threading import Event, Thread, current_thread
from unittest.mock import Mock

import pytest

from raftudp import Client, NotDone
from raftudp_shell.printing import output
from raftudp_shell.shell import Shell
from tests.shell.clusters import with_keys
from tests.shell.running import (
    Captured,
    as_at_a_terminal,
    context_for,
    failing,
    run,
    run_commands,
    run_piped,
)

DATA_COMMANDS = ("export", "ls --keys", "ls --values", "ls --count", "get a --raw", "get a --json")


@pytest.mark.parametrize("line", [*DATA_COMMANDS, "get a"])
def test_a_single_command_adds_nothing_to_its_data_on_a_terminal(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    as_at_a_terminal(monkeypatch)
    spinner = Mock()
    monkeypatch.setattr(output, "_Spinner", spinner)
    cluster = with_keys({b"a": b"1"})
    assert run_commands(cluster, line) == 0
    assert capsys.readouterr().err == ""
    assert spinner.call_args.kwargs["needs_reason"] == (line in DATA_COMMANDS)


@pytest.mark.parametrize("reason", ["no server answers", None])
def test_a_command_for_programs_shows_its_wait_only_with_a_reason(
    monkeypatch: pytest.MonkeyPatch, reason: str | None
) -> None:
    as_at_a_terminal(monkeypatch)
    monkeypatch.setattr(output, "PROGRESS_DELAY_S", 0)
    monkeypatch.setattr(output, "REASON_DELAY_S", 0)
    status = Mock()
    monkeypatch.setattr("rich.console.Console.status", status)
    searches: list[Thread] = []
    has_searched = Event()

    def explain() -> str | None:
        searches.append(current_thread())
        has_searched.set()
        return reason

    printer = output.Output()
    with printer.as_data(wanted=True), printer.progress("waiting", explain):
        assert has_searched.wait(10)
        searches[0].join()

    shown = [call.args[0] for call in status.call_args_list]
    assert shown == ([f"waiting\n{reason}"] if reason else [])


def test_a_reason_that_is_found_after_the_command_is_not_shown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    as_at_a_terminal(monkeypatch)
    monkeypatch.setattr(output, "REASON_DELAY_S", 0)
    status = Mock()
    monkeypatch.setattr("rich.console.Console.status", status)
    searches: SimpleQueue[Thread] = SimpleQueue()
    has_ended = Event()

    def explain() -> str:
        searches.put(current_thread())
        has_ended.wait(60)
        return "no server answers"

    printer = output.Output()
    with printer.as_data(wanted=True), printer.progress("waiting", explain):
        search = searches.get(timeout=60)
    has_ended.set()
    search.join()

    assert not status.called


def test_a_session_still_shows_the_revision(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    as_at_a_terminal(monkeypatch)
    run_piped(b"export\n", a=b"1")
    assert "keys at revision" in capsys.readouterr().err


@pytest.mark.parametrize("data", [b"", b"# a comment\n"])
def test_missing_input_is_reported(capsys: Captured, data: bytes) -> None:
    assert run_piped(data) == (0, {})
    assert ("add -i" in capsys.readouterr().err) == (not data)


@pytest.mark.parametrize(
    ("switch", "is_on"),
    [
        *((switch, False) for switch in ("", "0", "false", "No", "off\r", '"false"')),
        *((switch, True) for switch in ("1", "true", "YES", "full")),
    ],
)
def test_a_switch_shows_the_traceback(
    idle: Client, capsys: Captured, monkeypatch: pytest.MonkeyPatch, switch: str, is_on: bool
) -> None:
    class OwnShell(Shell):
        def do_fail(self, _: str) -> None:
            raise NotDone("no")

    monkeypatch.setenv("RAFTUDP_TRACEBACK", switch)
    with failing(ZeroDivisionError(), "get"):
        run(idle, "get a")
    OwnShell.with_context(context_for(idle), output.Output()).onecmd("fail")
    errors = capsys.readouterr().err
    assert "RAFTUDP_TRACEBACK=1" in errors
    assert ("in read" in errors) == ("in do_fail" in errors) == is_on
