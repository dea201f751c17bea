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
    "client": "calls drivers imports results wrong_arguments",
    "shell": "*",
    "suites/real_time": "live_status shell_signals",
    "suites/real_time/client": """
        abandoned_locks elected_workers event_loops hanging_calls lock_calls mirrors timeouts
    """,
    "suites/integration": """
        blocks clients default_connection env_files expiring_keys gevent lease_calls manual
        many_keys one_program reads shell_command shell_revisions shell_terminal subclasses watches
    """,
}
"""By folder. The other files test internal parts or replicas, or mostly wait for timeouts."""
FAKE_REPLICAS = "tests/client/world.py"
"""Today's file is used. The old one may speak a protocol that clients no longer support."""
MOVED: dict[str, dict[str, str]] = {
    "0.8.0": {
        # The folders are in groups now. A pickle in a test must keep its old name.
        "raftudp.consensus": "raftudp.core.consensus",
        "raftudp.store": "raftudp.core.store",
        "raftudp.core.store.machines": "raftudp.core.store.user_machine",
        "raftudp.congestion": "raftudp.core.congestion",
        "raftudp.machines": "raftudp.core.state_machines",
        "raftudp.wire": "raftudp.formats.wire",
        "raftudp.encoding": "raftudp.formats.encoding",
        "raftudp.disk": "raftudp.system.disk",
        "raftudp.network": "raftudp.system.network",
        "raftudp.kubernetes": "raftudp.system.kubernetes",
        "raftudp.marker": "raftudp.system.marker",
        "raftudp.replica": "raftudp.server.replica",
        "raftudp.runtime": "raftudp.server.runtime",
        "raftudp.gateway": "raftudp.gateways.http",
        "raftudp.etcd": "raftudp.gateways.etcd",
        "raftudp.serving": "raftudp.gateways.shared",
        "raftudp.administration": "raftudp.operations.administration",
        "raftudp.local": "raftudp.operations.local",
        "raftudp.systemd": "raftudp.operations.systemd",
        "raftudp.benchmark": "raftudp.operations.benchmark",
        "raftudp.compat": "raftudp.common.compat",
        "craftudp.core.store": "craftudp.store",
        # Today's fake replicas use helpers of the old tests.
        "tests.core.store": "tests.store",
        "tests.formats.wire": "tests.wire",
        # Two lists of methods lack the new ones.
        "RETURN_OBJECTS = {": 'RETURN_OBJECTS = {"view", "queue",',
        'without = {"close",': 'without = {"view", "queue", "close",',
        # The shell's fake client must accept the new option of `ask_history`.
        "*, last_index: int = 0, entries_maximum: int = 0": "**_options: object",
        # The shell's fake client lacks the method that completion now uses.
        "    def leases(self) -> Sequence[int]:": (
            "    def list_names(self, prefix, *, after, limit, stale):\n"
            "        return [i.key for i in self.list(prefix) if i.key > (after or b'')][:limit]\n"
            "    def leases(self) -> Sequence[int]:"
        ),
    },
}
"""By release: replacements in the old tests, for internal names that were moved or deleted."""
_FORKS = "it expects an error after a fork, and the client works there now"
_CTRL_C = "it needs a release without a call of `__exit__`, which could also end a lock early"
EXCEPTIONS = {
    "0.8.0": {
        "client/test_results.py::test_a_forked_process_needs_a_mirror_of_its_own": _FORKS,
        "suites/integration/test_clients.py::"
        "test_a_process_that_was_forked_is_told_to_make_its_own_client": _FORKS,
        "suites/real_time/client/test_event_loops.py::"
        "test_a_forked_process_can_not_use_its_parents_client": _FORKS,
        "suites/integration/test_blocks.py::test_ctrl_c_at_any_step_of_the_end": _CTRL_C,
        "suites/real_time/client/test_abandoned_locks.py::test_ctrl_c_leaves_no_lock": _CTRL_C,
        "suites/real_time/client/test_abandoned_locks.py::"
        "test_a_lock_object_can_be_used_after_ctrl_c": _CTRL_C,
    },
}
"""By release: the tests that are not run (`client/test_x.py::test_y`), each with its reason."""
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
