"""Rules for imports that the contracts in pyproject.toml can't express."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from graphlib import TopologicalSorter

from tests.suites.repository.test_style import ROOT, SOURCES, statements, tree_of

MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts)
    .removeprefix("shell.")
    .removesuffix(".__init__"): path
    for path in SOURCES
}
LOADED_BY_NAME = {
    "raftudp": "the exported names, which it also imports for type checkers",
    "raftudp.cli.main": "a subcommand",
    "raftudp.common.sqlite": "sqlite3",
    "raftudp.common.start": "the program that its caller names",
    "raftudp.core.state_machines.loading": "a user's state machine",
    "raftudp.native": "the module in C",
    "raftudp_shell.line_runner": "a command of the shell",
}
"""The modules that use `import_module`, and what they load with it."""


def imports_of(module: str) -> Iterator[str]:
    for node in statements(tree_of(MODULES[module])):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.module and not node.level, f"{module} has a relative import"
            for alias in node.names:
                name = f"{node.module}.{alias.name}"
                yield name if name in MODULES else node.module


def test_no_files_import_each_other() -> None:
    """The contract on circles does not see one between a package's `__init__.py` and its files."""
    TopologicalSorter({module: {*imports_of(module)} - {module} for module in MODULES}).prepare()


def test_only_known_modules_import_by_name() -> None:
    """No contract sees such an import. Check that a new one does not lead upwards."""
    texts = {module: path.read_text() for module, path in MODULES.items()}
    found = {
        module for module, text in texts.items() if "import_module" in text or "__import__" in text
    }
    assert found == set(LOADED_BY_NAME)
