"""The released version of raftudp, for tests that run it together with the present one.

Its source comes from the history of this repository, and uses the packages that are installed here.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from raftudp import Client
from tests.integration.replicas import ROOT, TIMEOUT_S, RealCluster, clean_environment
from tests.integration.writers import Told, Writers

RELEASED_COMMIT = "0b0a47d"
PREVIOUS_COMMIT = "a15e8c4"
"""Version 0.2.0, with transactions and without leases."""
BEFORE_KEYSPACE_COMMIT = "085c376"
"""Version 0.4.0."""
BEFORE_RENEWALS_COMMIT = "52df506"
"""Version 0.5.0, which renews leases only in the log."""


def released_source(directory: Path, commit: str = RELEASED_COMMIT) -> Path:
    """A folder in `directory` with the released package; skips the test where there is none."""
    source = directory / "released"
    source.mkdir()
    archive = ["git", "-C", str(ROOT), "archive", commit, "raftudp"]
    if commit in (BEFORE_KEYSPACE_COMMIT, BEFORE_RENEWALS_COMMIT):
        archive.append("shell")  # its command imports the shell, which must be as old
    try:
        packed = subprocess.run(archive, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"the released version needs git and the whole history: {error}")
    subprocess.run(["tar", "-x", "-C", str(source)], input=packed, check=True)
    if (shell := source / "shell" / "raftudp_shell").exists():
        shell.rename(source / shell.name)
    return source


class ReleasedWriter:
    """A program that writes with the released client, until the `with` block ends."""

    def __init__(self, source: Path, cluster: RealCluster, client: Client) -> None:
        self._process = subprocess.Popen(
            [
                *(sys.executable, "-m", "tests.integration.released_writer"),
                *(str(cluster.key_file), *cluster.addresses.values()),
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=source,
            env={**clean_environment(), "PYTHONPATH": os.fspath(ROOT)},
        )
        self.writers = Writers(client, 0, prefix="released")
        """What they were told, once the block has ended."""

    def __enter__(self) -> ReleasedWriter:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        try:
            output, _ = self._process.communicate(timeout=TIMEOUT_S)
        finally:
            self._process.kill()
            self._process.wait()
        if kind is None:
            assert self._process.returncode == 0
            self.writers.told = [Told(**told) for told in json.loads(output)]
