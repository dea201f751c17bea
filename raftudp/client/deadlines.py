"""One timeout for all requests of a call."""

from collections.abc import Callable

from raftudp.client import calls
from raftudp.client.client_base import ClientState
from raftudp.errors import NotDone


def deadline(state: ClientState, timeout: float | None, goal: str) -> Callable[[], float]:
    """Begin the timeout of a call, and return a function that gives the seconds that are left.

    If none are left, that function raises NotDone with the text "the timeout ended before `goal`".
    """
    end_s = state.waits.now_s() + calls.call_timeout(timeout, state.timeout_s)

    def left_s() -> float:
        seconds = end_s - state.waits.now_s()
        if seconds <= 0:
            raise NotDone(f"not done: the timeout ended before {goal}")
        return seconds

    return left_s
