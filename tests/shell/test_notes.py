"""What the shell adds to its results on standard error."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from raftudp import NotDone
from raftudp_shell.printing import output
from raftudp_shell.program.session import run_shell
from raftudp_shell.shell import Shell
from tests.shell.fakes import Captured, FakeCluster, as_at_a_terminal, context_for, run, run_piped


@pytest.mark.parametrize(
    ("line", "is_data"),
    [
        *((line, True) for line in ("export", "ls --keys", "ls --values", "ls --count")),
        *((line, True) for line in ("get a --raw", "get a --json")),
        ("get a", False),
    ],
)
def test_a_single_command_adds_nothing_to_its_data_on_a_terminal(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, line: str, is_data: bool
) -> None:
    as_at_a_terminal(monkeypatch)
    monkeypatch.setattr(output, "_Spinner", spinner := Mock())
    cluster = FakeCluster(values={b"a": (b"1", 1)})
    assert run_shell(cluster, named={}, commands=[line], as_json=False) == 0
    assert capsys.readouterr().err == "" and spinner.called != is_data


def test_a_session_still_shows_the_revision(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch
) -> None:
    as_at_a_terminal(monkeypatch)
    run_piped(b"export\n", a=b"1")
    assert "keys at revision" in capsys.readouterr().err


@pytest.mark.parametrize("data", [b"", b"# a remark\n"])
def test_missing_input_is_reported(capsys: Captured, data: bytes) -> None:
    assert run_piped(data) == (0, {})
    assert ("add -i" in capsys.readouterr().err) == (not data)


@pytest.mark.parametrize("switch", ["", "0", "1"])
def test_a_switch_shows_the_traceback(
    capsys: Captured, monkeypatch: pytest.MonkeyPatch, switch: str
) -> None:
    class OwnShell(Shell):
        def do_fail(self, _: str) -> None:
            raise NotDone("no")

    monkeypatch.setenv("RAFTUDP_TRACEBACK", switch)
    monkeypatch.setattr(FakeCluster, "get", Mock(side_effect=ZeroDivisionError))
    run(FakeCluster(), "get a")
    OwnShell.with_context(context_for(FakeCluster()), output.Output()).onecmd("fail")
    errors = capsys.readouterr().err
    assert "RAFTUDP_TRACEBACK=1" in errors
    assert ("in read" in errors) == ("in do_fail" in errors) == (switch == "1")
