"""The logic of a call exists once. `Client` and `AsyncClient` only forward to it."""

from __future__ import annotations

import ast
import asyncio
from unittest.mock import AsyncMock, create_autospec

import pytest

from raftudp import AsyncClient, Client, Found
from raftudp.compat.clients.methods import RELEASED
from tests import api_reference

OWN_LOGIC = {"close"}
RETURN_OBJECTS = {
    "watch",
    "mirror",
    "present",
    "lock",
    "run_as_leader",
    "lease",
    "keep_lease_alive",
    "lifetimes",
}
"""They create an object that has the logic."""


@pytest.mark.parametrize(
    ("kind", "form"),
    [(Client, "run_blocking(methods.{}, {})"), (AsyncClient, "await methods.{}({})")],
)
def test_a_method_only_forwards_all_its_arguments(kind: type, form: str) -> None:
    """Logic belongs into `client/methods.py`. A forgotten argument would be ignored silently."""
    for method in api_reference.definition(kind).body:
        if not isinstance(method, api_reference.Function) or method.name[0] == "_":
            continue
        if method.name in RETURN_OBJECTS:
            branches = ast.If | ast.IfExp | ast.For | ast.While | ast.Try
            assert not any(isinstance(node, branches) for node in ast.walk(method)), method.name
        elif method.name not in OWN_LOGIC:
            arguments = [one.arg for one in method.args.args]
            arguments += [f"{one.arg}={one.arg}" for one in method.args.kwonlyargs]
            name = "list_keys" if method.name == "list" else method.name
            body = [ast.unparse(line).removeprefix("return ") for line in method.body[1:]]
            assert body == [form.format(name, ", ".join(arguments))]


def test_update_passes_on_the_stop_iteration_of_its_function(silent_server: str) -> None:
    """A coroutine would turn it into a RuntimeError."""
    with Client(silent_server) as client:
        client._result_of = AsyncMock(return_value=Found(None, 1))
        with pytest.raises(StopIteration):
            client.update("a", lambda _: next(iter(())))


def test_internal_methods_are_hidden_and_still_there(silent_server: str) -> None:
    """Completion and the reference don't offer them. Programs and their mocks find them."""

    async def offered() -> list[str]:
        async with AsyncClient(silent_server) as client:
            return dir(client)

    with Client(silent_server) as client:
        shown = {*dir(client), *asyncio.run(offered()), *api_reference.members(Client)}
        assert "put" in shown and shown.isdisjoint(RELEASED)
        for one in (client, create_autospec(Client, instance=True)):
            assert all(hasattr(one, name) for name in RELEASED)
