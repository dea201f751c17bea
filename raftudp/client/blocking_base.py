"""How the blocking client passes operations to the thread of its session, and waits for them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from raftudp.client.client_base import ClientBase
from raftudp.client.connection.session_thread import ResultQueue, SessionThread
from raftudp.client.requests import ClientOperation, TimedQuestions
from raftudp.client.results import Listing, Reported, Value
from raftudp.errors import ClientError


class BlockingBase(ClientBase):
    """The part of `Client` on which `steps`, `many_keys` and `low_level_methods` build."""

    _thread: SessionThread
    ask_status: Callable[..., Mapping[str, Reported | ClientError]]
    read_page: Callable[..., Listing]

    async def _ask_servers(self, questions: TimedQuestions) -> dict[str, Value | ClientError]:
        self._thread.link.require_cluster_key()
        asked = [(one, timeout_s, self._begin(one, timeout_s)) for one, timeout_s in questions]
        return {str(each[0].server): self._thread.wait(*each) for each in asked}

    async def _result_of(self, operation: ClientOperation, timeout_s: float) -> Value | ClientError:
        outcome: ResultQueue = self._thread.new_queue()
        try:
            self._thread.submit(operation, timeout_s, outcome)
            return self._thread.wait(operation, timeout_s, outcome)
        except ClientError:
            raise  # the operation was not accepted
        except BaseException:  # Ctrl-C, or what another signal's handler raises
            self._thread.interrupt(outcome)
            raise

    async def _results_of(
        self, operations: Sequence[ClientOperation], timeout_s: float
    ) -> list[Value | ClientError]:
        """Run operations at the same time."""
        outcomes: list[ResultQueue] = []
        try:
            outcomes.extend(self._begin(operation, timeout_s) for operation in operations)
            waiting = zip(operations, outcomes, strict=True)
            return [self._thread.wait(one, timeout_s, outcome) for one, outcome in waiting]
        except BaseException:
            for outcome in outcomes:
                self._thread.interrupt(outcome)
            raise

    def _begin(self, operation: ClientOperation, timeout_s: float) -> ResultQueue:
        """Start a call without waiting for its result."""
        outcome: ResultQueue = self._thread.new_queue()
        self._thread.submit(operation, timeout_s, outcome)
        return outcome
