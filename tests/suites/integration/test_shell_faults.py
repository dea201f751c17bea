"""Failures that are caused at the prompt of `raftudp up`, and the end of its data."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.suites.integration.emulator import PROMPT, Emulator
from tests.suites.integration.up_process import command, environment


@pytest.mark.timeout(200)
def test_faults_are_named_with_the_command_that_ends_them(tmp_path: Path) -> None:
    with closing(Emulator(command("--gateway-port=0"), environment(tmp_path), (50, 200))) as window:
        assert "only in memory" in window.run("")
        for line, shown in (
            ("pause ss-0", "ss-0 is paused"),
            ("store ss-0", "'resume ss-0'"),
            ("start ss-0", "'resume ss-0'"),
            ("resume ss-1", "ss-1 is not paused"),
            ("resume", "ss-0 runs again"),
            ("store dump ss-1", "ss-1 itself"),
            ("cut ss-1", "ss-1 is cut off"),
            ("why", "heal ss-1"),
            ("cut ss-0", "ss-0 is cut off"),
            ("put a 1", "no majority can reach each other. ss-0 and ss-1 are cut off"),
            ("heal --json", '"operation": "heal"'),
            ("heal", "no server is cut off"),
            ("kill ss-0 ss-1 ss-2\rno", "nothing was changed"),
            ("kill ss-2 --yes", "ss-2 was killed"),
            ("pause ss-0 ss-2", "nothing was changed: ss-2 is not running"),
        ):
            assert shown in window.run(f"{line}\r")
        window.expect("exit", f"{PROMPT}exit (deletes all keys, because they are only in memory)")
        window.run("\x03")
        assert "export --file" in window.run("\x03")
        window.end("\x03")
