"""Runs the shell in the test's process, and returns its output."""

import json
from typing import Any

import pytest

from raftudp import Client
from raftudp_shell.program.session import run_shell

Captured = pytest.CaptureFixture[str]


def shell(client: Client, *lines: str) -> int:
    return run_shell(client, named={}, commands=lines, as_json=False, timeout_s=30)


def last_object(capsys: Captured) -> Any:
    return json.loads(capsys.readouterr().out.splitlines()[-1])


class Shell:
    """Runs lines, and checks their exit status."""

    def __init__(self, client: Client, capsys: Captured) -> None:
        self._client = client
        self._capsys = capsys
        self.errors = ""
        """Standard error of the latest lines."""

    def __call__(self, *lines: str, status: int = 0) -> str:
        self._capsys.readouterr()
        ended = run_shell(self._client, named={}, commands=lines, as_json=False)
        out, self.errors = self._capsys.readouterr()
        assert ended == status, self.errors
        return out

    def json(self, line: str, status: int = 0) -> Any:
        return json.loads(self(f"{line} --json", status=status))
