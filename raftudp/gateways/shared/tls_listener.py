"""Accepts connections with TLS, logs why a client is refused, and sends it OpenSSL's alert.

The servers of asyncio and uvloop can't do that. After a failed handshake, they close the connection
without sending OpenSSL's alert, and report neither the error nor the address.
"""

import asyncio
import socket
import ssl
import time
import weakref
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, Final

from raftudp.gateways.shared.certificate import Certificate
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.tls_refusals import WITHOUT_TLS, TlsRefusal, TlsRefusals, refusal_of

LINGER_S: Final = 1.0
"""How long the connection stays open after a refused TLS handshake. If the client is still sending,
an immediate close would cause a TCP reset, and the client would lose the TLS alert.
"""
ACCEPT_PAUSE_S: Final = 1.0
_SHUTDOWN_TIMEOUT_S: Final = 86_400
"""Timeout for the shutdown of TLS. It is very long, because the default of 30 s would cut off the
last answer to a slow reader. `Connection` closes stalled connections by itself.
"""
_USE_TLS: Final = b"This port needs TLS: use a URL with https://\n"
_PLAIN_ANSWER: Final = (
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\n"
    b"content-length: %d\r\n\r\n%b" % (len(_USE_TLS), _USE_TLS)
)
_ON_REFUSAL: Final[ContextVar[Callable[[TlsRefusal], None]]] = ContextVar("on_refusal")
"""The current connection's callback for a refused handshake. It is a context variable because the
event loop calls `wrap_bio`, which needs the callback, and offers no way to pass an argument.
"""


class _Handshake:
    """Replaces `SSLObject.do_handshake` for one connection, to apply the gateway's certificate
    rules and to learn the reason of a refusal.
    """

    def __init__(
        self,
        certificate: Certificate,
        tls: ssl.SSLObject,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
    ) -> None:
        self._certificate = certificate
        self._incoming = incoming
        self._outgoing = outgoing
        self._on_refusal = _ON_REFUSAL.get()
        # With a cycle, the memory of refused clients would wait for the garbage collector.
        self._tls: ssl.SSLObject = weakref.proxy(tls)
        self._is_refused = False

    def step(self) -> None:
        """Do one step of the handshake."""
        # The event loop sees a refused handshake as unfinished, so it still sends any alert.
        if self._incoming.pending and not self._is_refused:
            if (refusal := self._continue()) is None:
                del vars(self._tls)["do_handshake"]
                return
            self._is_refused = True
            self._on_refusal(refusal)
        self._incoming.read()
        raise ssl.SSLWantReadError

    def _continue(self) -> TlsRefusal | None:
        """Continue the handshake. Returns the reason for a refusal, or None if the client is
        accepted. Raises SSLWantReadError while the handshake is unfinished.
        """
        try:
            ssl.SSLObject.do_handshake(self._tls)
        except ssl.SSLWantReadError:
            raise
        except ssl.SSLError as error:
            if (failure := refusal_of(error)) is WITHOUT_TLS:
                self._outgoing.read()
                self._outgoing.write(_PLAIN_ANSWER)
            return failure

        if refusal := self._certificate.check_new(self._tls, time.time()):
            # The module `ssl` can't send an alert. The output is dropped, because it would complete
            # the client's handshake and give it a session ticket.
            self._outgoing.read()
        return refusal


class _LatestContext(ssl.SSLContext):
    """A TLS context that delegates each new connection to the most recently loaded context.

    Switching the context in `sni_callback` would not be enough. TLS sessions would stay in the
    original context, so a client could resume its session after its certificate authority was
    removed.
    """

    def __init__(self, _protocol: int, certificate: Certificate) -> None:
        # `SSLContext.__new__` has taken the protocol.
        self._certificate = certificate

    def wrap_bio(
        self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_others: Any, **_options: Any
    ) -> ssl.SSLObject:
        """Create the TLS object of a new connection. The event loop calls this."""
        tls = self._certificate.context.wrap_bio(incoming, outgoing, server_side=True)
        vars(tls)["do_handshake"] = _Handshake(self._certificate, tls, incoming, outgoing).step
        return tls


class TlsListener:
    """Accepts TLS connections until it is closed. A protocol's `connection_made` is called only
    after a successful handshake.
    """

    def __init__(
        self,
        listener: socket.socket,
        new_protocol: Callable[[], asyncio.Protocol],
        certificate: Certificate,
        refusals: TlsRefusals,
        log: GatewayLog,
    ) -> None:
        self._listener = listener
        self._new_protocol = new_protocol
        self._refusals = refusals
        self._log = log
        self._context = _LatestContext(ssl.PROTOCOL_TLS_SERVER, certificate)
        self._loop = asyncio.get_running_loop()
        self._handshakes: set[asyncio.Task[None]] = set()
        listener.setblocking(False)
        self._listen_after(0)

    def close(self) -> None:
        """Close the port, and end the handshakes that are running."""
        self._start.cancel()
        self._loop.remove_reader(self._listener)
        self._listener.close()
        for task in self._handshakes:
            self._loop.call_soon(task.cancel)  # the task must start first, to close its socket

    def _listen_after(self, pause_s: float) -> None:
        loop = self._loop
        self._start = loop.call_later(pause_s, loop.add_reader, self._listener, self._accept)

    def _accept(self) -> None:
        """Accept one connection per event-loop iteration, so handshakes don't delay requests."""
        try:
            tcp, address = self._listener.accept()
        except BlockingIOError, ConnectionError:
            return
        except OSError as error:  # such as too many open files
            message = "The gateway can't accept connections. It tries again."
            self._log.warning("accept_failed", message=message, error=str(error))
            self._loop.remove_reader(self._listener)
            self._listen_after(ACCEPT_PAUSE_S)
            return

        task = self._loop.create_task(self._connect(tcp, address[0]))
        self._handshakes.add(task)
        task.add_done_callback(self._handshakes.discard)

    async def _connect(self, tcp: socket.socket, address: str) -> None:
        def on_refusal(refusal: TlsRefusal) -> None:
            self._refusals.note(refusal, address, time.monotonic())
            timeout.reschedule(self._loop.time() + LINGER_S)

        _ON_REFUSAL.set(on_refusal)
        # The client was refused, or has gone as a load balancer's check does.
        with suppress(OSError):
            async with asyncio.timeout(None) as timeout:
                await self._loop.connect_accepted_socket(
                    self._new_protocol,
                    tcp,
                    ssl=self._context,
                    ssl_shutdown_timeout=_SHUTDOWN_TIMEOUT_S,
                )
