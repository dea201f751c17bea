"""Rules for imports that the contracts in pyproject.toml can't express."""

import ast
import re
import tomllib
from collections.abc import Iterator
from graphlib import TopologicalSorter

from tests.suites.repository.files import ROOT
from tests.suites.repository.source_code import GROUPS, SOURCES, statements, tree_of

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
    """The contract on cycles does not see one between a package's `__init__.py` and its files."""
    TopologicalSorter({module: set(imports_of(module)) - {module} for module in MODULES}).prepare()


def test_each_folder_of_a_group_has_a_layer() -> None:
    """import-linter can check that only for the folders directly below `raftudp`."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]
    (layers,) = (one["layers"] for one in settings["contracts"] if one["id"] == "folders")
    listed = {f"raftudp.{name}" for name in " ".join(layers).split() if "." in name}
    groups = {f"raftudp.{group}" for group in GROUPS}
    assert listed == {module for module in MODULES if module.rpartition(".")[0] in groups}


def test_a_folder_imports_only_those_below_it_in_the_picture() -> None:
    """raftudp/README.md says so. A folder and its subfolders may import each other."""
    picture = (ROOT / "raftudp/README.md").read_text().split("```")[1]
    folders = []
    parent = ""
    for indent, name in re.findall(r"(?m)^(.*)[├└]── (\w+)/", picture):
        if indent:
            folders.append(f"{parent}{name}.")
        else:
            parent = f"raftudp.{name}."
            folders.append(parent)

    def folder_of(module: str) -> str:
        return max((one for one in folders if f"{module}.".startswith(one)), key=len, default="")

    arrows = {(folder_of(one), folder_of(other)) for one in MODULES for other in imports_of(one)}
    arrows = {(one, other) for one, other in arrows if one and not one.startswith(other)}
    assert arrows
    assert not [(one, other) for one, other in arrows if folders.index(one) > folders.index(other)]


def test_groups_import_nothing() -> None:
    """Otherwise a program that uses one folder of a group would load the others too."""
    assert not [name for group in (*GROUPS, "common") for name in imports_of(f"raftudp.{group}")]


def test_only_known_modules_import_by_name() -> None:
    """No contract sees such an import. Check that a new one does not lead upwards."""
    texts = {module: path.read_text() for module, path in MODULES.items()}
    found = {
        module for module, text in texts.items() if "import_module" in text or "__import__" in text
    }
    assert found == set(LOADED_BY_NAME)
