"""A terminal in which `raftudp logs --follow` runs."""

import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from typing import Self

import pytest

from tests.suites.kubernetes.cluster import TIMEOUT_S, Cluster


class FollowedLogs:
    """At its end, it checks that no line was doubled, and that no process is left."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._file = cluster.home / "followed.log"
        self._checked = 0

    def __enter__(self) -> Self:
        command = [sys.executable, "-m", "raftudp", "logs", "-f", "-n", self._cluster.namespace]
        with self._file.open("w") as file:
            self._process = subprocess.Popen(command, stdout=file, start_new_session=True)
        return self

    def wait_for(self, *patterns: str) -> None:
        """Wait for these lines, in any order, after those of the previous call."""

        def found(text: str) -> list[int]:
            return [match.end() for one in patterns if (match := re.search(one, text))]

        text = self._cluster.wait_for(
            f"the lines {patterns}",
            lambda: self._file.read_text()[self._checked :],
            lambda text: len(found(text)) == len(patterns),
        )
        self._checked += max(found(text))

    def __exit__(self, *_error: object) -> None:
        try:
            self._process.send_signal(signal.SIGINT)
            assert self._process.wait(TIMEOUT_S) == 130
            with pytest.raises(ProcessLookupError):
                os.killpg(self._process.pid, 0)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
        once = re.findall(r"(?m)^\d.*(?:is ready|told to stop).*", self._file.read_text())
        assert len(once) == len(set(once)), once
