"""Clients for etcd's API that share no network code with the server: gRPC by grpcio, and JSON."""

import json
import queue
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection, HTTPResponse
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict

from raftudp.gateways.etcd.calls.methods import METHODS
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from tests.suites.integration.http_gateway.callers import TIMEOUT_S

BY_NAME = {one.name.partition("/")[2]: one for one in METHODS if one.json_paths}
BY_NAME |= {one.name: one for one in METHODS if not one.json_paths}
DENIED = "etcdserver: permission denied"


def as_fields(message: Proto) -> dict[str, Any]:
    return MessageToDict(message, preserving_proto_field_name=True)


def _response_class(name: str) -> Any:
    return getattr(pb, BY_NAME[name].request.__name__.replace("Request", "Response"))


class Stream:
    """An open call with many messages."""

    def __init__(self, name: str, start: Any) -> None:
        self._request = BY_NAME[name].request
        self.requests: queue.SimpleQueue[Proto] = queue.SimpleQueue()
        self.responses = start(iter(self.requests.get, None))

    def send(self, **fields: Any) -> None:
        self.requests.put(self._request(**fields))

    def receive(self) -> Proto:
        return next(self.responses)

    def ask(self, **fields: Any) -> Proto:
        self.send(**fields)
        return self.receive()

    def events(self, count: int) -> list[Proto]:
        found: list[Proto] = []
        while len(found) < count:
            response = self.receive()
            assert not response.canceled, response
            found += response.events
        return found


class Grpc:
    """`client("Put", key=b"a")` returns the response, or raises grpc.RpcError."""

    def __init__(self, port: int, token: str | None = None, credentials: Any = None) -> None:
        options = [
            ("grpc.enable_http_proxy", 0),
            ("grpc.max_receive_message_length", -1),
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.max_reconnect_backoff_ms", 200),
        ]
        address = f"127.0.0.1:{port}"
        self.channel = (
            grpc.insecure_channel(address, options)
            if credentials is None
            else grpc.secure_channel(address, credentials, options)
        )
        self.metadata = [("token", token)] if token else []
        self.timeout_s: float = TIMEOUT_S

    def __enter__(self) -> Grpc:
        return self

    def __exit__(self, *_: object) -> None:
        self.channel.close()

    def _stub(self, kind: Any, name: str) -> Any:
        method = BY_NAME[name]
        return kind(method.path, method.request.SerializeToString, _response_class(name).FromString)

    def __call__(self, name: str, /, **fields: Any) -> Proto:
        stub = self._stub(self.channel.unary_unary, name)
        return stub(BY_NAME[name].request(**fields), self.timeout_s, self.metadata)

    def begin(self, name: str, /, **fields: Any) -> Any:
        """The future of a call, or the iterator of its responses."""
        request = BY_NAME[name].request(**fields)
        if BY_NAME[name].stream is not None:
            stub = self._stub(self.channel.unary_stream, name)
        else:
            stub = self._stub(self.channel.unary_unary, name).future
        return stub(request, self.timeout_s, self.metadata)

    def fields(self, name: str, /, **fields: Any) -> dict[str, Any]:
        """The response or the error, in the form of JSON."""
        try:
            return as_fields(self(name, **fields))
        except grpc.RpcError as error:
            return {"code": error.code().value[0], "error": error.details()}

    def error(self, name: str, /, **fields: Any) -> str | None:
        return self.fields(name, **fields).get("error")

    @contextmanager
    def stream(self, name: str) -> Iterator[Stream]:
        stub = self._stub(self.channel.stream_stream, name)
        stream = Stream(name, lambda requests: stub(requests, 2 * TIMEOUT_S, self.metadata))
        try:
            yield stream
        finally:
            stream.responses.cancel()
            stream.requests.put(None)


class Json:
    """The same calls in JSON over HTTP/1.1."""

    def __init__(self, port: int, token: str | None = None) -> None:
        self._port = port
        self._headers = {"Authorization": token} if token else {}

    @contextmanager
    def open(self, path: str, body: str | bytes | None, **headers: str) -> Iterator[HTTPResponse]:
        with closing(HTTPConnection("127.0.0.1", self._port, timeout=TIMEOUT_S)) as connection:
            method = "GET" if body is None else "POST"
            connection.request(method, path, body, {**self._headers, **headers})
            yield connection.getresponse()

    def answer(self, path: str, body: str | bytes | None = None, **headers: str) -> tuple[int, Any]:
        with self.open(path, body, **headers) as response:
            return response.status, json.load(response)

    def fields(self, name: str, /, **fields: Any) -> dict[str, Any]:
        """The response. An error has its HTTP status too."""
        method = BY_NAME[name]
        body = json.dumps(as_fields(method.request(**fields)))
        status, answer = self.answer(f"/v3/{method.json_paths.split()[0]}", body)
        if status == 200:
            return answer
        return {"code": answer["code"], "error": answer["message"], "status": status}
