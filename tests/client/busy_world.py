"""A session with replicas that need time for their work, and make requests wait in a queue."""

from collections import Counter
from collections.abc import Callable
from typing import Final

from raftudp.client.requests import ClientOperation
from raftudp.client.results import Written
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Put
from raftudp.errors import ClientError
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.client_messages import (
    NO_PROCESS,
    Answer,
    RangePages,
    Read,
    Request,
    Watch,
    Write,
)
from raftudp.formats.wire.codec import encode_message
from tests.client.world import MS, SECOND, Replica, SessionWorld, watch_page

KEPT_US: Final = 2_500 * MS
"""A request that waits this long without being repeated is dropped."""
STEP_US: Final = 10 * MS


class BusyWorld(SessionWorld):
    """Each replica serves `rate` writes, gets or watches in a second. It handles Hello, Status and
    a Write with one command that is no put at once.

    Replicas let their clients take turns. So with a low rate, this is one of many clients.
    """

    def __init__(self, rate: int, delay_us: tuple[int, int] = (200, 400)) -> None:
        super().__init__(delay_us=delay_us)
        assert isinstance(self.ask(Put(b"first", b"1"), 60 * SECOND), Written)
        self.rate = rate
        self.sent: list[tuple[int, str]] = []
        """The time and the receiver of each datagram."""
        self.on_list: Callable[[RangePages], object] | None = None
        """If set, pages of lists wait in the queue too, and are shown to it."""
        self.ended_us: dict[int, int] = {}
        self._queues: dict[str, dict[object, tuple[int, Request]]] = {}
        self._credit: Counter[str] = Counter()
        for replica in self.replicas.values():
            replica.received.clear()
            self._queues[replica.name] = {}
            replica.script = lambda request, replica=replica: self._take(replica, request)
        self._at(self.now_us, self._work)

    def _take(self, replica: Replica, request: Request) -> list[Answer] | None:
        queue = self._queues[replica.name]
        if isinstance(request, Write):
            if request.process == NO_PROCESS:  # a replica ignores probes while writes wait
                return [] if queue else None
            commands = [decode_command(data) for data in request.commands]
            if len(commands) == 1 and type(commands[0].operation) is not Put:
                return None
            for command, data in zip(commands, request.commands, strict=True):
                queue[command[:3]] = (self.now_us, request._replace(commands=(data,)))
        elif isinstance(request, Read):
            for get in request.gets:
                queue[get.request] = (self.now_us, request._replace(gets=(get,)))
        elif isinstance(request, Watch):
            queue[request.request] = (self.now_us, request)
        elif isinstance(request, RangePages) and self.on_list is not None:
            self.on_list(request)
            queue[request.request] = (self.now_us, request)
        else:
            return None
        return []

    def _work(self) -> None:
        self._at(self.now_us + STEP_US, self._work)
        for name, queue in self._queues.items():
            self._credit[name] = self._credit[name] % SECOND + self.rate * STEP_US
            while queue and self._credit[name] >= SECOND and self[name].is_up:
                arrived_us, request = queue.pop(next(iter(queue)))
                if self.now_us - arrived_us < KEPT_US:
                    self._credit[name] -= SECOND
                    self._serve(self[name], request)

    def _serve(self, replica: Replica, request: Request) -> None:
        def answer(one: Answer) -> None:
            if replica.is_up:
                self._travel_back(replica.source(), encode_message(one))

        answers = replica._answer(request)
        for one in answers:
            answer(one)
        if isinstance(request, Watch) and not answers:
            quiet = watch_page(request.request, (), replica.applied, replica.applied)
            self._at(self.now_us + request.wait_ms * MS, lambda: answer(quiet))

    def _send(self, server: str, body: bytes, cluster: Cluster | None) -> None:
        if hasattr(self, "sent"):
            self.sent.append((self.now_us, server))
        super()._send(server, body, cluster)

    def _settle(self) -> None:
        count = len(self.completed)
        super()._settle()
        if hasattr(self, "ended_us"):
            for _, handle in zip(
                range(len(self.completed) - count), reversed(self.completed), strict=False
            ):
                self.ended_us[handle] = self.now_us

    def offer(
        self, operation: ClientOperation, rate: int, seconds: int, patience_s: float = 0
    ) -> dict[int, int]:
        """Submit operations at this rate, without waiting for answers. With `patience_s`, their
        callers cancel them after that time. Returns the time of submission for each handle.
        """
        submitted_us: dict[int, int] = {}
        for _ in range(seconds * 10):
            handles = [self.submit(operation) for _ in range(rate // 10)]
            submitted_us |= dict.fromkeys(handles, self.now_us)
            if patience_s:
                self._at(self.now_us + int(patience_s * SECOND), self._canceller(handles))
            self.run_for(SECOND // 10)
        return submitted_us

    def _canceller(self, handles: list[int]) -> Callable[[], None]:
        def cancel() -> None:
            for handle in handles:
                self.session.cancel(handle)

        return cancel

    def keep_running(self, operation: ClientOperation, count: int, seconds: int) -> None:
        """So many callers submit the operation again whenever it has ended."""
        running: list[int] = []
        for _ in range(seconds * 20):
            running = [handle for handle in running if handle not in self.completed]
            running += [self.submit(operation) for _ in range(count - len(running))]
            self.run_for(SECOND // 20)

    def done_since(self, since_us: int) -> int:
        """How many operations have succeeded since then."""
        return sum(
            ended_us >= since_us and not isinstance(self.completed[handle], ClientError)
            for handle, ended_us in self.ended_us.items()
        )

    @property
    def errors(self) -> list[ClientError]:
        """The errors of all operations."""
        return [one for one in self.completed.values() if isinstance(one, ClientError)]
