"""A printed command that creates a token file never empties an existing one."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from raftudp.gateways.shared.access.token_file import HOW_TO_CREATE
from tests.suites.manual import block

COMMANDS = {
    "message": (HOW_TO_CREATE.splitlines()[-1], "token"),
    "http": (block("guides/hosts/gateways.md", "> token").text, "token"),
    "etcd": (block("guides/etcd/gateway.md", "> token").text, "token"),
    "move": ("pki=.\n" + block("guides/etcd/move.md", "> $pki/token").text, "token"),
    "user": (block("guides/etcd/gateway.md", "> app.token").text, "app.token"),
}


@pytest.mark.parametrize("name", COMMANDS)
def test_a_token_outlasts_a_failed_command(tmp_path: Path, name: str) -> None:
    command, file = COMMANDS[name]
    (tmp_path / file).write_text("old-token\n")
    programs = "raftudp() { return 1; }; etcdctl() { :; }"

    subprocess.run(["sh", "-c", f"{programs}\n{command}"], cwd=tmp_path, check=False)

    assert (tmp_path / file).read_text() == "old-token\n"
