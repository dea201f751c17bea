"""Submits the cluster requests of many calls together, and passes each result to its call."""

import asyncio
from collections.abc import Callable
from typing import Protocol

from starlette.requests import ClientDisconnect

from raftudp.client.async_state import AsyncState
from raftudp.client.client_base import state_of
from raftudp.client.requests import ClientOperation
from raftudp.client.results import Value
from raftudp.gateways.etcd.services.plans import Plan
from raftudp.gateways.shared.connections import Connection
from raftudp.gateways.shared.gateway import Gateway


class Waiter(Protocol):
    """A call that waits for the cluster."""

    def complete(self, outcome: Value | Exception) -> None:
        """Receive the result of the call's request to the cluster. This method raises nothing."""


class SharedRequest:
    """One request to the cluster, and the calls that wait for it. Equal reads share a request."""

    __slots__ = ("_cancel", "_owner", "_waiters")

    def __init__(self, owner: Submissions, first: Waiter) -> None:
        self._owner = owner
        self._waiters: dict[Waiter, None] = {first: None}
        self._cancel: Callable[[], None] | None = None

    def add(self, waiter: Waiter) -> None:
        """Let one more call wait for this request, which is not submitted yet."""
        self._waiters[waiter] = None

    def begin(self, state: AsyncState, operation: ClientOperation) -> None:
        """Pass the request to the cluster's client, unless no call waits for it any more."""
        if self._waiters:
            try:
                self._cancel = state.begin_for(operation, state.timeout_s, self._receive)
            except Exception as error:
                self.complete(error)

    def complete(self, outcome: Value | Exception) -> None:
        """Give the request's result or error to its waiting calls."""
        for waiter in self._waiters:
            waiter.complete(outcome)

    def _receive(self, outcome: Value | Exception) -> None:
        """Queue the finished request's result or error for delivery to its waiting calls."""
        self._cancel = None
        self._owner.note_end(self, outcome)

    def remove(self, waiter: Waiter) -> None:
        """Remove a cancelled call from the waiters. If no waiter is left, cancel the request, so
        that it is not sent again.
        """
        del self._waiters[waiter]
        if not self._waiters and self._cancel is not None:
            self._cancel()
            self._cancel = None


class Submissions:
    """Collects the cluster operations (`Plan`) of calls, and submits them together.

    Identical reads share one request. A read never joins a request that is already submitted,
    because its result might then not be linearizable.
    """

    def __init__(self, gateway: Gateway) -> None:
        self._state = state_of(gateway.client)
        self._log = gateway.log
        self._loop = asyncio.get_running_loop()
        self._reads: dict[ClientOperation, SharedRequest] = {}
        self._writes: list[tuple[ClientOperation, SharedRequest, Connection]] = []
        self._ended: list[tuple[SharedRequest, Value | Exception]] = []
        self._will_submit = False

    def add(self, plan: Plan, waiter: Waiter, connection: Connection) -> SharedRequest:
        """Add a call's plan. It is submitted with the present batch, or else after this event-loop
        iteration.
        """
        if plan.change is not None:
            submission = SharedRequest(self, waiter)
            self._writes.append((plan.operation, submission, connection))
        elif plan.operation in self._reads:
            submission = self._reads[plan.operation]
            submission.add(waiter)
        else:
            submission = self._reads[plan.operation] = SharedRequest(self, waiter)

        if not self._will_submit:
            self._will_submit = True
            self._loop.call_soon(self.submit)
        return submission

    def begin_batch(self) -> None:
        """Keep `add` from scheduling a submission. The caller must call `submit` after adding its
        batch.
        """
        self._will_submit = True

    def submit(self) -> None:
        """Submit all collected reads and writes to the cluster's client.

        A write is dropped if its caller has disconnected. The caller may have retried the write
        elsewhere and made newer writes since, which this late write could overwrite.
        """
        reads = self._reads
        writes = self._writes
        self._reads = {}
        self._writes = []
        self._will_submit = False

        for operation, submission in reads.items():
            submission.begin(self._state, operation)

        connected = None
        for operation, submission, connection in writes:
            if connection is connected or connection.is_connected():
                connected = connection
                submission.begin(self._state, operation)
            else:
                submission.complete(ClientDisconnect())

    def note_end(self, submission: SharedRequest, outcome: Value | Exception) -> None:
        """Record that a request has ended. Its calls are answered after this event-loop
        iteration.
        """
        if not self._ended:
            self._loop.call_soon(self._answer)
        self._ended.append((submission, outcome))

    def _answer(self) -> None:
        """Answer the calls whose requests have ended."""
        # Sockets are written after this, so the log gets each audit line before its answer.
        ended = self._ended
        self._ended = []
        self._log.hold_changes()
        try:
            for submission, outcome in ended:
                submission.complete(outcome)
        finally:
            self._log.write_changes()
