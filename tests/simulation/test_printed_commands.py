"""The commands of the simulator that users try first pass as printed, with all of their seeds."""

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites.manual import block

GUIDE = "guides/python/state-machines.md"

# Each command takes about four minutes of processor time, and a busy machine needs much longer.
pytestmark = [pytest.mark.release, pytest.mark.timeout(3000)]


def assert_passes(command: str, directory: Path) -> None:
    ended = subprocess.run(
        [sys.executable, "-m", *shlex.split(command)], cwd=directory, check=False
    )
    assert ended.returncode == 0


def test_the_command_without_options_passes(tmp_path: Path) -> None:
    assert_passes("raftudp simulate", tmp_path)


def test_the_guides_command_passes_with_the_guides_class(tmp_path: Path) -> None:
    (tmp_path / "bank.py").write_text(block(GUIDE, "class Bank").text)

    assert_passes(block(GUIDE, "raftudp simulate --machine").commands, tmp_path)
