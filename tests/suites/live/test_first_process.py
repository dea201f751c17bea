"""A replica as the first process of a container.

The kernel ignores signals for it that have no handler.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites.live.lab import why_not

WHY_NOT = why_not()

pytestmark = [
    pytest.mark.skipif(WHY_NOT is not None, reason=f"no live lab: {WHY_NOT}"),
    pytest.mark.timeout(60),
]


def child_of(process: subprocess.Popen[bytes]) -> int:
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()
    return int(children.split()[0])


def test_it_ends_when_it_is_told_so_while_it_starts(tmp_path: Path) -> None:
    """SIGTERM must end a replica that is still starting.

    Its key file is a pipe, so the start waits until the test opens it. The test closes the pipe
    before it waits. Otherwise Python would handle a signal that arrives just before a read only
    after the read. Without a handler, the replica would report an empty key.
    """
    key = tmp_path / "key"
    os.mkfifo(key, 0o600)
    serve = [
        *(sys.executable, "-m", "raftudp", "serve", "--name", "ss-0"),
        *("--listen", "127.0.0.1:0", "--servers", "ss-0=127.0.0.1:1", "--key-file", str(key)),
    ]
    with subprocess.Popen(["unshare", "--pid", "--fork", "--kill-child", *serve]) as process:
        try:
            with key.open("wb"):  # this waits for the reader
                os.kill(child_of(process), signal.SIGTERM)
            assert process.wait(30) == 0
        finally:
            process.kill()
