"""The previous release's own tests of the public client and the shell pass with today's code.

Today's tests change together with the code, so they can hide a break. If an old test fails, repair
the code. Add it to a table here only if it depends on internal parts or on the wording of advice,
or expects a fault.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites.integration.replicas import ROOT, clean_environment
from tests.suites.released.sources import PREVIOUS, unpack

FILES = {
    "client": "calls drivers imports results typed_updates typed_writes wrong_arguments",
    "shell": "*",
    "suites/features": """
        administration clients counters encryption fixtures introspection mirror_sync queues shell
        subcommands typed_values up
    """,
    "suites/real_time": "live_status shell_signals",
    "suites/real_time/client": """
        abandoned_locks elected_workers event_loops hanging_calls lock_calls mirrors
        shared_lock_objects timeouts
    """,
    "suites/integration": """
        blocks clients default_connection env_files expiring_keys forks gevent lease_calls manual
        many_keys one_program pytest_plugin queue_command reads replaced_clusters shell_command
        shell_faults shell_revisions shell_terminal subclasses watches
    """,
}
"""By folder. The other files test internal parts or replicas, or mostly wait for timeouts."""
MOVED: dict[str, dict[str, str]] = {}
"""By release: replacements in the old tests, for internal names that were moved or deleted."""
EXCEPTIONS: dict[str, dict[str, str]] = {}
"""By release: the tests that are not run (`client/test_x.py::test_y`), each with its reason."""
RETRIES = 2
"""For all tests together. Nobody can repair a released test that fails by chance."""


def prepare(release: str, directory: Path) -> None:
    """Put the tests and the manual of a release beside today's code."""
    for package in ("raftudp", "shell"):
        shutil.copytree(ROOT / package, directory / package, ignore=shutil.ignore_patterns("docs"))
    unpack(release, directory, ":!raftudp", ":!shell")
    unpack(release, directory, "raftudp/docs")
    for old, new in MOVED.get(release, {}).items():
        users = [path for path in directory.glob("tests/**/*.py") if old in path.read_text()]
        assert users, f"no test has {old!r}"
        for path in users:
            path.write_text(path.read_text().replace(old, new))


def selection(release: str, directory: Path) -> list[str]:
    """The arguments for pytest."""
    arguments: list[str] = []
    for folder, names in FILES.items():
        for name in names.split():
            paths = sorted(directory.glob(f"tests/{folder}/test_{name}.py"))
            assert paths, f"{release} has no {folder}/test_{name}.py"
            arguments += [str(path.relative_to(directory)) for path in paths]
    for test in EXCEPTIONS.get(release, {}):
        file, _, name = f"tests/{test}".partition("::")
        if name:
            assert f"def {name.partition('[')[0]}(" in (directory / file).read_text(), test
            arguments.append(f"--deselect=tests/{test}")
        else:
            arguments.remove(file)
    return arguments


@pytest.mark.release
@pytest.mark.timeout(1_800)
def test_the_tests_of_the_previous_release_pass(tmp_path: Path) -> None:
    """After a failure, the next run begins with that test."""
    prepare(PREVIOUS, tmp_path)
    command = [sys.executable, "-m", "pytest", "-q", "--stepwise", *selection(PREVIOUS, tmp_path)]
    assert any(
        subprocess.call(command, cwd=tmp_path, env=clean_environment()) == pytest.ExitCode.OK
        for _ in range(1 + RETRIES)
    )
