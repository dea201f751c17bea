"""Finds the newest release that has each version of a file of tests.

A version is the file's text together with the sources of its cases: the modules of `tests` that it
uses, also through others, and the pages of the manual that these name.
"""

from __future__ import annotations

import ast
import fnmatch
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import TypeAlias

Tree: TypeAlias = Mapping[str, str]
"""The text of each file of a release, by path."""
Version: TypeAlias = frozenset[tuple[str, str]]
"""The path and the text of a file of tests, and of each of its sources."""

WITHOUT_CASES = {
    "tests/client/world.py",
    "tests/in_memory_async_client.py",
    "tests/in_memory_cluster.py",
    "tests/shell/fakes.py",
    "tests/suites/integration/commands.py",
    "tests/suites/integration/replicas.py",
    "tests/suites/integration/scripted_servers.py",
    "tests/suites/integration/up_process.py",
    "tests/suites/manual.py",
}
"""Many tests use these modules, which only provide clusters, commands and a parser. Any other
module may have a table of cases, so its change makes a new version.
"""
_PARAMETERS = re.compile(r"params=|parametrize")


def newest_versions(trees: Mapping[str, Tree], patterns: Sequence[str]) -> dict[str, list[str]]:
    """For each release, the files that match a pattern, and whose version no later release has.
    `trees` begins with the oldest release.
    """
    seen: set[Version] = set()
    files: dict[str, list[str]] = {}
    for release, tree in reversed(list(trees.items())):
        paths = [path for pattern in patterns for path in sorted(fnmatch.filter(tree, pattern))]
        versions = {path: _version_of(path, tree) for path in paths}

        files[release] = [path for path, version in versions.items() if version not in seen]
        seen.update(versions.values())
    return files


def _version_of(path: str, tree: Tree) -> Version:
    conftest = f"{path.rpartition('/')[0]}/conftest.py"
    sources = {path, conftest} & tree.keys()

    # The parameters of a fixture are cases too. Without any, the fixtures' modules add no case.
    unread = [path]
    if _PARAMETERS.search(tree.get(conftest, "")):
        unread.append(conftest)

    while unread:
        modules, pages = _named_in(tree[unread.pop()])
        new_modules = (modules & tree.keys()) - WITHOUT_CASES - sources
        unread += new_modules
        sources |= new_modules
        for page in pages:
            sources.update(fnmatch.filter(tree, page))

    return frozenset((name, tree[name]) for name in sources)


@cache
def _named_in(text: str) -> tuple[frozenset[str], frozenset[str]]:
    """The paths that a module's imports may mean, and a pattern for each page that it names."""
    modules = set()
    pages = set()
    for name in _names(ast.parse(text)):
        if module := re.match(r"tests(\.\w+)+", name):
            modules.add(module[0].replace(".", "/") + ".py")
        elif re.fullmatch(r"\S+\.md", name):
            pages.add("*" + name.replace("**/", "*"))
        elif name == "GUIDES":
            pages.add("*.md")
    return frozenset(modules), frozenset(pages)


def _names(module: ast.Module) -> Iterator[str]:
    """What a module imports, and its strings. A string can name a page, or a module to run."""
    for node in ast.walk(module):
        if isinstance(node, ast.ImportFrom):
            yield str(node.module)
            for imported in node.names:
                yield imported.name
                yield f"{node.module}.{imported.name}"
        elif isinstance(node, ast.Import):
            yield from (imported.name for imported in node.names)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value
