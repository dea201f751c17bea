"""Gateways and their callers in one thread. The gateways run only while a test waits."""

import asyncio
import json
import selectors
import socket
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import httptools

from raftudp.core.store.commands import Put
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.gateways.http.loading import gateway_api
from raftudp.gateways.http.shared_state import HttpState
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.rights import Right
from raftudp.gateways.shared.access.tokens import (
    TokenRecord,
    encode_record,
    hash_of,
    new_token,
    record_key,
)
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.running import Api
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.server.runtime.setting import LogFormat
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster, one_replica
from tests.simulated_time import simulated_time

ADMINISTRATOR_TOKEN = "a" * 16
STEPS_MAXIMUM = 30_000
STEPS_WITH_TIME = range(100, 2_100)
"""These steps of a wait skip time. The limit keeps a slow socket from causing a timeout."""
START_S = 1_000
ITERATION_S = 1e-6
"""Each iteration of the loop takes this long, because the gateway orders connections by time."""
NARROW_BYTES = 65_536


GATEWAY_API = gateway_api()


class TimedSelector(selectors.DefaultSelector):
    """Adds up the time in which its event loop waits for a timer."""

    waited_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        events = super().select(timeout)
        self.waited_s += ITERATION_S
        if timeout and not events:
            self.waited_s += timeout
        return events


class GatewayWorld:
    """One store, and any number of gateways.

    The clock of the event loop stands still while code runs, so slow code fires none of its timers.
    The other clocks of the gateways and their clients follow it, except for the time of day.
    While two worlds exist, only the newer one may run.
    """

    def __init__(
        self, directory: Path, stack: ExitStack, store: InMemoryCluster | None = None
    ) -> None:
        self.directory = directory
        self.stack = stack
        selector = TimedSelector()
        runner = asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selector))
        stack.enter_context(simulated_time(self._now_s))  # it ends after the loop's last task
        self.loop = stack.enter_context(runner).get_loop()
        self.skipped_s = 0.0
        self.loop.time = lambda: START_S + selector.waited_s + self.skipped_s
        self.store = store or one_replica()
        self.log_file = directory / "log"
        self.log = GatewayLog(
            LogFormat.JSON, "info", stack.enter_context(self.log_file.open("a")).fileno()
        )
        self.loop.set_exception_handler(lambda _, told: self.log.error("http_failed", told=told))

    def _now_s(self) -> float:
        """A test may replace the clock of the loop, so it is looked up each time."""
        return self.loop.time()

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        return self.loop.run_until_complete(work)

    def until(self, condition: Callable[[], object]) -> None:
        for step in range(STEPS_MAXIMUM):
            if condition():
                return
            if step < STEPS_WITH_TIME.stop:
                self.pause(0.001 if step in STEPS_WITH_TIME else 0)
            else:  # threads need real time
                self.run(asyncio.sleep(0.001))
        raise AssertionError("the condition was never met")

    def skip(self, seconds: float) -> None:
        """Move the clock of the event loop in small steps, and run what is due."""
        while seconds > 0:
            self.pause(min(seconds, 1))
            seconds -= 1

    def pause(self, seconds: float) -> None:
        """The same in one step, as if the process had been stopped."""
        self.skipped_s += seconds
        self.run(asyncio.sleep(0))

    def lines(self, event: str) -> list[dict[str, Any]]:
        lines = map(json.loads, self.log_file.read_text().splitlines())
        return [line for line in lines if line["event"] == event]

    def take_failure(self) -> str:
        """The log's only line about a bug. It is removed, so that the test does not fail for it."""
        (line,) = self.lines("http_failed")
        self.log_file.write_text("")
        return str(line)

    def add_token(
        self,
        name: str,
        read: Sequence[str] = (),
        write: Sequence[str] = (),
        others: Sequence[Right] = (),
    ) -> str:
        token = new_token(name)
        record = TokenRecord(name, rights_from(read, write, others), (TokenHash(hash_of(token)),))
        self.store.write(Put(record_key(name), encode_record(record)))
        return token

    def gateway(
        self, token: str = ADMINISTRATOR_TOKEN, api: Api = GATEWAY_API, **settings: Any
    ) -> Served:
        token_file = self.directory / f"token-{token}"
        token_file.write_text(token)
        served = Served(self, token)
        self.run(served.start(GatewaySettings((), None, token_file, **settings), api))
        self.stack.callback(lambda: self.run(served.stop()))
        return served


class Served:
    """A running gateway. Calling it sends a request, by default as the administrator."""

    def __init__(self, world: GatewayWorld, token: str) -> None:
        self._world = world
        self._token = token

    async def start(self, settings: GatewaySettings, api: Api) -> None:
        self.client = InMemoryAsyncClient(self._world.store, settings.timeout_s)
        await self.client.get("a", timeout=60)  # then it knows the cluster
        self.gateway = Gateway(settings, self.client, self._world.log)
        self.connections = api(self.gateway)
        self._listener = await self._world.loop.create_server(self.connections.new, "127.0.0.1", 0)

    @property
    def shared(self) -> HttpState:
        return self.connections.application.shared

    async def stop(self) -> None:
        self._listener.close()
        await self.connections.close(0)
        await self.gateway.close()
        await self.client.close()

    def new_socket(self, *, is_narrow: bool = False) -> socket.socket:
        """A connection. A narrow one has small buffers at both ends, so that it is soon full."""
        listener = self._listener.sockets[0]
        connection = self._world.stack.enter_context(socket.socket())
        if is_narrow:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, NARROW_BYTES)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, NARROW_BYTES)
        connection.connect(listener.getsockname())
        return connection

    def has_full_socket(self) -> bool:
        return any(not each.writable.is_set() for each in self.connections.open)

    def read_what_has_arrived(self) -> None:
        """A few iterations of the event loop, in which a new connection starts its request."""
        for _ in range(3):
            self._world.run(asyncio.sleep(0))

    def connect(self, data: bytes, *, is_narrow: bool = False) -> Call:
        call = Call(self._world, self.new_socket(is_narrow=is_narrow))
        call.send(data)
        return call

    def begin(
        self,
        request: str,
        body: Any = b"",
        headers: Mapping[str, str] | None = None,
        token: str = "",
    ) -> Call:
        """Send a request, and don't wait for its answer."""
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        fields = {"Host": "localhost", "Authorization": f"Bearer {token or self._token}"}
        fields |= {"Content-Length": str(len(data)), **(headers or {})}
        lines = [f"{name}: {value}\r\n" for name, value in fields.items() if value is not None]
        return self.connect(f"{request} HTTP/1.1\r\n{''.join(lines)}\r\n".encode() + data)

    def __call__(self, *arguments: Any, **options: Any) -> Answer:
        return self.begin(*arguments, **options).answer()


class Answer:
    """An answer, as far as it has arrived."""

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self.challenges: list[str] = []
        """The values of `WWW-Authenticate`, which can come several times."""
        self.body = b""
        self.is_complete = False

    def __getitem__(self, field: str) -> Any:
        return json.loads(self.body)[field]


class Call:
    """One connection of a caller. A reset raises ConnectionError."""

    def __init__(self, world: GatewayWorld, connection: socket.socket) -> None:
        self._world = world
        self.socket = connection
        connection.setblocking(False)
        self._parser = httptools.HttpResponseParser(self)
        self.answers: list[Answer] = []
        self.is_closed = False

    def send(self, data: bytes) -> None:
        rest = memoryview(data)

        def is_sent() -> bool:
            nonlocal rest
            with suppress(BlockingIOError):
                rest = rest[self.socket.send(rest) :]
            return not rest

        self._world.until(is_sent)

    def until(self, condition: Callable[[], object]) -> None:
        def is_met() -> object:
            self._receive(1 << 20)
            assert condition() or not self.is_closed, "the gateway has closed the connection"
            return condition()

        self._world.until(is_met)

    def read(self, bytes_maximum: int) -> None:
        """Wait for more bytes."""
        self._world.until(lambda: self._receive(bytes_maximum) or self.is_closed)
        assert not self.is_closed, "the gateway has closed the connection"

    def _receive(self, bytes_maximum: int) -> bytes:
        data = b""
        with suppress(BlockingIOError):
            data = self.socket.recv(bytes_maximum)
            self.is_closed = not data
            self._parser.feed_data(data)
        return data

    def answer(self) -> Answer:
        self.until(lambda: self.answers and self.answers[0].is_complete)
        return self.answers.pop(0)

    def events(self, last: bytes) -> list[dict[str, str]]:
        """The blocks of a stream, when it has these bytes."""
        self.until(lambda: self.answers and last in self.answers[0].body)
        blocks = self.answers[0].body.decode().split("\n\n")[:-1]
        return [dict(line.split(": ", 1) for line in block.split("\n")) for block in blocks]

    def on_message_begin(self) -> None:
        self.answers.append(Answer())

    def on_header(self, name: bytes, value: bytes) -> None:
        self.answers[-1].headers[name.decode()] = value.decode()
        if name == b"www-authenticate":
            self.answers[-1].challenges.append(value.decode())

    def on_headers_complete(self) -> None:
        self.answers[-1].status = self._parser.get_status_code()

    def on_body(self, part: bytes) -> None:
        self.answers[-1].body += part

    def on_message_complete(self) -> None:
        self.answers[-1].is_complete = True
