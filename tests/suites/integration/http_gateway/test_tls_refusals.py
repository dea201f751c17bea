"""The log and the metric get the reason of each refusal, with both event loops."""

import asyncio
import json
import socket
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import uvloop

from raftudp.gateways.shared.certificate import Certificate
from raftudp.gateways.shared.gateway_log import GatewayLog
from raftudp.gateways.shared.settings import GatewaySettings
from raftudp.gateways.shared.tls_listener import TlsListener
from raftudp.gateways.shared.tls_refusals import TlsRefusals
from raftudp.server.runtime.setting import LogFormat
from tests.gateways.shared.authority import Authority
from tests.suites.integration.http_gateway.callers import TIMEOUT_S


class Greeter(asyncio.Protocol):
    """Answers each client that gets in."""

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, _data: bytes) -> None:
        self.transport.write(b"welcome")


def answer(address: tuple[str, int], context: ssl.SSLContext | None) -> str:
    """What the server says, or the reason of the error, or "closed"."""
    try:
        with (
            socket.create_connection(address, TIMEOUT_S) as tcp,
            context.wrap_socket(tcp) if context else tcp as end,
        ):
            end.sendall(b"GET / HTTP/1.1\r\n\r\n")
            return end.recv(1_000).decode() or "closed"
    except ssl.SSLEOFError:
        return "closed"
    except ssl.SSLError as error:
        return error.reason


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_each_refusal_has_its_reason(
    tmp_path: Path, run: Callable[..., None], version: ssl.TLSVersion
) -> None:
    """Each is counted, and logged once. A connection that sends nothing is no refusal."""
    authority = Authority(tmp_path, "ca")
    crl = tmp_path / "crl"
    log_file = tmp_path / "log"
    own, key = authority.issue("server")
    revoked = authority.issue("revoked")
    crl.write_bytes(authority.revoke(revoked[0]))
    settings = GatewaySettings(
        (), None, tmp_path, tls_key_file=key, tls_client_ca_file=authority.file, client_crl_file=crl
    )
    certificate = Certificate(own, settings)
    certificate.load()
    certificate.load_revoked(crl)

    def client(pair: tuple[Path, Path], trusted: Path = authority.file) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.maximum_version = version
        context.load_verify_locations(trusted)
        context.load_cert_chain(*pair)
        return context

    other = Authority(tmp_path, "other")
    cases = {
        "client_alert": (client(authority.issue("a"), other.file), "CERTIFICATE_VERIFY_FAILED"),
        "expired": (client(authority.issue("a", (-2, -1))), "ALERT_CERTIFICATE_EXPIRED"),
        "unknown_authority": (client(other.issue("a")), "ALERT_UNKNOWN_CA"),
        "revoked": (client(revoked), "closed"),
        "plain_text": (None, "This port needs TLS"),
    }

    async def serve(log: GatewayLog) -> None:
        listener = socket.create_server(("127.0.0.1", 0))
        refusals = TlsRefusals(log)
        address = listener.getsockname()
        accepting = TlsListener(listener, Greeter, certificate, refusals, log)
        socket.create_connection(address).close()
        for context, text in [(client(authority.issue("a")), "welcome"), *cases.values()] * 2:
            assert text in await asyncio.to_thread(answer, address, context)
        accepting.close()
        counted = {reason.value: count for reason, count in refusals.counts.items() if count}
        assert counted == dict.fromkeys(cases, 2)

    with log_file.open("wb") as file:
        run(serve(GatewayLog(LogFormat.JSON, "info", file.fileno())))
    lines = list(map(json.loads, log_file.read_text().splitlines()))
    assert sorted(line["reason"] for line in lines) == sorted(cases)
    assert {line["address"] for line in lines} == {"127.0.0.1"}
