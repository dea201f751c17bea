"""Small faults for the changed lines of functions, made with the operators of Cosmic Ray."""

from __future__ import annotations

import gc
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Sequence
from copy import deepcopy
from functools import cache
from importlib import import_module
from inspect import CO_NEWLOCALS
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any, NamedTuple

import parso
from cosmic_ray.ast import ast_nodes
from cosmic_ray.operators.provider import OperatorProvider

USEFUL = re.compile(
    "Replace(True|False|And|Or|Break|Continue)|ZeroIteration|Delete_Not"
    "|_(Add_Sub|Sub_Add|Eq_NotEq|NotEq_Eq|Lt_LtE|LtE_Lt|Gt_GtE|GtE_Gt)$"
)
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
        lines = "\n" * (node.end_pos[0] - node.start_pos[0])  # later lines keep their numbers
        return parso.tree.Leaf(f"({lines})", node.start_pos, node.get_first_leaf().prefix)


OPERATORS = {name: OperatorProvider()[name]() for name in OperatorProvider() if USEFUL.search(name)}
OPERATORS["RemoveStatement"] = RemoveStatement()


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


@cache
def _compiled(definition: Any, mutants: tuple[Mutant, ...]) -> list[CodeType]:
    """One function and those inside of it, with their usual names and line numbers."""
    outside = {id(definition.parent): definition.parent}
    copy, nodes = deepcopy((definition, [mutant.node for mutant in mutants]), outside)
    for mutant, node in zip(mutants, nodes, strict=True):
        siblings = node.parent.children
        new = OPERATORS[mutant.operator].mutate(node, mutant.place)
        siblings[:] = [new if one is node else one for one in siblings]
    owner = definition.search_ancestor("classdef")
    line, column = definition.start_pos
    text = f"class {owner.name.value}:" if owner else ""
    text += "\n" * (line - 1) + " " * column + copy.get_code(include_prefix=False)
    codes = [compile(text, Path(mutants[0].path).resolve(), "exec")]
    for code in codes:
        codes += [one for one in code.co_consts if isinstance(one, CodeType)]
    return codes


def _name_of(code: CodeType) -> tuple[str, str, int]:
    return code.co_filename, code.co_qualname, code.co_firstlineno


@cache
def _functions() -> dict[tuple[str, str, int], FunctionType]:
    gc.unfreeze()
    found = {_name_of(one.__code__): one for one in gc.get_objects() if type(one) is FunctionType}
    gc.freeze()
    return found


def new_code(mutants: Sequence[Mutant]) -> dict[FunctionType, CodeType]:
    """The functions that these mutants change."""
    groups = defaultdict(list)
    for mutant in mutants:
        node = mutant.node
        while outer := node.search_ancestor("funcdef", "async_stmt", "async_funcdef"):
            node = outer
        groups[node.parent if node.parent.type == "decorated" else node].append(mutant)
    return {
        _functions()[_name_of(code)]: code
        for definition, group in groups.items()
        for code in _compiled(definition, tuple(group))
        if code.co_flags & CO_NEWLOCALS and "<" not in code.co_qualname
    }


def changed_lines(commit: str) -> dict[str, set[int]]:
    """By file. Long lines that were only moved do not count."""
    diff = subprocess.check_output(["git", "diff", "-M", "-U0", commit, "raftudp/*.py"], text=True)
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
    import_module(path.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
    for node in ast_nodes(parso.parse(Path(path).read_text())):
        if node.start_pos[0] not in lines or node.search_ancestor("assert_stmt", "parameters"):
            continue
        if node.search_ancestor("funcdef"):
            for name, operator in OPERATORS.items():
                for place, (start, _) in enumerate(operator.mutation_positions(node)):
                    yield Mutant(path, *start, name, node, place)
