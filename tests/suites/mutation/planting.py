"""Puts the code of mutants into the functions of this process."""

import gc
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from functools import cache, lru_cache
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

from tests.suites.mutation.mutants import OPERATORS, Mutant

type CodeName = tuple[str, int, int]
"""The qualified name and first line of a code object, and its place among those that share both."""


def new_code(mutants: Sequence[Mutant]) -> dict[FunctionType, CodeType]:
    """The new code of each function that these mutants change. That includes inner functions that
    exist already, because a change of their outer function would come too late for them.
    """
    by_path = defaultdict(list)
    for mutant in mutants:
        by_path[mutant.path].append(mutant)

    codes = {}
    for path, group in by_path.items():
        codes |= _new_code_in(path, tuple(group))
    return codes


def plant(codes: dict[FunctionType, CodeType], on_line: Callable[[str, int], None]) -> None:
    """Replace the code of these functions. `on_line` gets the file and the number of each line of
    the new code when it runs for the first time.
    """
    monitoring = sys.monitoring

    def note(code: CodeType, line: int) -> object:
        on_line(code.co_filename, line)
        return monitoring.DISABLE

    monitoring.use_tool_id(monitoring.PROFILER_ID, "planted mutants")
    monitoring.register_callback(monitoring.PROFILER_ID, monitoring.events.LINE, note)

    for function, code in codes.items():
        function.__code__ = code
        for part in _with_inner(code):
            monitoring.set_local_events(monitoring.PROFILER_ID, part, monitoring.events.LINE)


@cache
def file_name(path: str) -> str:
    """The name that code objects have for a source file."""
    return str(Path(path).resolve())


@lru_cache(maxsize=256)
def _new_code_in(path: str, mutants: tuple[Mutant, ...]) -> dict[FunctionType, CodeType]:
    mutated = _compiled(path, _mutated_source(mutants))

    replacements = {}
    for name, original in _original(path).items():
        # A function in a statement that a mutant has removed gets no code.
        if mutated.get(name, original) != original:
            replacements[original] = mutated[name]

    functions = _functions().get(file_name(path), ())
    return {one: replacements[one.__code__] for one in functions if one.__code__ in replacements}


def _mutated_source(mutants: Sequence[Mutant]) -> str:
    """The text of the file with these mutants. Each line keeps its number."""
    by_function = defaultdict(list)
    for mutant in mutants:
        node = mutant.node
        while outer := node.search_ancestor("funcdef"):
            node = outer
        by_function[node].append(mutant)

    texts = {node: _mutated_function(node, tuple(group)) for node, group in by_function.items()}

    def text_of(node: Any) -> str:
        if node.type == "funcdef" and node in texts:
            return texts[node]
        if node.type == "funcdef" or not hasattr(node, "children"):
            return node.get_code()
        return "".join(map(text_of, node.children))

    return text_of(mutants[0].node.get_root_node())


@cache
def _mutated_function(definition: Any, mutants: tuple[Mutant, ...]) -> str:
    outside = {id(definition.parent): definition.parent}  # the rest of the file is not copied
    copy, nodes = deepcopy((definition, [mutant.node for mutant in mutants]), outside)

    for mutant, node in zip(mutants, nodes, strict=True):
        siblings = node.parent.children
        new = OPERATORS[mutant.operator].mutate(node, mutant.place)
        siblings[:] = [new if one is node else one for one in siblings]
    return copy.get_code()


@cache
def _original(path: str) -> dict[CodeName, CodeType]:
    return _compiled(path, Path(path).read_text())


def _compiled(path: str, source: str) -> dict[CodeName, CodeType]:
    """All code objects of a file. They are equal to those of an import, unless the text differs."""
    module = compile(source, file_name(path), "exec", dont_inherit=True)

    codes = {}
    counts = Counter[tuple[str, int]]()
    for code in _with_inner(module):
        name = code.co_qualname, code.co_firstlineno
        codes[*name, counts[name]] = code
        counts[name] += 1
    return codes


def _with_inner(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _with_inner(constant)


@cache
def _functions() -> dict[str, list[FunctionType]]:
    """The functions of this process, by the name of their file."""
    gc.unfreeze()  # otherwise the objects of the collection would be missing
    found = defaultdict(list)
    for one in gc.get_objects():
        if type(one) is FunctionType:
            found[one.__code__.co_filename].append(one)
    gc.freeze()

    return found
