"""A connection to the gateway. Its first bytes show whether it has HTTP/1.1 or HTTP/2."""

import asyncio
import re
import socket
from contextlib import suppress
from functools import lru_cache
from typing import Final

from starlette.requests import Request

from raftudp.gateways.etcd.api import EtcdApi
from raftudp.gateways.etcd.context.etcd_caller import CallOrigin
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.transport.grpc_call import GrpcCall, is_grpc
from raftudp.gateways.etcd.transport.http2.heads import Head
from raftudp.gateways.etcd.transport.http2.stream import Stream
from raftudp.gateways.etcd.transport.http2_request import Http2Request
from raftudp.gateways.etcd.transport.http2_socket import Http2Socket, StreamCall
from raftudp.gateways.shared.connections import Connection, Connections
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.proxies import caller_address
from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import HTTP_TRANSFER_TIMEOUT_S, KIB
from raftudp.system.network.addresses import HostPort

_HTTP2_START: Final = b"PRI "
_HOST: Final = re.compile(r"([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")
_KEEP_ALIVE: Final = (("TCP_KEEPIDLE", 60), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 6))
"""TCP keep-alive options. They detect a dead client whose connection has only idle watches, and so
no traffic.
"""
UNSENT_BYTES_MAXIMUM: Final = 128 * KIB
"""Limit of a connection's unsent data in the kernel's socket buffer. Without the limit, megabytes
of one large answer could queue there and delay all later answers.
"""


class EtcdConnections(Connections):
    """All connections of one gateway."""

    def __init__(self, settings: EtcdSettings, gateway: Gateway) -> None:
        self.api = EtcdApi(gateway, settings)
        super().__init__(self.api)
        self.api.start_tasks()

    def new(self) -> Connection:
        """The protocol for a new connection."""
        return _EtcdConnection(self)


class _EtcdConnection(Connection):
    """A connection that uses HTTP/1.1 or HTTP/2. The limits of `Connection` apply to gRPC too."""

    def __init__(self, connections: EtcdConnections) -> None:
        super().__init__(connections)
        self._api = connections.api
        self._start: bytes | None = b""
        """The connection's first bytes, collected until they show whether it uses HTTP/1.1 or
        HTTP/2. None afterwards.
        """
        self._http2: Http2Socket | None = None
        self._latest: tuple[Head, CallOrigin] | None = None
        """Headers and origin of the latest gRPC call. The next one often has the same headers."""
        self.certificate_name: str | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        tcp = transport.get_extra_info("socket")
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in _KEEP_ALIVE:
            if hasattr(socket, name):
                tcp.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)

        if certificate := transport.get_extra_info("peercert"):
            subject = certificate.get("subject", ())
            names = [value for part in subject for name, value in part if name == "commonName"]
            self.certificate_name = names[-1] if names else ""  # the last, as in etcd

        super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._start is not None:
            data = self._start = self._start + data
            if len(data) < len(_HTTP2_START):
                return
            self._start = None
            if data.startswith(_HTTP2_START) and self._parser is not None:
                self._begin_http2()

        if self._http2 is None:
            super().data_received(data)
        else:
            self._http2.receive(data)

    def _begin_http2(self) -> None:
        self.keep_while_idle()
        with suppress(AttributeError, OSError, ValueError):  # no such option, or a closed socket
            tcp = self.transport.get_extra_info("socket")
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, UNSENT_BYTES_MAXIMUM)
        self._body_memory = self._api.gateway.body_memory.part_of(self.common_scope["client"])
        # These parts are kept only while they are used, and new ones for each call are slow.
        self._writes = self._api.shared.writes.part_of(self.share)
        self._answer_memory = self._api.shared.small_answer_memory.part_of(self.share)
        events = self._api.shared.unsent_events.part_of(self.share)
        self._http2 = Http2Socket(self, self._new_call, events, self._api.limits, self._log_stall)

    def _log_stall(self) -> None:
        text = f"the caller has read nothing of an answer for {HTTP_TRANSFER_TIMEOUT_S} s"
        state = {"route": "other", "token_name": None}
        self._api.log_refusal(state, self.peer_host, HttpError(408, text))

    def _new_call(self, stream: Stream) -> StreamCall:
        assert self._http2 is not None, "it has called this method"
        self.idle_since_s = stream.opened_s
        if self._latest is None or self._latest[0] is not stream.head:
            if not is_grpc(stream.head.by_name):
                return Http2Request(self._http2, stream, self, self._api, self.certificate_name)
            self._latest = stream.head, self._origin_of(stream.head, self._http2)
        return GrpcCall(self._http2, stream, self._api, self._latest[1], self._body_memory)

    def _origin_of(self, head: Head, http2: Http2Socket) -> CallOrigin:
        headers = head.by_name
        scope = self.common_scope
        address = self.peer_host
        if trusted := self._api.gateway.settings.trusted_proxies:
            address = caller_address(Request({**scope, "headers": head.fields}), trusted)

        host = headers.get(b":authority") or headers.get(b"host", b"")
        token = headers.get(b"token") or headers.get(b"authorization")
        return CallOrigin(
            address=address,
            url=_url(scope["scheme"], host, scope["server"]),
            token=token.decode("latin-1") if token else None,
            certificate_name=self.certificate_name,
            requires_leader=headers.get(b"hasleader") == b"true",
            connection=self,
            is_grpc=True,
            large_calls=http2.large_calls,
        )

    @property
    def is_idle(self) -> bool:
        return super().is_idle and (self._http2 is None or not self._http2.calls)

    def close_if_idle(self) -> None:
        if self._http2 is None:
            super().close_if_idle()
        else:
            self._http2.stop()

    def pause_writing(self) -> None:
        super().pause_writing()
        if self._http2 is not None:
            self._http2.pause()

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._http2 is not None:
            self._http2.resume()

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        if self._http2 is not None:
            self._http2.connection_lost()


@lru_cache(maxsize=64)
def _url(scheme: str, host: bytes, own_address: tuple[str, int]) -> str:
    """The URL under which the caller has reached this gateway."""
    # Go's client may name a scheme or several endpoints in place of a host.
    text = host.decode("latin-1")
    if _HOST.fullmatch(text):
        return f"{scheme}://{text}"
    return f"{scheme}://{HostPort(*own_address)}"
