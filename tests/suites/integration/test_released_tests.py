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
    "client": """
        abandoned_locks calls drivers elected_workers event_loops hanging_calls imports lock_calls
        mirrors results timeouts wrong_arguments
    """,
    "shell": "*",
    "integration": """
        clients default_connection env_files expiring_keys gevent lease_calls manual many_keys
        one_program reads shell_command shell_revisions shell_terminal watches
    """,
}
"""By folder. The other files test internal parts or replicas, or mostly wait for timeouts."""
FAKE_REPLICAS = "tests/client/world.py"
"""Today's file is used. The old one may speak a protocol that clients no longer support."""
MOVED = {
    "0.7.0": {
        "from raftudp.compat.clients.methods import RELEASED\n": "",
        "client.steps import Steps": "client.steps import AdminSteps as Steps",
        "binding import Place": "binding import BindAddress as Place",
        "store.work import Steps": "store.work import Stepwise as Steps",
        "ConditionalChange, Get, Operation": "ConditionalChange, Get, ClientOperation as Operation",
        "item_table import Row,": "item_table import ItemRow as Row,",
        "raftudp.compat.clients.messages import WatchRequest\n": (
            "raftudp.wire.client_messages import Watch as WatchRequest\n"
        ),
        "raftudp.compat.clients.messages": "raftudp.wire.compat.messages",
        "raftudp.compat.clients.parts": "raftudp.wire.compat.parts",
        "raftudp.compat.clients.": "raftudp.replica.compat.",
        "raftudp_shell.commands.server_status import duration": (
            "raftudp.common.durations import duration_text as duration"
        ),
    },
}
"""Replacements in the old tests, for internal names that were moved or deleted."""
EXCEPTIONS = {
    "0.7.0": {
        "client/test_drivers.py::test_internal_methods_are_hidden_and_still_there": (
            "`dir` shows all methods, because `Mock(spec=client)` needs them"
        ),
        "client/test_imports.py::test_the_released_steps_of_administration_are_ordinary_methods": (
            "it looks into `vars(Client)`, and a base class declares them now"
        ),
        "integration/test_shell_revisions.py::test_a_new_cluster_has_the_floor": (
            "it has the newest level again, so that `level raise` needs no `--yes` in a script"
        ),
        "shell/test_hints.py::test_why_shows_the_command_first_at_a_terminal": (
            "`why` suggests a backup before `recover`"
        ),
        "shell/test_loss.py::test_forget_of_a_majority_shows_the_next_command[names1": (
            "after a total loss, the advice has `restore` after `init`"
        ),
    },
}
"""The tests that are not run, each with its reason."""
RETRIES = 2
"""For all tests together. Nobody can repair a released test that fails by chance."""


def prepare(release: str, directory: Path) -> None:
    """Put the tests and the manual of a release beside today's code."""
    for package in ("raftudp", "shell"):
        shutil.copytree(ROOT / package, directory / package, ignore=shutil.ignore_patterns("docs"))
    unpack(release, directory, ":!raftudp", ":!shell")
    unpack(release, directory, "raftudp/docs")
    shutil.copy(ROOT / FAKE_REPLICAS, directory / FAKE_REPLICAS)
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


@pytest.mark.timeout(1_200)
def test_the_tests_of_the_previous_release_pass(tmp_path: Path) -> None:
    """After a failure, the next run begins with that test."""
    prepare(PREVIOUS, tmp_path)
    command = [sys.executable, "-m", "pytest", "-q", "--stepwise", *selection(PREVIOUS, tmp_path)]
    assert any(
        subprocess.call(command, cwd=tmp_path, env=clean_environment()) == pytest.ExitCode.OK
        for _ in range(1 + RETRIES)
    )
