"""The public interface is chosen: it is on the reference page, and both clients have it."""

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


def test_both_clients_have_the_same_methods() -> None:
    """With the same arguments and defaults. `Client` has a few more."""
    only_blocking = public(Client) - public(AsyncClient)
    assert only_blocking == {*api_reference.ONLY_BLOCKING, "advance_revision"}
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
