"""One-time codes, and the request for a link that has one."""

import asyncio
import socket

import pytest

from raftudp.errors import ConfigurationError, NoAnswer, RaftudpError
from raftudp.gateways.http import sign_in
from raftudp.gateways.http.sign_in_link import request_link
from tests.gateways.http.world import ADMINISTRATOR_TOKEN, GatewayWorld, Served
from tests.in_memory_async_client import failing, no_fault


def test_unused_codes_have_a_limit(
    http: Served, world: GatewayWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is for each token, and a code that is used makes room."""
    monkeypatch.setattr(sign_in, "HTTP_CODES_MAXIMUM", 1)
    code = http("POST /v1/codes")["code"]
    assert http("POST /v1/codes").status == 429
    assert http("POST /v1/codes", token=world.add_token("other", read=[""])).status == 200
    assert http("POST /v1/session", {"code": code}).status == 200
    assert http("POST /v1/codes").status == 200


def test_a_code_outlasts_a_silent_cluster(http: Served) -> None:
    """It is not called invalid meanwhile, and then works once."""
    body = {"code": http("POST /v1/codes")["code"]}
    http.client.before = failing(NoAnswer("no answer", "silent"), lambda _: True)
    assert http("POST /v1/session", body).status == 503
    http.client.before = no_fault
    assert [http("POST /v1/session", body).status for _ in range(2)] == [200, 401]


@pytest.mark.parametrize(
    "url", ["127.0.0.1:1", "http://127.0.0.1:port", "http://127.0.0.1:70000", "http://[", "http://"]
)
def test_a_link_from_an_invalid_url(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error shows the right form. No connection is tried."""
    monkeypatch.setattr(socket, "create_connection", lambda *_: pytest.fail("it connects"))
    with pytest.raises(ConfigurationError, match="write http://HOST:PORT"):
        request_link(url, ADMINISTRATOR_TOKEN)


def test_a_link_from_a_gateway_that_does_not_run() -> None:
    """The error says what to do."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(RaftudpError, match="start the gateway"):
            request_link(f"http://127.0.0.1:{unused.getsockname()[1]}", ADMINISTRATOR_TOKEN)


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (b'HTTP/1.0 401 No\r\n\r\n{"error": "the token is not valid"}', "^the token is not valid$"),
        (b'HTTP/1.0 401 No\r\n\r\n{"error": "\\u001b[2J"}', "is not a raftudp gateway"),
        (b"HTTP/1.0 200 OK\r\n\r\n<html>", "is not a raftudp gateway"),
        (b"HTTP/1.0 200 OK\r\n\r\n" + b"[" * 60_000, "is not a raftudp gateway"),
        (b"SSH-2.0\r\n", "is not a raftudp gateway"),
    ],
    ids=["refusal", "control characters", "page", "deep", "not HTTP"],
)
def test_an_answer_without_a_link(world: GatewayWorld, answer: bytes, text: str) -> None:
    """Only a gateway's own error is shown."""

    async def reply(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    async def ask() -> None:
        async with await asyncio.start_server(reply, "127.0.0.1", 0) as server:
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            await asyncio.to_thread(request_link, url, ADMINISTRATOR_TOKEN)

    with pytest.raises(RaftudpError, match=text):
        world.run(ask())
