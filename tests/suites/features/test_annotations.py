"""A user's function may have annotations that are imported only for type checkers."""

from typing import TYPE_CHECKING

import pytest

from raftudp import Client
from raftudp.client.coroutines import run_blocking
from raftudp.client.overrides import call_override

if TYPE_CHECKING:
    from raftudp import Held, Job, ServerReport

pytestmark = pytest.mark.every_python


class Finished(BaseException):
    """Ends a worker."""


def test_a_leader(other: Client) -> None:
    def lead(held: Held) -> str:
        return held.name

    assert other.run_as_leader("leader", lead) == "leader"


def test_a_worker(other: Client) -> None:
    def work(job: Job[int]) -> None:
        raise Finished(job.value)

    queue = other.queue("q", int)
    queue.put(7)

    with pytest.raises(Finished, match="7"):
        queue.work(work)


def test_a_decorated_function(other: Client) -> None:
    @other.present("here", "yes", ttl=600)
    def read(_held: Held | None = None) -> bytes:
        return other.get("here").value

    assert read() == b"yes"


def test_an_override() -> None:
    class Own:
        def status(self) -> list[ServerReport]:
            return []

    async def status(_client: object) -> None:
        raise AssertionError("the override was not called")

    assert run_blocking(call_override, Own(), status, lambda _: True) == []
