"""Small faults for the lines of functions, made with the operators of Cosmic Ray."""

import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any, Final, NamedTuple

import parso
from cosmic_ray.ast import ast_nodes
from cosmic_ray.operators.provider import OperatorProvider

SOURCES = ("raftudp", "shell")
USEFUL = re.compile("Replace(True|False|And|Or|Break|Continue)|Delete_Not|_(Add_Sub|Sub_Add)$")
"""Most other operators, such as `**` for `+`, make mutants that fail any test."""


class RemoveStatement:
    """Leaves out a call, a change of a field, a `raise` or an early exit. Cosmic Ray lacks this."""

    def mutation_positions(self, node: Any) -> Iterator[object]:
        if node.parent.type == "simple_stmt" and re.match(
            r"(?!super)(await )?\w+[.(\[]|\w+ [-+|]=|(raise|del) |(return|continue|break)$",
            node.get_code(include_prefix=False),
        ):
            yield node.start_pos, node.end_pos

    def mutate(self, node: Any, _index: int) -> Any:
        return _enclosed("if False: ", node, "")


class SkipLoop:
    """Gives a `for` loop no items. Cosmic Ray's operator for this would delete their expression."""

    def mutation_positions(self, node: Any) -> Iterator[object]:
        if node.type == "for_stmt":
            yield node.start_pos, node.end_pos

    def mutate(self, node: Any, _index: int) -> Any:
        node.children[3] = _enclosed("() and (", node.children[3], ")")
        return node


class ReplaceComparison:
    """Replaces one comparison operator. Cosmic Ray counts the operators of a chain such as
    `a < b < c`, so it fails for a second mutant in the same chain.
    """

    SIMILAR: Final = {"==": "!=", "!=": "==", "<": "<=", "<=": "<", ">": ">=", ">=": ">"}

    def mutation_positions(self, node: Any) -> Iterator[object]:
        if node.type == "operator" and node.value in self.SIMILAR:
            yield node.start_pos, node.end_pos

    def mutate(self, node: Any, _index: int) -> Any:
        node.value = self.SIMILAR[node.value]
        return node


def _enclosed(before: str, node: Any, after: str) -> Any:
    """The code of `node` between two texts.

    The code stays, so that later lines keep their numbers, and a closure keeps its variables.
    """
    text = before + node.get_code(include_prefix=False) + after
    return parso.tree.Leaf(text, node.start_pos, node.get_first_leaf().prefix)


OPERATORS = {name: OperatorProvider()[name]() for name in OperatorProvider() if USEFUL.search(name)}
OPERATORS["RemoveStatement"] = RemoveStatement()
OPERATORS["SkipLoop"] = SkipLoop()
OPERATORS["ReplaceComparison"] = ReplaceComparison()


class Mutant(NamedTuple):
    path: str
    line: int
    column: int
    operator: str
    node: Any
    place: int
    """Among the positions of the operator in this node."""

    def __str__(self) -> str:
        return f"{self.path}:{self.line}:{self.column} {self.operator}"

    def lines(self) -> range:
        """A test reaches the mutant if it runs one of these."""
        statement = self.node.search_ancestor("simple_stmt")
        return range(statement.start_pos[0] if statement else self.line, self.line + 1)


def all_lines() -> dict[str, set[int]]:
    """The numbers of all lines of the source, by file."""
    lines = {}
    for folder in SOURCES:
        for path in sorted(Path(folder).rglob("*.py")):
            count = len(path.read_text().splitlines())
            lines[str(path)] = set(range(1, count + 1))
    return lines


def changed_lines(commit: str) -> dict[str, set[int]]:
    """By file. Long lines that were only moved do not count."""
    files = [f"{folder}/*.py" for folder in SOURCES]
    diff = subprocess.check_output(["git", "diff", "-M", "-U0", commit, "--", *files], text=True)
    removed = set(re.findall(r"(?m)^- *(\S.{30,})", diff))
    changed = defaultdict(set)
    path = ""
    number = 0
    for line in diff.splitlines():
        if line.startswith("+++ "):
            path = line.removeprefix("+++ b/")
        elif hunk := re.match(r"@@ \S+ \+(\d+)", line):
            number = int(hunk[1])
        elif line.startswith("+"):
            if line[1:].strip() not in removed:
                changed[path].add(number)
            number += 1
    return changed


def mutants_of(path: str, lines: set[int]) -> Iterator[Mutant]:
    """The mutants in these lines. The module is imported, so that its functions exist."""
    module = path.removeprefix("shell/").removesuffix(".py").removesuffix("/__init__")
    import_module(module.replace("/", "."))

    for node in ast_nodes(parso.parse(Path(path).read_text())):
        if node.start_pos[0] not in lines or node.search_ancestor("assert_stmt", "parameters"):
            continue
        if node.search_ancestor("funcdef"):
            for name, operator in OPERATORS.items():
                for place, (start, _) in enumerate(operator.mutation_positions(node)):
                    yield Mutant(path, *start, name, node, place)
