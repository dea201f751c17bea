"""`raftudp logs`, with files and with a pipe."""

from __future__ import annotations

import gzip
import signal
import sys
from pathlib import Path
from subprocess import PIPE, Popen

import pytest

from raftudp.cli.main import main
from raftudp.server.runtime.log.telemetry import new_logger
from tests.command_runner import CommandRunner
from tests.timeline.test_merged_logs import line


@pytest.mark.parametrize("log_format", ["json", "text"])
def test_files_are_merged(tmp_path: Path, log_format: str) -> None:
    new, old = tmp_path / "new", tmp_path / "old.gz"
    with new.open("wb") as file:
        new_logger(log_format, "info", file.fileno()).info("a", server="ss-0", message="Now.", b=1)
    old.write_bytes(gzip.compress(line(1, server="ss-1").encode()))
    done = CommandRunner().invoke(main, ["logs", str(new), str(old)])
    assert [row[14:] for row in done.stdout.splitlines()[1::2]] == ["ss-1  At 1.", "ss-0  Now."]


@pytest.mark.parametrize(
    ("content", "error"),
    [(None, "`raftudp log NAME`"), (b"", "needs -i"), (b"\x1f\x8b\x08", "be read to its end")],
)
def test_errors(tmp_path: Path, content: bytes | None, error: str) -> None:
    if content is not None:
        (tmp_path / "log").write_bytes(content)
    done = CommandRunner().invoke(main, ["logs", str(tmp_path / "log")])
    assert done.exit_code == 1 and error in done.stderr


def test_a_pipe_is_followed_until_ctrl_c() -> None:
    command = [sys.executable, "-m", "raftudp", "logs"]
    with Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as process:
        assert process.stdin and process.stdout and process.stderr
        print(line(1, timestamp="2999-01-01T00:00:00Z"), file=process.stdin, flush=True)
        assert "2999-01-01" in process.stdout.readline()
        process.send_signal(signal.SIGINT)
        assert (process.wait(), process.stderr.read()) == (130, "")


def test_a_log_with_only_routine_is_no_error(tmp_path: Path) -> None:
    (tmp_path / "log").write_text(line(1, event="membership"))
    done = CommandRunner().invoke(main, ["logs", str(tmp_path / "log")])
    assert (done.exit_code, done.stdout) == (0, "")
