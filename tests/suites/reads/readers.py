"""The programs that read from an `InMemoryCluster`. Each returns what it has read as text."""

import asyncio
import inspect
import io
import json
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from click.testing import CliRunner
from google.protobuf import json_format
from starlette.routing import Route

from raftudp import AsyncClient, Client
from raftudp.cli.main import main
from raftudp.gateways.etcd.calls.methods import METHODS, Method
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.http.dashboard.routes import page_routes
from raftudp.gateways.http.loading import gateway_api
from raftudp.gateways.http.shared_state import HttpState
from raftudp.gateways.shared.authentication import RECORD_AGE_US_MAXIMUM
from raftudp_shell.shell import Shell
from tests.gateways.etcd.raw_http2 import RawClient, grpc_fields, json_fields, message, serve
from tests.gateways.http.world import GatewayWorld, Served
from tests.in_memory_cluster import InMemoryCluster
from tests.suites.reads.outdated_leader import KEY

TIMEOUT_S = 60
LATEST = -1
"""Stands for the revision of the latest write in an `EtcdCall`."""


class Reader:
    """A program that sends its next read to the cluster's first leader, whose address is `server`.

    A stale read goes to the replica that has answered last, or else to the first of `servers`. So
    each reader that stays connected begins with a linearizable read.
    """

    def __init__(self, cluster: InMemoryCluster, directory: Path, stack: ExitStack) -> None:
        self.cluster = cluster
        self.directory = directory
        self.stack = stack
        self.first_leader = cluster.leader()
        self.server = self.first_leader.address
        others = [node.address for node in cluster.nodes.values() if node.address != self.server]
        self.servers = [self.server, *others]
        self.start()

    @property
    def revision(self) -> int:
        """The revision of the latest acknowledged write."""
        return self.cluster.leader().state.get(KEY.encode()).revision

    def start(self) -> None:
        """Start the program."""

    def read(self, request: Any) -> str:
        """Run a request, and return its answer."""
        raise NotImplementedError

    def filled(self, template: str) -> str:
        """Put in the latest `{revision}`, and the `{name}` of the first leader."""
        return template.format(revision=self.revision, name=self.first_leader.name)


async def settled(result: Any) -> Any:
    """The result of a call of either client."""
    return await result if inspect.isawaitable(result) else result


class BlockingReader(Reader):
    """A `Client`. A request is a function that gets this reader, and may return an awaitable."""

    client_class: type[Any] = Client
    mirror: Any = None
    """The mirror that a request keeps for its next read."""

    def start(self) -> None:
        self._runner = self.stack.enter_context(asyncio.Runner())
        self.client = self.client_class(self.servers, timeout=TIMEOUT_S)
        self.stack.callback(self._run, self.client.close)
        self.stack.callback(self._close_mirror)

        self._run(lambda: self.client.get(KEY))

    def read(self, request: Callable[[BlockingReader], object]) -> str:
        return repr(self._run(lambda: request(self)))

    def _run(self, function: Callable[[], object]) -> object:
        async def call() -> object:
            return await settled(function())

        return self._runner.run(call())

    def _close_mirror(self) -> None:
        if self.mirror is not None:
            self._run(self.mirror.close)


class AsyncReader(BlockingReader):
    """An `AsyncClient`, with the same requests."""

    client_class = AsyncClient


class ShellReader(Reader):
    """A shell. A request is a line for it."""

    def start(self) -> None:
        self._client = self.stack.enter_context(Client(self.servers, timeout=TIMEOUT_S))
        self._client.get(KEY)
        self._shell = Shell(self._client)

    def read(self, request: str) -> str:
        self._shell.stdout = output = io.StringIO()
        self._shell.onecmd(self.filled(request))
        return output.getvalue()


class CommandReader(Reader):
    """The program `raftudp`. A request has its arguments, and gets a new client."""

    def read(self, request: str) -> str:
        arguments = self.filled(request).split()
        variables = {"RAFTUDP_SERVERS": ",".join(self.servers)}
        result = CliRunner().invoke(main, arguments, env=variables)
        assert result.exit_code == 0, result.stderr
        return result.stdout


class GatewayReader(Reader):
    """The caller of a gateway, which runs on a simulated clock."""

    def start(self) -> None:
        self.world = GatewayWorld(self.directory, self.stack, self.cluster)

    def ask_leader(self, served: Served) -> None:
        """Let the leader answer last, because a gateway that starts asks all replicas."""
        self.world.run(served.client.get(KEY))


class HttpReader(GatewayReader):
    """A caller of the HTTP gateway. A request has a method and a path, and perhaps further lines
    with headers. In them, `OLD_ETAG` stands for the first ETag of `KEY`.
    """

    def start(self) -> None:
        super().start()
        self._http = self.world.gateway(api=gateway_api(self._page_routes))
        self._old_etag = self._http(f"GET /v1/keys/{KEY}").headers["etag"]
        self.ask_leader(self._http)

    def _page_routes(self, shared: HttpState) -> list[Route]:
        self.page_routes = page_routes(shared, None)
        return self.page_routes

    def read(self, request: str) -> str:
        line, *fields = self.filled(request).replace("OLD_ETAG", self._old_etag).splitlines()
        headers = dict(field.split(": ") for field in fields)
        if "Authorization" in headers:  # a gateway may use a token's record for a short time
            self.world.pause(2 * RECORD_AGE_US_MAXIMUM / 1_000_000)

        call = self._http.begin(line, headers=headers)

        if line.startswith("HEAD"):
            call.until(lambda: call.answers and call.answers[0].status)
        elif "/v1/watch" in line:
            call.events(b"event: ready")
        else:
            call.until(lambda: call.answers and call.answers[0].is_complete)

        answer = call.answers[0]
        return f"{answer.status} {answer.headers} {answer.body.decode()}"


class EtcdCall(NamedTuple):
    """A call of etcd's API."""

    method: str
    fields: Mapping[str, Any]
    """The fields of the request. The `revision` may be `LATEST`."""
    callers: int = 1
    """How many equal calls are sent together. The answer to the last one counts."""


class GrpcReader(GatewayReader):
    """A caller of etcd's API over gRPC. A request is an `EtcdCall`."""

    def start(self) -> None:
        super().start()
        served = serve(self.world)
        self._connection = RawClient(self.world, served)
        self.ask_leader(served)

    def read(self, request: EtcdCall) -> str:
        (method,) = (one for one in METHODS if one.name == request.method)
        sent = method.request(**request.fields)
        if request.fields.get("revision") == LATEST:
            sent.revision = self.revision

        kind = getattr(pb, sent.DESCRIPTOR.name.replace("Request", "Response"))
        for _ in range(request.callers - 1):
            self._begin(method, sent)
        return str(self._answer(self._begin(method, sent), method, kind))

    def _begin(self, method: Method, sent: Any) -> int:
        return self._connection.begin(grpc_fields("", {":path": method.path}), message(sent))

    def _answer(self, stream: int, _method: Method, kind: Any, /) -> Any:
        """Return the first message of the answer. A stream stays open."""
        response = self._connection.responses[stream]

        self._connection.until(lambda: response.messages(kind) or response.has_ended)
        assert response.messages(kind), response
        return response.messages(kind)[0]


class JsonReader(GrpcReader):
    """A caller of etcd's API in JSON, with the same requests."""

    def _begin(self, method: Method, sent: Any) -> int:
        path = method.json_paths.split()[0]
        body = json.dumps(json_format.MessageToDict(sent, preserving_proto_field_name=True))
        return self._connection.begin(json_fields(f"POST /v3/{path}"), body.encode())

    def _answer(self, stream: int, method: Method, kind: Any, /) -> Any:
        response = self._connection.responses[stream]

        self._connection.until(lambda: response.objects() or response.has_ended)
        if method.stream is not None:
            return json_format.ParseDict(response.objects()[0]["result"], kind())

        return json_format.Parse(bytes(response.body), kind())
