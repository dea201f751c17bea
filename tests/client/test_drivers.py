"""The logic of a call exists once. `AsyncClient` inherits it, and `Client` forwards to it."""

import ast
import asyncio
import pydoc
import re
from typing import Any
from unittest.mock import AsyncMock, patch

import pytest

import raftudp
from raftudp import DELETE, AsyncClient, Client, ClientError, Found, InvalidRequest, Item, Swapped
from raftudp.client.client_base import state_of
from tests.suites.repository.generated import api_reference

OWN_LOGIC = {"close", "advance_revision"}
RETURN_OBJECTS = {
    "watch",
    "mirror",
    "view",
    "queue",
    "present",
    "lock",
    "run_as_leader",
    "lease",
    "keep_lease_alive",
    "lifetimes",
}
"""They create an object that has the logic."""


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_method_only_forwards_all_its_arguments(kind: type) -> None:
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
            body = [ast.unparse(line).removeprefix("return ") for line in method.body[1:]]
            assert body == [f"run_blocking(AsyncMethods.{method.name}, {', '.join(arguments)})"]


def test_update_passes_on_the_stop_iteration_of_its_function(silent_server: str) -> None:
    """A coroutine would turn it into a RuntimeError."""
    with Client(silent_server) as client:
        state_of(client).result_of = AsyncMock(return_value=Found(None, 1))
        with pytest.raises(StopIteration):
            client.update("a", lambda _: next(iter(())))


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_help_refers_only_to_exported_names(kind: type) -> None:
    """A user can't look up the others."""
    assert set(re.findall(r"See `(\w+)", pydoc.render_doc(kind))) <= set(raftudp.__all__)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_update_and_holder_use_overridden_methods(silent_server: str, kind: type) -> None:
    """A subclass may add a prefix to keys, or encrypt values. A test may replace these methods."""

    async def done(result: Any) -> Any:
        return result if kind is Client else await result

    async def use() -> None:
        client = kind(silent_server, timeout=60)
        try:
            assert await done(client.update("a", lambda old: old + b"2")) == Item(b"a", b"12", 8)
            assert await done(client.update("a", lambda _: DELETE)) is None
            assert await done(client.holder("a")) is None
        finally:
            await done(client.close())

    with (
        patch.object(kind, "get", side_effect=[Item(b"a", b"1", 7), Item(b"a", b"12", 8), None]),
        patch.object(kind, "compare_and_set", return_value=Swapped(True, 8, "")),
        patch.object(kind, "delete", return_value=True),
        patch.object(kind, "lifetime", return_value=None),
    ):
        asyncio.run(use())


@pytest.mark.parametrize("method", ["get", "list", "list_names", "ask"])
def test_stale_takes_any_truth_value(silent_server: str, method: str) -> None:
    """For example that of an environment variable. The session and the wire need a bool."""
    with Client(silent_server) as client:
        state_of(client).result_of = AsyncMock(return_value=ClientError("silent"))
        for stale in (None, 1, "yes"):
            with pytest.raises(ClientError):
                getattr(client, method)("a", stale=stale)
            assert state_of(client).result_of.call_args.args[0].stale is bool(stale)


@pytest.mark.parametrize("wrong", [{"put": [("a", "1")]}, {"expect": "a"}, {"delete": 1}])
def test_transact_names_an_argument_of_the_wrong_type(silent_server: str, wrong: Any) -> None:
    """A list of pairs is a likely mistake."""
    with Client(silent_server) as client, pytest.raises(InvalidRequest, match=next(iter(wrong))):
        client.transact(**wrong)
