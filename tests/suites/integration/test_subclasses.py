"""Users derive their own classes from both clients."""

from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import patch

import pytest

from raftudp import AsyncClient, Client
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

Done = Callable[[Any], Any]


@pytest.fixture(params=[Client, AsyncClient])
def own(request: pytest.FixtureRequest, real: RealCluster, done: Done) -> Iterator[Any]:
    class Own(request.param):
        def __init__(self) -> None:
            super().__init__(real.servers, key_file=real.key_file, timeout=TIMEOUT_S)

        def compare_and_set(self, key: str, old: bytes, new: bytes, timeout: float) -> Any:
            return super().compare_and_set(key, old, new.upper(), timeout=timeout)

    async def create() -> Own:
        return Own()

    client = done(create())
    yield client
    done(client.close())


def test_an_override_needs_only_the_parameters_in_use(own: Any, done: Done) -> None:
    """`update` passes no option that its caller has not given."""
    done(own.update("a", lambda _: "b"))
    assert done(own.get("a")).value == b"B"


def test_a_subclass_may_choose_any_private_name(own: Any) -> None:
    private = [name for name in dir(own) if name.startswith("_") and not name.endswith("__")]
    assert private == ["_raftudp_state", "_raftudp_state_type"]


@pytest.mark.parametrize(
    ("call", "overridden"),
    [
        ("explain", "status"),
        ("explain", "ask_diagnosis"),
        ("explain", "ask_history"),
        ("feature_level", "status"),
        ("feature_level", "ask_diagnosis"),
        ("compare", "status"),
        ("store ss-0", "status"),
    ],
)
def test_reports_use_overridden_methods(own: Any, done: Done, call: str, overridden: str) -> None:
    """A subclass may cache or filter the answers of servers."""
    name, *arguments = call.split()
    with patch.object(own, overridden, wraps=getattr(own, overridden)) as method:
        done(getattr(own, name)(*arguments))
    method.assert_called()


@pytest.mark.parametrize("name", ["status", "ask_diagnosis", "ask_history"])
@pytest.mark.parametrize(
    "meaning",
    [
        lambda _self: pytest.fail("it takes no arguments, so it is no override"),
        lambda _self, *_, **__: {"healthy": True},
        lambda self, *_, **__: self.explain(),
        "running",
    ],
    ids=["no parameters", "another result", "calls explain", "no method"],
)
def test_a_subclass_gives_a_name_another_meaning(
    own: Any, done: Done, name: str, meaning: object
) -> None:
    setattr(type(own), name, meaning)
    assert done(own.store("ss-0")) and done(own.compare()).equal and done(own.explain()).text
    assert done(own.feature_level()).newest and done(own.raise_feature_level())
