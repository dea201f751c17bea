"""Groups calls that arrive together with the same credentials, to authenticate each group once."""

import asyncio

from raftudp.gateways.etcd.calls.submissions import Submissions
from raftudp.gateways.etcd.calls.unary_call import UnaryCall
from raftudp.gateways.shared.authentication import ValidToken

type _Key = tuple[str, str | None, str | None]
"""What the calls of a batch have in common: method, token and certificate name."""


class Batches:
    """Groups calls that arrive together into batches, checks each batch's token once, and starts
    its calls. The calls of a batch have the same credentials, so a slow check delays no other
    caller.

    No call joins a batch whose check has begun, and no result is kept for the next batch. So a call
    is never accepted on the basis of a check from before its arrival.
    """

    def __init__(self, submissions: Submissions) -> None:
        self._submissions = submissions
        self._loop = asyncio.get_running_loop()
        self._open: dict[_Key, _Batch] = {}
        self._batch_of: dict[UnaryCall, _Batch] = {}
        """The calls that have neither begun nor ended."""

    def add(self, call: UnaryCall) -> None:
        """Add a call to its batch, which begins after this event-loop iteration."""
        origin = call.caller.origin
        key = call.method.name, origin.token, origin.certificate_name
        if (batch := self._open.get(key)) is None:
            batch = self._open[key] = _Batch(self._loop.create_task(self._run(key)))
        batch.calls[call] = None
        self._batch_of[call] = batch

    def remove(self, call: UnaryCall) -> None:
        """Remove a call that has ended before its batch has begun."""
        self._batch_of.pop(call).remove(call)

    async def _run(self, key: _Key) -> None:
        batch = self._open.pop(key)
        first = next(iter(batch.calls), None)

        token = None
        if first is not None and first.method.needs_token:
            batch.begin_check()
            try:
                token = await first.caller.identify()
            except Exception as error:
                for call in batch.take():
                    call.end(error)

        self._begin(batch.take(), token)

    def _begin(self, calls: list[UnaryCall], token: ValidToken | None) -> None:
        self._submissions.begin_batch()

        accepted = None
        for call in calls:
            self._batch_of.pop(call, None)
            if token is not None:
                call.stream.note_caller(token.name)
                if accepted is not None and accepted.origin == call.caller.origin:
                    call.caller.accept_like(accepted)
                else:
                    accepted = call.caller
                    accepted.accept(token)
            call.begin()

        self._submissions.submit()


class _Batch:
    """The calls of one batch, in the order of arrival."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task
        self.calls: dict[UnaryCall, None] = {}
        self._is_checking = False

    def begin_check(self) -> None:
        """Mark the token check as running, until `take` is called."""
        self._is_checking = True

    def take(self) -> list[UnaryCall]:
        """Mark the token check as finished, and return the calls that have not ended meanwhile."""
        self._is_checking = False
        return list(self.calls)

    def remove(self, call: UnaryCall) -> None:
        """Remove a call that has ended, and cancel the token check if no call is left. Without a
        quorum, checks that nobody needs would pile up.
        """
        del self.calls[call]
        if self._is_checking and not self.calls:
            self._task.cancel()
