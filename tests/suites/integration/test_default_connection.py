"""Clients and commands without options use the cluster of a running `raftudp up`."""

import asyncio
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp import AsyncClient, ChangesLost, Client, ConfigurationError, LockLost, NoAnswer
from raftudp.cli.main import main
from tests.suites.integration.emulator import Emulator
from tests.suites.integration.up_process import DEADLINE_S, environment, free_base_port, started_up


@pytest.mark.timeout(200)
def test_up_is_found_until_it_is_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The record of a killed run is deleted."""

    async def write() -> None:
        async with AsyncClient(timeout=DEADLINE_S) as client:
            await client.put("a", "1")

    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    with started_up(tmp_path, "--no-shell", "--replicas", "1") as up:
        assert up.stderr is not None
        assert any("another terminal" in line for line in up.stderr)
        asyncio.run(write())
        with Client(timeout=DEADLINE_S) as client:
            assert [item.value for item in client.list()] == [b"1"]
        for command in ("backup", "restore"):
            done = CliRunner().invoke(main, [command, str(tmp_path / "backup")])
            assert done.exit_code == 0, done.output
    with pytest.raises(ConfigurationError, match="no `raftudp up` runs"):
        Client()
    assert not list(tmp_path.glob("raftudp/up/*"))


@contextmanager
def running_up(directory: Path, port: int) -> Iterator[None]:
    options = ("--no-shell", "--replicas=1", "--gateway-port=0", f"--base-port={port}")
    with started_up(directory, *options) as up:
        assert up.stderr is not None
        assert any("another terminal" in line for line in up.stderr)
        yield
        up.terminate()
        up.wait(DEADLINE_S)


@pytest.mark.timeout(300)
def test_shells_and_programs_follow_a_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """But a block that relies on a lock of the old cluster never reaches the new one."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    port = free_base_port(1)
    with asyncio.Runner() as loop, ExitStack() as stack, ExitStack() as block:
        with running_up(tmp_path, port):
            shell = Emulator([sys.executable, "-m", "raftudp_shell"], environment(tmp_path))
            stack.enter_context(closing(shell)).run("")
            assert "done" in shell.run("put old 1\r")
            plain, watcher, holder = (
                stack.enter_context(Client(timeout=DEADLINE_S)) for _ in range(3)
            )
            other = AsyncClient(timeout=DEADLINE_S)
            stack.callback(lambda: loop.run(other.close()))
            assert plain.get("old") and loop.run(other.get("old"))
            watch = watcher.watch("old")
            next(watch)
            held = block.enter_context(holder.lock("job", ttl=2))
        assert "`raftudp up` has ended" in shell.run("get old\r")
        with running_up(tmp_path, port):
            printed = shell.run("put new 1\r")
            assert "was started again" in printed and "done" in printed
            assert plain.list_names() == loop.run(other.list_names()) == [b"new"]
            with pytest.raises(ChangesLost):
                next(watch)
            assert held.lost.wait(DEADLINE_S)
            with pytest.raises(NoAnswer, match="was started again"):
                holder.get("new", timeout=0.3)
            with pytest.raises(LockLost):
                block.close()
            assert holder.get("new")
