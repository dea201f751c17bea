"""The compatible releases' own tests of the public client and the shell pass with today's code.

Today's tests change together with the code, so they can hide a break. If an old test fails, repair
the code. Add it to a table here only if it depends on internal parts or on the wording of advice,
or expects a fault. A test of the exact JSON fields gets each new field by a replacement in `MOVED`.
"""

from __future__ import annotations

import fnmatch
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from tests.suites.integration.replicas import ROOT, clean_environment
from tests.suites.released.sources import COMPATIBLE, texts_of, unpack
from tests.suites.released.versions_of_tests import newest_versions

FILES = {
    "client": """
        calls claims counting drivers imports job_order named_replicas results
        typed_subclasses typed_updates typed_writes wrong_arguments
    """,
    "shell": "*",
    "suites/features": """
        address_forms administration clients counters deleted_directory durations encryption
        fixtures introspection mirror_sync moved_members openapi queues shared_host_name shell
        shell_class shell_scripts subcommands typed_values up watch_start
    """,
    "suites/real_time": "live_status repeated_signals shell_signals",
    "suites/real_time/client": """
        abandoned_locks disturbed_calls disturbed_threads elected_workers event_loops hanging_calls
        leader_table lock_calls mirrors nested_calls restarted_up shared_lock_objects timeouts
    """,
    "suites/integration": """
        blocks clients default_connection django env_files expiring_keys forks gevent
        leader_examples lease_calls manual many_keys one_program pytest_plugin queue_command reads
        replaced_clusters shell_command shell_faults shell_revisions shell_terminal short_lists
        signals_at_exit subclasses watches
    """,
}
"""By folder. Each release runs those that it has. The other files test internal parts or replicas,
or mostly wait for timeouts.
"""
PATTERNS = [
    f"tests/{folder}/test_{name}.py" for folder, names in FILES.items() for name in names.split()
]
MOVED = {
    "0.11.9": {"It starts again at once": "It ends when the others can continue"},
    "0.11.6": {"wanted.letters": "wanted.typed"},
    "0.11.5": {" and spinner.called != is_data": ""},
    "0.11.1": {
        # These tests fake a terminal.
        'setenv("FORCE_COLOR", "1")': 'setattr("raftudp_shell.printing.output.is_terminal", bool)',
        # The help of a command has an explanation below its table.
        '"help sub del") ==': r'"help sub del").split("\n\n")[0] + "\n" ==',
        '"help leader") ==': r'"help leader").split("\n\n")[0] + "\n" ==',
        "start a server in the same way as before, for example with 'raftudp serve'": "'why' shows",
        'assert sum(name.startswith("raftudp") for name in loaded) <= 260': "",
        "raftudp_shell import MOVED": "raftudp_shell.old_paths import MOVED",
    },
    "0.11.0": {
        "raftudp_shell.line_runner import Runner": "raftudp_shell.shell import Shell",
        "Runner(context": "Shell.with_context(context",
        'runner.run("': 'runner.onecmd("',
        "import NOT_STARTED, StuckPod": "import StuckPod",
        "(NOT_STARTED, False)": '("has not started yet", False)',
        "runner.status": "runner.exit_status",
        '"is new", "leader")': '"is new")',
    },
}
"""Replacements in the old tests, for internal parts, the wording of advice, and new JSON fields.
Each applies to its release and to all earlier ones.
"""
_INTERRUPTED_SCRIPT = {
    "shell/test_runner.py::test_an_interruption_between_two_lines_is_an_end_of_input": (
        "expects that an interrupted script succeeds"
    ),
}
EXCEPTIONS: dict[str, dict[str, str]] = {
    "0.11.7": {
        "shell/test_help.py::test_logs_at_the_prompt_names_the_command_for_all_replicas": (
            "expects advice for `raftudp up` where none runs"
        ),
    },
    "0.11.5": {
        "suites/features/test_shell_scripts.py::test_pasted_commands_wait_for_the_answer": (
            "expects that a question is asked again after a command"
        ),
        "suites/features/test_shell_scripts.py"
        "::test_a_single_command_takes_no_pasted_line_for_its_answer": (
            "expects that a question is asked again after a paste"
        ),
    },
    "0.11.1": {
        **_INTERRUPTED_SCRIPT,
        "shell/test_membership.py::test_a_given_timeout_replaces_that_of_the_client": (
            "expects a timeout that ends before the leader's refusal"
        ),
    },
    "0.11.0": _INTERRUPTED_SCRIPT,
    "0.10.0": {
        "client/test_typed_updates.py"
        "::test_a_changed_copy_of_an_item_has_the_fields_of_its_position": (
            "expects that items are matched by position or similarity"
        ),
        "client/test_typed_updates.py::test_an_item_of_unclear_origin_is_refused": (
            "expects that items are matched by position or similarity"
        ),
        "client/test_typed_updates.py::test_a_new_item_does_not_get_the_fields_of_a_removed_one": (
            "expects that items are matched by position or similarity"
        ),
        "client/test_typed_updates.py::test_the_default_of_a_factory_relates_no_items": (
            "expects that items are matched by position or similarity"
        ),
        "client/test_typed_writes.py::test_any_value_reads_back_equal_or_is_refused": (
            "expects that a tuple for a list is refused"
        ),
        "suites/real_time/client/test_shared_lock_objects.py"
        "::test_a_second_acquire_of_the_holder_releases_nothing": (
            "a second `acquire` in one thread waits"
        ),
        "suites/features/test_queues.py::test_a_job_in_a_thread_keeps_its_claim": (
            "a cancellation does not wait for `to_thread`"
        ),
        "suites/features/test_counters.py::test_ttl_applies_only_to_a_new_counter": (
            "expects that a counter without an expiry never gets one"
        ),
        "suites/features/test_counters.py::test_many_increments_at_once_share_one_lease": (
            "expects that a counter has a lease"
        ),
        "client/test_imports.py::test_a_client_loads_no_slow_module": (
            "expects imports on first use"
        ),
        "suites/integration/test_one_program.py::test_a_read_loads_only_what_it_needs": (
            "expects imports on first use"
        ),
        "suites/integration/test_forks.py"
        "::test_a_fork_while_another_thread_imports_for_its_first_call": (
            "expects imports on first use"
        ),
    },
}
"""The tests that are not run (`client/test_x.py::test_y`), each with its reason, by the release
that runs their file.
"""
NEW_WARNINGS = {"0.10.0": ["the function of `update` returned None"]}
"""By release: how the warnings begin that its tests would take for errors."""
RETRIES = 2
"""For all tests together. Nobody can repair a released test that fails by chance."""


@cache
def files_to_run() -> dict[str, list[str]]:
    """By release. Each version of a file runs once, with the newest release that has it."""
    try:
        trees = {release: texts_of(release, "tests/*.py", "*.md") for release in COMPATIBLE}
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"a release needs git and the whole history: {error}")

    for pattern in PATTERNS:
        assert any(fnmatch.filter(tree, pattern) for tree in trees.values()), pattern
    return newest_versions(trees, PATTERNS)


def prepare(release: str, directory: Path) -> None:
    """Put the tests and the manual of a release beside today's code."""
    for package in ("raftudp", "shell"):
        shutil.copytree(ROOT / package, directory / package, ignore=shutil.ignore_patterns("docs"))
    unpack(release, directory, ":!raftudp", ":!shell")
    unpack(release, directory, "raftudp/docs", "shell/README.md")

    for later in COMPATIBLE[COMPATIBLE.index(release) :]:
        for old, new in MOVED.get(later, {}).items():
            users = [path for path in directory.glob("tests/**/*.py") if old in path.read_text()]
            assert users or later != release, f"no test has {old!r}"
            for path in users:
                path.write_text(path.read_text().replace(old, new))


def selection(release: str, directory: Path) -> list[str]:
    """The arguments for pytest."""
    files = files_to_run()[release]
    arguments = [f"-Wignore:{text}" for text in NEW_WARNINGS.get(release, ())]
    for test in EXCEPTIONS.get(release, {}):
        file, _, name = f"tests/{test}".partition("::")
        assert file in files and f"def {name}(" in (directory / file).read_text(), test
        arguments.append(f"--deselect=tests/{test}")
    return [*arguments, *files]


def test_a_change_of_the_manual_makes_a_version_of_its_tests() -> None:
    """0.11.10 has the same file of tests, but other pages."""
    assert "tests/suites/integration/test_manual.py" in files_to_run()["0.11.9"]


@pytest.mark.release
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("release", COMPATIBLE[::-1])
def test_the_tests_of_a_release_pass(release: str, tmp_path: Path) -> None:
    """After a failure, the next run begins with that test. The newest release takes longest, so it
    comes first.
    """
    if not files_to_run()[release]:
        return  # later releases have all of its files; without a path, pytest would run all tests

    prepare(release, tmp_path)
    command = [sys.executable, "-m", "pytest", "-q", "--stepwise", *selection(release, tmp_path)]
    assert any(
        subprocess.call(command, cwd=tmp_path, env=clean_environment()) == pytest.ExitCode.OK
        for _ in range(1 + RETRIES)
    )
