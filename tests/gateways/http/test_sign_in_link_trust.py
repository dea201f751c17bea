"""Which certificates the request for a sign-in link trusts."""

from pathlib import Path

import pytest

from raftudp.errors import RaftudpError
from raftudp.gateways.http.gateway_settings import sign_in_url
from raftudp.gateways.http.sign_in_link import request_link
from tests.system.kubernetes.api_server import ADDRESS, running_api_server, write_intermediate_chain


def test_an_intermediate_authority_is_enough(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority, certificate, key = write_intermediate_chain(tmp_path)
    with running_api_server(tmp_path) as server:
        server.use_certificate(authority, certificate, key)
        server.answer = (200, b'{"code": "abc"}')
        url = f"https://{ADDRESS}:{server.port}"
        with pytest.raises(RaftudpError, match="is not trusted"):
            request_link(url, "token")

        monkeypatch.setenv("SSL_CERT_FILE", str(authority))
        assert request_link(url, "token") == sign_in_url(url, "abc")
