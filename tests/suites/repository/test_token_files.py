"""A printed command that creates a token file never empties an existing one."""

import subprocess
from pathlib import Path

import pytest

from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.token_file import HOW_TO_CREATE, read_token_file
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


@pytest.mark.parametrize("content", [b"", b"\n", b"short\n", b"\x80\x81\x00"])
def test_the_advice_repairs_a_token_file(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "token"
    path.write_bytes(content)
    with pytest.raises(ConfigurationError) as refusal:
        read_token_file(path)

    *advice, command = str(refusal.value).splitlines()
    if "delete it first" in advice[-1]:
        path.unlink()
    program = "raftudp() { echo a-new-token-that-is-valid; }"
    subprocess.run(["sh", "-c", f"{program}\n{command}"], cwd=tmp_path, check=True)

    assert read_token_file(path) == ["a-new-token-that-is-valid"]
    assert ("delete it first" in advice[-1]) == bool(content)
