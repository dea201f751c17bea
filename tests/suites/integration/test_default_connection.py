"""Clients and commands without options use the cluster of a running `raftudp up`."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from raftudp import AsyncClient, Client, ConfigurationError
from raftudp.cli.main import main
from tests.command_runner import CommandRunner
from tests.suites.integration.up_process import DEADLINE_S, started_up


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
            done = CommandRunner().invoke(main, [command, str(tmp_path / "backup")])
            assert done.exit_code == 0, done.output
    with pytest.raises(ConfigurationError, match="no `raftudp up` runs"):
        Client()
    assert not list(tmp_path.glob("raftudp/up/*"))
