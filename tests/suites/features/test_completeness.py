"""The tests of this folder try each exported name, each public method and each command."""

import ast
import pkgutil
from importlib import import_module

import pytest

import raftudp
from raftudp.cli.main import COMMANDS
from raftudp_shell.parsing.command_table import command_tree
from tests.suites import features
from tests.suites.features.shell_steps import WITH_ONE_REPLICA, WITH_THREE_REPLICAS
from tests.suites.features.subcommands import subcommand
from tests.suites.features.tried import TRIED, methods_of
from tests.suites.repository.files import ROOT

IN_UNIT_TESTS = {
    "SessionExpired": (
        "client/test_session_outcomes.py",
        "test_an_expired_session_with_an_earlier_attempt_is_unknown",
    ),
    "RecoveryError": (
        "operations/administration/test_quorum_recovery.py",
        "test_a_survivor_that_refuses_gives_way_to_another",
    ),
}
"""Errors that only a long history or an internal function causes, with their unit tests."""


@pytest.fixture(autouse=True)
def _all_tests_are_declared() -> None:
    for module in pkgutil.iter_modules(features.__path__, f"{features.__name__}."):
        import_module(module.name)


def test_each_exported_name() -> None:
    for name, (file, test) in IN_UNIT_TESTS.items():
        module = ast.parse((ROOT / "tests" / file).read_text())
        (function,) = (node for node in module.body if getattr(node, "name", None) == test)
        assert name in {node.id for node in ast.walk(function) if isinstance(node, ast.Name)}
    missing = set(raftudp.__all__) - TRIED - set(IN_UNIT_TESTS)
    assert not missing, "use these names in a test, and give them to @tries"


def test_each_public_method() -> None:
    missing = [
        f"{name}.{method}"
        for name in raftudp.__all__
        if name != "StateMachine"  # a protocol: its methods have no code
        for method, code in methods_of(name).items()
        if code not in TRIED
    ]
    assert not missing, "call these methods in a test, and give them to @tries"


def test_each_command_of_the_shell() -> None:
    root = command_tree(with_start=True)
    lines = [f"{line} " for line, _ in WITH_ONE_REPLICA + WITH_THREE_REPLICAS]
    commands = sorted((" ".join(one.words) for one in root.commands()), key=len, reverse=True)
    # `lease show` does not count for `lease`.
    tried = {next(one for one in commands if line.startswith(f"{one} ")) for line in lines}
    missing = [one for one in commands if one not in tried and f"raftudp {one}" not in TRIED]
    assert not missing, "add a step for these commands to shell_steps.py"


def test_each_subcommand() -> None:
    names = [
        f"raftudp {name} {below}".strip()
        for name in COMMANDS
        if name != "up"  # each session of test_shell.py runs it
        for below in getattr(subcommand(name), "commands", [""])
    ]
    assert not set(names) - TRIED, "add a test with @runs to test_subcommands.py"
