"""The public interface is chosen: it is on the reference page, and both clients have it."""

import ast
import builtins
import collections.abc
import contextlib
import inspect
import re

import raftudp
from raftudp import AsyncClient, Client
from raftudp_shell.shell import Shell
from tests.suites.repository.generated import api_reference


def public(kind: type) -> set[str]:
    return {name for name in dir(kind) if not name.startswith("_")}


def parameters(member: object) -> list[tuple[str, object, object]]:
    found = inspect.signature(member).parameters.values() if callable(member) else ()
    return [(one.name, one.kind, one.default) for one in found]


def test_the_reference_page_has_each_export() -> None:
    text = api_reference.PAGE.read_text()
    assert not [name for name in raftudp.__all__ if name not in text]


def shown_to_users(kind: type) -> set[str]:
    """The public names that raftudp gives a class, and the attributes that its methods set."""
    names: set[str] = set()
    for base in kind.__mro__:
        if not base.__module__.startswith("raftudp."):
            continue

        names.update(vars(base))
        for node in ast.walk(api_reference.definition(base)):
            match node:
                case ast.Attribute(value=ast.Name("self"), ctx=ast.Store()):
                    names.add(node.attr)
    return {name for name in names if not name.startswith("_")} - set(dir(Exception))


def set_by_functions(kind: type) -> set[str]:
    """The public attributes that the functions in the file of a class set on any object."""
    source = inspect.getsource(inspect.getmodule(kind))
    functions = [one for one in ast.parse(source).body if isinstance(one, api_reference.Function)]

    names: set[str] = set()
    for function in functions:
        for node in ast.walk(function):
            if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store):
                names.add(node.attr)
    return {name for name in names if not name.startswith("_")} - set(dir(Exception))


def documented(kind: type) -> set[str]:
    """The members that the reference page lists for a class, its bases and its blocking form."""
    page = api_reference.PAGE.read_text()
    titles = {base.__name__ for base in kind.__mro__}
    titles |= {title.removeprefix("Async") for title in titles}

    names: set[str] = set()
    for section in page.split("\n### "):
        title, _, text = section.partition("\n")
        if title in titles:
            for item in re.findall(r"^- .*(?:\n  `.*)*", text, re.MULTILINE):
                names.update(re.findall(r"`(?:await )?(\w+)", item))
    return names


def test_an_exported_class_shows_only_what_the_manual_documents() -> None:
    """What only raftudp needs is a function in the file of the class, or an internal object."""
    names = set(raftudp.__all__) - {"__version__", "DELETE", *api_reference.NOT_DESCRIBED}
    classes = [getattr(raftudp, name) for name in sorted(names)]

    undocumented = [
        f"{kind.__name__}.{member}"
        for kind in classes
        for member in (shown_to_users(kind) | set_by_functions(kind)) - documented(kind)
    ]

    assert {"token", "lost", "check"} <= shown_to_users(raftudp.Held)
    assert not undocumented


def test_both_clients_have_the_same_methods() -> None:
    """With the same arguments and defaults. `Client` has a few more."""
    only_blocking = public(Client) - public(AsyncClient)
    assert only_blocking == set(api_reference.ONLY_BLOCKING)
    for name in public(AsyncClient):
        assert parameters(getattr(Client, name)) == parameters(getattr(AsyncClient, name)), name


def test_each_public_signature_can_be_inspected() -> None:
    """An annotation that is imported only under `TYPE_CHECKING` would raise NameError."""
    exported = [getattr(raftudp, name) for name in raftudp.__all__]
    classes = [kind for kind in (*exported, Shell) if isinstance(kind, type)]
    members = [
        inspect.getattr_static(kind, name)
        for kind in classes
        for name in (*public(kind), "__init__")
    ]
    functions = [member.fget if isinstance(member, property) else member for member in members]

    signatures = [inspect.signature(one) for one in functions if inspect.isfunction(one)]

    assert inspect.signature(Client.put) in signatures


def test_the_clients_return_only_exported_types() -> None:
    """Otherwise a program could not name them in its annotations."""
    standard = {*dir(builtins), *dir(collections.abc), *dir(contextlib), "T"}
    results = [
        re.split(" -> |^[a-z_]+: ", declaration)[1:]
        for client in (Client, AsyncClient)
        for declaration, _ in api_reference.members(client).values()
    ]
    named = {word for result in results for word in re.findall(r"\w+", "".join(result))}
    assert {"Item", "Cluster", "AsyncWatch"} <= named
    assert named - standard - set(raftudp.__all__) == set()
