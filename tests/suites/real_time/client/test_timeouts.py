"""Each call has a timeout of its own, if it is given one."""

import asyncio
import inspect
import math
from collections.abc import Callable
from typing import Any

import pytest

from raftudp import AsyncClient, Client, InvalidRequest, NoAnswer, NotDone

SERVER = "HOST:PORT"
CALLS: dict[str, tuple[str, ...]] = {
    "put": ("a", "1"),
    "get": ("a",),
    "delete": ("a",),
    "compare_and_set": ("a", "1", "2"),
    "list": (),
    "status": (),
    "store": (SERVER,),
    "stop": (SERVER,),
    "transfer": (),
    "remove_member": ("ss-0",),
    "add_member": ("ss-0",),
}
"""Every call that asks a server, with arguments."""
WRONG = [0, -1, 1e10, -math.inf, math.nan, True, "3"]
LONG_S = 600.0
"""Longer than a test may take."""


def arguments_of(name: str, server: str) -> list[str]:
    """The arguments of a call, with the address of an existing server."""
    return [server if argument == SERVER else argument for argument in CALLS[name]]


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_every_call_takes_a_timeout(kind: type) -> None:
    """As a keyword. The list of calls above is complete."""
    asking = {
        name
        for name, method in inspect.getmembers(kind, inspect.isfunction)
        if not name.startswith("_") and "timeout" in inspect.signature(method).parameters
    }
    assert set(CALLS) <= asking
    without = {"close", "begin_anew", "run_as_leader", "view", "queue"}  # the last two send nothing
    public = {name for name, _ in inspect.getmembers(kind, inspect.isfunction) if name[0] != "_"}
    assert public - asking == without


@pytest.mark.parametrize("name", CALLS)
def test_a_call_ends_at_its_own_timeout(name: str, silent_server: str) -> None:
    """The client's timeout is longer than this test may take."""
    arguments = arguments_of(name, silent_server)
    with Client(silent_server, timeout=LONG_S) as client:
        call: Callable[..., Any] = getattr(client, name)
        if name == "status":
            assert [report.answer for report in call(timeout=0.05)] == [None]
        else:
            with pytest.raises((NotDone, NoAnswer)):
                call(*arguments, timeout=0.05)


@pytest.mark.parametrize("timeout", WRONG)
def test_a_wrong_timeout_is_refused(timeout: Any, silent_server: str) -> None:
    """Before anything is sent. The error says what is valid."""

    async def work() -> None:
        async with AsyncClient(silent_server) as client:
            for name in CALLS:
                with pytest.raises(InvalidRequest, match="timeout is a number of seconds above 0"):
                    await getattr(client, name)(*arguments_of(name, silent_server), timeout=timeout)

    with Client(silent_server) as client:
        for name in CALLS:
            with pytest.raises(InvalidRequest, match="timeout is a number of seconds above 0"):
                getattr(client, name)(*arguments_of(name, silent_server), timeout=timeout)
    asyncio.run(work())
