"""The source files, their groups and their syntax trees."""

import ast
import gc
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from tests.suites.repository.files import ROOT

GROUPS = ("core", "formats", "gateways", "operations", "server", "system")
SOURCES = sorted([*ROOT.glob("raftudp/**/*.py"), *ROOT.glob("shell/**/*.py")])


@cache
def tree_of(path: Path) -> ast.Module:
    tree = ast.parse(path.read_text())
    gc.freeze()  # otherwise each later garbage collection would scan all trees
    return tree


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """At any depth. `ast.walk` would spend most of its time in expressions."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for inner in getattr(node, field, ()):
            yield inner
            yield from statements(inner)
