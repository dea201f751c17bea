"""A subclass can override `run_all` with the signature of any release."""

import io
from collections.abc import Iterable
from typing import NoReturn

import pytest

from raftudp_shell.printing.output import Output
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import one_replica
from tests.shell.running import context_for


class WithoutKeyword(Shell):
    def run_all(self, lines: Iterable[str], place: str = "") -> None:
        super().run_all((line.lower() for line in lines), place)


class WithKeyword(Shell):
    def run_all(self, lines: Iterable[str], place: str = "", *, is_typed: bool = False) -> None:
        super().run_all((line.lower() for line in lines), place, is_typed=is_typed)


class WithScript(Shell):
    def do_play(self, _arguments: str) -> None:
        self.run_all(iter(press_ctrl_c, ""))


def press_ctrl_c() -> NoReturn:
    raise KeyboardInterrupt


def status_after_ctrl_c(kind: type[Shell], line: str, *, is_terminal: bool) -> int:
    class Input(io.StringIO):
        def isatty(self) -> bool:
            return is_terminal

        def readline(self) -> str:
            return super().readline() or press_ctrl_c()

    output = Output()
    with connect(one_replica()) as client:
        shell = kind.with_context(context_for(client, output=output), output)
        shell.stdin = Input(line)
        shell.cmdloop()
    return shell.exit_status


@pytest.mark.parametrize("kind", [WithoutKeyword, WithKeyword])
def test_ctrl_c_fails_a_script_but_not_typed_lines(kind: type[Shell]) -> None:
    assert status_after_ctrl_c(kind, "put a 1", is_terminal=True) == 0
    assert status_after_ctrl_c(kind, "put a 1", is_terminal=False) == 1


def test_lines_that_a_typed_command_runs_are_a_script() -> None:
    assert status_after_ctrl_c(WithScript, "play", is_terminal=True) == 1
