"""A connection to the server. Its first bytes show whether it has gRPC or JSON."""

from __future__ import annotations

import asyncio
import re
import socket
from collections.abc import Mapping
from typing import Any, Final

from starlette.requests import Request

from raftudp.etcd.api import EtcdApi
from raftudp.etcd.etcd_caller import Origin
from raftudp.etcd.etcd_settings import EtcdSettings
from raftudp.etcd.failures import Code, EtcdError
from raftudp.etcd.grpc_connection import GrpcCall, GrpcConnection
from raftudp.network.addresses import HostPort
from raftudp.serving.api_server import ApiServer
from raftudp.serving.connections import Connection, Connections
from raftudp.serving.proxies import caller_address

LARGE_CALLS_MAXIMUM: Final = 16
"""So many ranges and large transactions of one connection are at the replicas at a time."""
_HTTP2_START: Final = b"PRI "
_HOST: Final = re.compile(r"([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")
_KEEP_ALIVE: Final = (("TCP_KEEPIDLE", 60), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 6))
"""A watch may be silent for ever. With these options, the system finds callers that have gone."""


class EtcdConnections(Connections):
    """All connections of one server."""

    def __init__(self, settings: EtcdSettings, server: ApiServer) -> None:
        self.api = EtcdApi(server, settings)
        super().__init__(self.api)
        server.start_task(self.api.enable())
        server.start_task(self.api.follow_leader())

    def new(self) -> Connection:
        """The protocol for a new connection."""
        return _EtcdConnection(self)


class _EtcdConnection(Connection):
    """It has the limits of all connections, also with gRPC."""

    def __init__(self, connections: EtcdConnections) -> None:
        super().__init__(connections)
        self._api = connections.api
        self._start: bytes | None = b""
        """The first bytes, until there are enough to know the protocol."""
        self._grpc: GrpcConnection | None = None
        self._large_calls = asyncio.Semaphore(LARGE_CALLS_MAXIMUM)
        self.certificate_name: str | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        tcp = transport.get_extra_info("socket")
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEP_ALIVE:
            if hasattr(socket, name):
                tcp.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        subject = (transport.get_extra_info("peercert") or {}).get("subject", ())
        names = [value for part in subject for name, value in part if name == "commonName"]
        self.certificate_name = names[0] if len(names) == 1 else None
        super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._start is not None:
            data = self._start = self._start + data
            if len(data) < len(_HTTP2_START):
                return
            self._start = None
            if data.startswith(_HTTP2_START) and self._parser is not None:
                self.keep_while_idle()
                quota = self._api.server.body_quota
                self._grpc = GrpcConnection(
                    self.transport, self._answer, quota, self.share, self.urgent_share
                )
        if self._grpc is None:
            super().data_received(data)
        else:
            self._grpc.receive(data)

    async def _answer(self, call: GrpcCall) -> EtcdError | None:
        headers = call.headers
        scope: Mapping[str, Any] = self.common_scope
        self.idle_since_s = self._loop.time()
        if not headers.get(b"content-type", b"").startswith(b"application/grpc"):
            call.http_status = 505
            return EtcdError(Code.INVALID_ARGUMENT, "raftudp: send JSON with HTTP/1.1")
        address: str = (scope["client"] or ("",))[0]
        if trusted := self._api.server.settings.trusted_proxies:
            address = caller_address(Request({**scope, "headers": call.all_headers}), trusted)
        # Go's client may name a scheme or several endpoints here.
        host = headers.get(b":authority", b"").decode("latin-1")
        if not _HOST.fullmatch(host):
            host = str(HostPort(*scope["server"]))
        token = headers.get(b"token") or headers.get(b"authorization") or b""
        origin = Origin(
            address,
            f"{scope['scheme']}://{host}",
            token.decode("latin-1"),
            self.certificate_name,
            headers.get(b"hasleader") == b"true",
            self,
            is_grpc=True,
            earlier_calls=call.earlier_calls,
            large_calls=self._large_calls,
        )
        return await self._api.answer_grpc(call, origin)

    @property
    def is_idle(self) -> bool:
        return super().is_idle and (self._grpc is None or self._grpc.is_idle)

    def close_if_idle(self) -> None:
        if self._grpc is None:
            super().close_if_idle()
        else:
            self._grpc.stop()

    def pause_writing(self) -> None:
        super().pause_writing()
        if self._grpc is not None:
            self._grpc.pause(is_paused=True)

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._grpc is not None:
            self._grpc.pause(is_paused=False)

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        if self._grpc is not None:
            self._grpc.cancel_calls()
