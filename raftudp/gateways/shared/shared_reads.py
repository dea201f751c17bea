"""Lets equal reads that arrive together share one request to the cluster."""

import asyncio
from collections.abc import Awaitable, Callable

type _Callers[ResultT] = dict[asyncio.Future[ResultT], None]
"""The futures of the callers that still wait for a read, in the order of their arrival."""


class SharedReads[RequestT, ResultT]:
    """Lets identical reads share one request to the cluster. Many clients often read the same keys,
    such as the name of a leader.

    A read joins only a request that has not been sent yet. The cluster therefore answers after the
    read began, which keeps the read linearizable.
    """

    def __init__(self, ask: Callable[[RequestT], Awaitable[ResultT]], wait_s: float = 0) -> None:
        """`ask` sends a request to the cluster. A request is delayed for up to `wait_s` while an
        equal one runs, so that more callers can join it.
        """
        self._ask = ask
        self._wait_s = wait_s
        self._sent: dict[RequestT, asyncio.Task[None]] = {}
        self._unsent: dict[RequestT, tuple[asyncio.Task[None], _Callers[ResultT]]] = {}
        self._alone: set[RequestT] = set()
        self._popular: RequestT | None = None
        """The latest request that `read` has sent, if several callers shared it; otherwise None.
        `read_short` shares the next equal request too.
        """

    async def read(self, request: RequestT) -> ResultT:
        """Return the result of `ask(request)`, sharing an equal request that is not sent yet. The
        request is cancelled when all its callers are cancelled.
        """
        loop = asyncio.get_running_loop()
        if (read := self._unsent.get(request)) is None:
            read = self._unsent[request] = (loop.create_task(self._send(request)), {})
        task, callers = read
        result: asyncio.Future[ResultT] = loop.create_future()
        callers[result] = None

        try:
            return await result
        except asyncio.CancelledError:
            del callers[result]
            if not callers:
                if self._unsent.get(request) is read:
                    del self._unsent[request]
                task.cancel()
            raise

    async def read_short(self, request: RequestT) -> ResultT:
        """Like `read`, but for one key or lease. Such a request is usually sent directly, to avoid
        the overhead of sharing.

        It is shared only if an identical direct request is running, or if the last shared request
        was identical and had several callers.
        """
        if request in self._alone or request == self._popular:
            return await self.read(request)
        self._alone.add(request)
        try:
            return await self._ask(request)
        finally:
            self._alone.remove(request)

    async def _send(self, request: RequestT) -> None:
        if self._wait_s and request in self._sent:
            await asyncio.wait([self._sent[request]], timeout=self._wait_s)

        task, callers = self._unsent.pop(request)
        self._sent[request] = task
        self._popular = request if len(callers) > 1 else None

        try:
            result = await self._ask(request)
        except Exception as error:
            for each in callers:
                if not each.done():
                    each.set_exception(error)
        else:
            for each in callers:
                if not each.done():
                    each.set_result(result)
        finally:
            if self._sent.get(request) is task:
                del self._sent[request]
            for each in callers:
                each.cancel()  # a future is still pending only if this task was cancelled
