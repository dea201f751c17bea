"""Rules of this project that no linter can check."""

import ast
import re
import shutil
from collections.abc import Iterable, Iterator
from itertools import takewhile
from pathlib import Path

import pytest

import raftudp
from tests.child_programs import run_program
from tests.suites.released.names import COMMANDS
from tests.suites.repository.files import ROOT, TOP_LEVEL
from tests.suites.repository.generated import api_reference
from tests.suites.repository.source_code import SOURCES, statements, tree_of

TESTS = sorted(ROOT.glob("tests/**/*.py"))


def nodes(paths: Iterable[Path]) -> Iterator[tuple[str, ast.AST]]:
    """All nodes of these files, each with its place."""
    for path in paths:
        name = path.relative_to(ROOT)
        for node in ast.walk(tree_of(path)):
            yield f"{name}:{getattr(node, 'lineno', 1)}", node


def test_modules_say_what_they_are_responsible_for() -> None:
    """Every module starts with a docstring."""
    assert not [path for path in SOURCES if not ast.get_docstring(tree_of(path))]


def test_the_public_interface_is_described() -> None:
    """Exported classes, their public methods and properties, and all commands have docstrings."""
    missing = [name for name, command in COMMANDS.items() if not command.help]
    for kind in (
        getattr(raftudp, name) for name in set(raftudp.__all__) - {"__version__", "DELETE"}
    ):
        if not ast.get_docstring(api_reference.definition(kind)):
            missing.append(kind.__name__)
        for name, (_, docstring) in api_reference.members(kind).items():
            member = getattr(kind, name, None)
            if (callable(member) or isinstance(member, property)) and not docstring:
                missing.append(f"{kind.__name__}.{name}")
    assert not missing


def test_unit_tests_do_not_import_time() -> None:
    """`tests/sleep_check.py` would not see a function that was imported before it began."""
    units = [
        path
        for path in ROOT.glob("tests/*/**/*.py")
        if not path.is_relative_to(ROOT / "tests/suites")
    ]
    imports = re.compile(r"^ *(import time\b|from (time|select|asyncio) import)", re.MULTILINE)
    assert not [path for path in units if imports.search(path.read_text())]


def test_nothing_imports_a_test_file() -> None:
    """So each one can be changed or deleted alone. Programs and module names in strings count."""
    imports = re.compile(r"from (?:tests|\.)\S* import (?:\([^)]*|.*)|tests(?:\.\w+)+")
    assert not [
        f"{path.relative_to(ROOT)}: {statement}"
        for path in TESTS
        for statement in imports.findall(path.read_text())
        if re.search(r"\btest_", statement)
    ], "move what is shared into a support module, or a fixture into conftest.py"


def lacks_a_reason(line: str) -> bool:
    if re.search(r"# *((ruff|flake8): *(noqa|disable)|mypy:)", line):
        return True  # exceptions for whole files belong into pyproject.toml
    if "# noqa" in line and not re.search(r"# noqa: [A-Z]+\d+(, ?[A-Z]+\d+)* +(- |# |\()\S", line):
        return True
    reason = r"# type: ignore\[[a-z-]+(, ?[a-z-]+)*\]  # \S"
    return "# type: ignore" in line and not re.search(reason, line)


def test_exceptions_from_the_rules_have_reasons() -> None:
    """An exception for a linter or type checker has its rule and a reason.

    Open tasks are not allowed.
    """
    open_task = re.compile(r"\b(TODO|FIXME|XXX|HACK)\b")
    assert not [
        f"{path.relative_to(ROOT)}:{number}: {line.strip()}"
        for path in [*SOURCES, *TESTS]
        if path != Path(__file__)
        for number, line in enumerate(path.read_text().splitlines(), 1)
        if ("#" in line and lacks_a_reason(line)) or open_task.search(line)
    ]


def is_packed(node: ast.AST) -> bool:
    """Whether `node` has the form `a, b = x, y`, and is no swap."""
    if not isinstance(node, ast.Assign) or not isinstance(node.value, ast.Tuple):
        return False

    values = sorted(map(ast.unparse, node.value.elts))
    for target in node.targets:
        if isinstance(target, ast.Tuple | ast.List) and len(target.elts) == len(values):
            return sorted(map(ast.unparse, target.elts)) != values
    return False


def comment_above(path: Path, line_number: int) -> str:
    """The comment that ends directly above a line. Empty if there is none."""
    earlier_lines = path.read_text().splitlines()[: line_number - 1]
    comment = takewhile(lambda line: line.lstrip().startswith("#"), reversed(earlier_lines))
    return "\n".join(comment)


def test_an_assignment_has_one_value() -> None:
    """A swap is allowed, and so is a statement whose comment says why it must be indivisible."""
    assert not [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for path in [*SOURCES, *TESTS]
        for node in statements(tree_of(path))
        if is_packed(node) and "# One statement, because " not in comment_above(path, node.lineno)
    ], "write one assignment on each line, or begin a comment with `# One statement, because`"


def test_feature_levels_have_names() -> None:
    """A plain number would get past the contract on the imports of old levels."""
    assert not [path for path in SOURCES if re.search(r"level [<>=!]=? [1-9]\b", path.read_text())]


@pytest.mark.skipif(shutil.which("git") is None, reason="git is not installed")
def test_the_top_level_holds_what_was_asked_for() -> None:
    """The top folder of the repository has no other files. Only git can tell them from a user's."""
    listed = run_program(["git", "ls-files"], cwd=ROOT)
    if listed.returncode:
        pytest.skip("not a git checkout")
    top = {name.split("/")[0] for name in listed.stdout.splitlines()}
    also_allowed = (".", "LICENSE", "LICENCE", "COPYING", "NOTICE", "UNLICENSE")
    assert {name for name in top if not name.upper().startswith(also_allowed)} <= TOP_LEVEL
