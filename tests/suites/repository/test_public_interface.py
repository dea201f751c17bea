"""The public interface is chosen: it is on the reference page, and both clients have it."""

import builtins
import collections.abc
import contextlib
import inspect
import re

import raftudp
from raftudp import AsyncClient, Client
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
