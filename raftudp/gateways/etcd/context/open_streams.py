"""Ends watches, lease renewal streams and waits for locks when their token becomes invalid, the
leader is lost, or the gateway stops.

The checks are shared by all streams, so an idle stream takes no processor time.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

from raftudp.errors import ClientError
from raftudp.formats.wire.replica_states import LEADER
from raftudp.gateways.etcd.context.latest_revision import LatestRevision
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.shared.authentication import CHECK_INTERVAL_S, ValidToken
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import TOKEN_RECORD_PREFIX

LEADER_INTERVAL_S: Final = 1.0
BUSY_LEADER_TIMEOUT_S: Final = 0.5


class OpenStream:
    """The tasks of one stream. If any task fails, the stream ends and the other tasks are
    cancelled.
    """

    def __init__(self, token: ValidToken, address: str, *, requires_leader: bool) -> None:
        self.token: Final = token
        self.address: Final = address
        self.requires_leader: Final = requires_leader
        self._tasks: set[asyncio.Task[None]] = set()
        self._ended: asyncio.Future[BaseException | None] = asyncio.Future()

    def start(self, work: Coroutine[Any, Any, None], *, is_last: bool = False) -> None:
        """Run `work` in a task that ends with the stream at the latest. With `is_last`, the stream
        ends when `work` does.
        """
        if self._ended.done():
            work.close()
            return
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._task_ended)
        if is_last:
            task.add_done_callback(lambda _: self.end())

    def _task_ended(self, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        if task.cancelled():
            return

        error = task.exception()
        if error is not None:
            self.end(error)

    def end(self, error: BaseException | None = None) -> None:
        """End the stream: `wait` then raises `error`, or returns if that is None."""
        if not self._ended.done():
            self._ended.set_result(error)

    async def wait(self) -> None:
        """Wait until the stream ends, and cancel its tasks. Raises the error that ended the stream,
        if any.
        """
        try:
            if (error := await self._ended) is not None:
                raise error
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)


class OpenStreams:
    """All streams of one gateway."""

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        self.latest: Final = LatestRevision(gateway, self._tell_of_new_cluster)
        self._by_token: dict[ValidToken, set[OpenStream]] = {}
        self._on_new_cluster: dict[OpenStream, Callable[[], None]] = {}
        self._impatient: set[asyncio.Timeout] = set()
        """The timeouts that end the running blocks of `while_leader_is_reached`."""
        gateway.start_task(self._end_at_stop())

    async def serve(
        self, stream: OpenStream, on_new_cluster: Callable[[], None] | None = None
    ) -> None:
        """Include a stream in the periodic checks of tokens and the leader, and wait until it ends.
        Raises the error that ended the stream, if any. `on_new_cluster` is called if the cluster is
        replaced meanwhile by one with a different ID.
        """
        token = stream.token
        if (streams := self._by_token.get(token)) is None:
            streams = self._by_token[token] = set()
            self._gateway.start_task(self._check_token(token, streams))
        if self._gateway.stopping.is_set():
            stream.end(EtcdError(*failures.STOPPED))

        streams.add(stream)
        if on_new_cluster is not None:
            self._on_new_cluster[stream] = on_new_cluster
        try:
            await stream.wait()
        finally:
            streams.remove(stream)
            self._on_new_cluster.pop(stream, None)

    def _all(self) -> list[OpenStream]:
        return [stream for streams in self._by_token.values() for stream in streams]

    async def _check_token(self, token: ValidToken, streams: set[OpenStream]) -> None:
        """End the streams of a token that is no longer valid."""
        # A stream outlasts a time in which its token can't be checked. It must check the token
        # itself before it sends keys or renews leases.
        try:
            while streams:
                await asyncio.sleep(CHECK_INTERVAL_S)
                try:
                    present = await self._gateway.authenticator.confirm(token)
                except HttpError as error:
                    if not is_unchecked(error):
                        _end(streams, partial(HttpError, error.status, str(error)))
                    continue

                if present.is_old:
                    for stream in streams:
                        self._gateway.access_log.note_use(present, stream.address)
        finally:
            del self._by_token[token]

    async def _end_at_stop(self) -> None:
        await self._gateway.stopping.wait()
        _end(self._all(), partial(EtcdError, *failures.STOPPED))

    async def follow_leader(self) -> None:
        """Poll the leader's revision while streams are open. If there is no leader, end the streams
        that require one. Polling also lets the client find a new leader, from which watches get
        their events sooner.
        """
        while True:
            # While calls are refused, only this poll can notice that the leader answers again.
            if not (self._by_token or self._impatient or self._is_cut_off()):
                self.latest.forget()
            else:
                try:
                    await self.latest.refresh(requires_leader=True)
                except ClientError:
                    if await self._is_leader_busy():
                        await asyncio.sleep(LEADER_INTERVAL_S)
                        continue
                    strict = [stream for stream in self._all() if stream.requires_leader]
                    _end(strict, partial(EtcdError, *failures.NO_LEADER))
                    continue
            await asyncio.sleep(LEADER_INTERVAL_S)

    @asynccontextmanager
    async def while_leader_is_reached(self, failure: tuple[Code, str]) -> AsyncIterator[None]:
        """Refuse or end a block with `failure` if this gateway reaches no leader. The caller can
        then renew its leases at another gateway before they end.
        """
        if self._is_cut_off():
            raise EtcdError(*failure)

        timeout = asyncio.timeout(None)
        try:
            async with timeout:
                self._impatient.add(timeout)
                yield
        except TimeoutError:
            if not timeout.expired():
                raise
            raise EtcdError(*failure) from None
        finally:
            self._impatient.discard(timeout)

    async def end_impatient_calls(self) -> None:
        """End the blocks of `while_leader_is_reached` whenever the gateway is cut off."""
        while True:
            await self.latest.wait_until_late()
            if self._is_cut_off():
                while self._impatient:
                    timeout = self._impatient.pop()
                    timeout.reschedule(asyncio.get_running_loop().time())
            await self._gateway.readiness_checked.wait()

    def _is_cut_off(self) -> bool:
        """Whether the gateway reaches no leader. The cluster may also have none."""
        # One sign is not enough: a busy leader reads late, and a status check can miss the leader
        # because of an election or a lost datagram.
        statuses = self._gateway.statuses.values()
        return self.latest.is_late and not any(status.role == LEADER for status in statuses)

    async def _is_leader_busy(self) -> bool:
        """Whether there is a leader, although a read has timed out."""
        # A read also times out behind a long command, but the read of a token does not.
        try:
            await self._gateway.client.get(TOKEN_RECORD_PREFIX, timeout=BUSY_LEADER_TIMEOUT_S)
        except ClientError:
            return False
        return True

    def _tell_of_new_cluster(self) -> None:
        for callback in self._on_new_cluster.values():
            callback()


def is_unchecked(error: HttpError) -> bool:
    """Whether the check of a token has failed only because the cluster does not answer."""
    return error.status == 503


def _end(streams: Iterable[OpenStream], new_error: Callable[[], Exception]) -> None:
    for stream in streams:
        stream.end(new_error())
