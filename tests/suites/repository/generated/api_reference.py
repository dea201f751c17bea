"""Writes raftudp/docs/reference/python-api.md from the docstrings.

It reads the source and not the objects, so the page is the same with every version of Python, and
has the docstrings of attributes.
"""

import ast
import inspect
import os
import re
from collections.abc import Iterable, Iterator
from functools import cache
from itertools import groupby, zip_longest
from pathlib import Path
from textwrap import fill
from typing import get_args

import raftudp
from raftudp.formats.wire import replica_states
from raftudp.limits import INTEGER_MAXIMUM
from tests.suites.repository.generated import ROOT

PAGE = ROOT / "raftudp/docs/reference/python-api.md"
HEAD = """# The Python API

This is everything that `raftudp` exports. Other names in the package are internal, and can change.
[Limits](limits.md#keys-and-values) has the sizes of keys, values and transactions.
This page is made from the docstrings, by `python -m tests.suites.repository.generated`.

`raftudp.__version__` is the version as text.
`T` is the type of a view, a queue or your function's result. `D` is that of a default value.
A class for asyncio has the members of its blocking class, and returns the `Async` form of each type
that has one. Only its differences are listed.

Parameters have these types, unless a signature shows another:
"""
USUAL_TYPES = {
    "str | bytes": "key value prefix command query",
    "str": "name server",
    "float | None": "timeout",
    "float | timedelta | None": "ttl",
    "int | None": "revision limit",
    "bool": "stale wait keep_lease",
    "LeaseOrId | None": "lease",
}
DESCRIBED_BY = {"TypedMirror": raftudp.Mirror, "Change": raftudp.Item}
"""Classes whose docstring refers to another class. Members that both have are described once."""
SECTIONS = {
    "Clients": "Client",
    "Results": "Item Items Written Deleted Swapped Transacted PrefixDeleted Renewed Listing"
    " Deletion",
    "Typed values": "TypedView TypedMirror TypedWatch TypedChange",
    "Queues": "JobQueue Job JobCounts JobFailure",
    "Locks": "Lock Held Holder",
    "Leases": "Lease LeaseInfo",
    "Watches and mirrors": "Watch Change Mirror",
    "Errors": "RaftudpError ClientError InvalidRequest NotDone OutcomeUnknown NoAnswer",
    "State machines and tests": "LocalCluster StateMachine Rejected",
    "Administration": "ServerReport StatusAnswer Explanation ServerExplanation Comparison"
    " ServerDigest Dump FeatureLevel Administered Cluster Reported DiagnosisAnswer HistoryAnswer",
}
"""In the order in which a user meets them. The other errors and the classes for asyncio follow."""
NOT_DESCRIBED = ("ConditionalChange", "Fetched", "Found")
ONLY_BLOCKING = ("lifetimes", "advance_revision")
CREATED_BY_USERS = {"Client", "AsyncClient", "LocalCluster"}
Function = ast.FunctionDef | ast.AsyncFunctionDef


@cache
def definition(kind: type) -> ast.ClassDef:
    tree = ast.parse(Path(inspect.getfile(kind)).read_text())
    return next(n for n in tree.body if isinstance(n, ast.ClassDef) and n.name == kind.__name__)


def link(reference: re.Match[str]) -> str:
    """A link from this page to a path in the repository."""
    return f"[{Path(reference[0]).name}]({os.path.relpath(ROOT / reference[0], PAGE.parent)})"


def markdown(docstring: str) -> str:
    """A docstring with its indented examples as code blocks, and links to the manual."""
    paragraphs = []
    for paragraph in re.split(r"\n\n(?! )|\n\n(?= {4}\S)", inspect.cleandoc(docstring)):
        if paragraph.startswith("    "):
            paragraphs.append(paragraph)
        else:
            paragraphs.append(re.sub(r"raftudp/docs/[\w#./-]*\w", link, paragraph))
    return "\n\n".join(paragraphs)


def signature(function: Function, name: str) -> str:
    decorators = {ast.unparse(decorator) for decorator in function.decorator_list}
    result = "" if function.returns is None else ast.unparse(function.returns)
    if decorators & {"property", "cached_property"}:
        return f"{name}: {result}"
    arguments = re.sub(r"^self(: \w+)?(, )?", "", ast.unparse(function.args))
    prefix = "await " if isinstance(function, ast.AsyncFunctionDef) else ""
    text = f"{prefix}{name}({arguments})" + ("" if result == "None" else f" -> {result}")
    return re.sub(r"\b(builtins|calls)\.", "", text)


def with_values(text: str, kind: type) -> str:
    """Replace the constants in default values, such as `LOCK_TTL_S`, by their numbers."""
    known = vars(raftudp.client.calls) | vars(inspect.getmodule(kind))

    def value(match: re.Match[str]) -> str:
        found = known.get(match[1])
        is_readable = isinstance(found, int | float) and found < INTEGER_MAXIMUM
        return f" = {found if is_readable else match[1]}"

    return re.sub(r"=([\w.]+|''|b''|\(\))", value, text)


def with_types_of_mirror(text: str, kind: type) -> str:
    """Replace the type variables of the class that all mirrors share."""
    key, value = ("str", "T") if "Typed" in kind.__name__ else ("bytes", "bytes")
    types = {"K": key, "V": value, "T": "D"}
    return re.sub(r"\b[KVT]\b", lambda match: types[match[0]], text).replace("str | str", "str")


def with_literals(annotation: str) -> str:
    """Replace a type such as `ReplicaRole`, which no page defines, by its values."""
    values = get_args(getattr(replica_states, annotation, None))
    return f"Literal[{', '.join(map(repr, values))}]" if values else annotation


def attributes(body: list[ast.stmt]) -> Iterator[tuple[str, str, str]]:
    """The name, declaration and docstring of each attribute that these statements define."""
    for node, following in zip_longest(body, body[1:]):
        if isinstance(node, ast.AnnAssign | ast.Assign):
            target = node.target if isinstance(node, ast.AnnAssign) else node.targets[0]
            name = ast.unparse(target).removeprefix("self.")
            kind = ast.unparse(node.annotation) if isinstance(node, ast.AnnAssign) else ""
            kind = re.sub(r"^Final(?:\[(.*)\])?$", r"\1", kind)
            kind = with_literals(kind)
            is_text = isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant)
            is_local = name == ast.unparse(target) and node.col_offset > 4
            if name.isidentifier() and not is_local:
                docstring = following.value.value if is_text else ""
                yield name, f"{name}: {kind}" if kind else name, docstring


def members(kind: type) -> dict[str, tuple[str, str]]:
    """The declaration and docstring of each public member, also from internal base classes."""
    found: dict[str, tuple[str, str]] = {}
    for base in reversed(kind.__mro__):
        is_elsewhere = base is not kind and base.__name__ in raftudp.__all__
        if is_elsewhere or not base.__module__.startswith("raftudp."):
            continue
        body = definition(base).body
        declared = {name: (text, docstring) for name, text, docstring in attributes(body)}
        found |= declared
        overloads: dict[str, list[str]] = {}
        for node in body:
            if not isinstance(node, Function):
                continue
            name = kind.__name__ if node.name == "__init__" else node.name
            if node.name == "__init__":
                assigned = {name: (text, about) for name, text, about in attributes(node.body)}
                found |= assigned | declared
            if node.name != "__init__" or name in CREATED_BY_USERS:
                declaration = with_values(signature(node, name), base)
                if "Mirror" in kind.__name__:
                    declaration = with_types_of_mirror(declaration, kind)
                if "overload" in map(ast.unparse, node.decorator_list):
                    # The overloads with these kinds are only for type checkers.
                    if not re.search(r"kind: (object|type\[)", declaration):
                        overloads.setdefault(name, []).append(declaration)
                    continue
                declaration = "`,\n  `".join(overloads.get(name, [declaration]))
                declaration = declaration.replace("HeldT", kind.__name__.replace("Lock", "Held"))
                found.pop(name, None)  # an override has the place that its own class gives it
                found[name] = declaration, ast.get_docstring(node) or ""
    return {name: one for name, one in found.items() if not name.startswith("_")}


def without_usual_types(declaration: str) -> str:
    for annotation, names in USUAL_TYPES.items():
        parameter = rf"(?<=[( ])({'|'.join(names.split())}): {re.escape(annotation)}"
        declaration = re.sub(rf"{parameter} = ", r"\1=", declaration)
        declaration = re.sub(rf"{parameter}(?=[,)])", r"\1", declaration)
    return declaration


def as_code(texts: Iterable[str]) -> str:
    return ", ".join(f"`{text}`" for text in texts)


def listed(found: dict[str, tuple[str, str]]) -> Iterator[str]:
    """An item for each member. Neighbours with the same docstring, or with none, share one."""
    for docstring, group in groupby(found.values(), key=lambda member: member[1]):
        declarations = as_code(without_usual_types(declaration) for declaration, _ in group)
        text = "\n".join(f"  {line}".rstrip() for line in markdown(docstring).splitlines())
        yield f"- {declarations}" + (f"\n\n{text}" if text else "")


def differences(kind: type, blocking: type) -> Iterator[str]:
    """The methods of a class for asyncio that need `await`, and members with another signature."""
    known = {declaration for declaration, _ in members(blocking).values()}
    found = members(kind)
    same = [name for name in found if re.sub("Async|await ", "", found[name][0]) in known]
    if awaited := [name for name in same if found[name][0].startswith("await ")]:
        yield fill(f"Await {as_code(awaited)}.", 100)
    yield from listed({name: one for name, one in found.items() if name not in same})


def described(kind: type) -> Iterator[str]:
    yield f"### {kind.__name__}"
    if issubclass(kind, Exception):
        yield "Derived from " + " and ".join(f"`{base.__name__}`" for base in kind.__bases__) + "."
    yield markdown(ast.get_docstring(definition(kind)) or "")
    if kind.__name__.startswith("Async"):
        yield from differences(kind, getattr(raftudp, kind.__name__.removeprefix("Async")))
        return
    found = members(kind)
    if other := DESCRIBED_BY.get(kind.__name__):
        known = {docstring for _, docstring in members(other).values()}
        found |= {name: (text, "") for name, (text, about) in found.items() if about in known}
    only_blocking = {name: found.pop(name) for name in ONLY_BLOCKING if name in found}
    yield from listed(found)
    if only_blocking:
        yield "#### Methods that only `Client` has"
        yield from listed(only_blocking)


def page() -> str:
    """The whole text."""
    left = set(raftudp.__all__) - {"__version__", "DELETE", *NOT_DESCRIBED}
    contents = (f"- [{title}](#{title.lower().replace(' ', '-')})" for title in SECTIONS)
    types = (f"- {as_code(names.split())}: `{kind}`" for kind, names in USUAL_TYPES.items())
    parts = [markdown(HEAD), "\n".join(types), "The sections are:", "\n".join(contents)]
    for title, text in SECTIONS.items():
        names = text.split()
        names += [f"Async{name}" for name in names if f"Async{name}" in left]
        if title == "Errors":
            names += sorted(left.intersection(vars(raftudp.errors)).difference(names))
        left.difference_update(names)
        parts.append(f"## {title}")
        for name in names:
            parts += described(getattr(raftudp, name))
    assert not left, f"add {left} to SECTIONS"
    others = as_code(NOT_DESCRIBED)
    parts += [
        "## Other names",
        f"These are exported too, but applications don't need them: {others}.",
    ]
    return "\n\n".join(parts) + "\n"
