"""Asks a gateway for a sign-in link. This module works without the extra `http`."""

import json
import ssl
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import urlsplit

from raftudp.errors import ConfigurationError, RaftudpError
from raftudp.gateways.http.gateway_settings import sign_in_url
from raftudp.limits import HTTP_SMALL_BYTES, HTTP_TRANSFER_TIMEOUT_S


def request_link(url: str, token: str) -> str:
    """Ask the gateway at `url` for a one-time sign-in link. Raises RaftudpError. Proxy settings and
    redirects are ignored, so the token is sent only to `url`.
    """
    try:
        parts = urlsplit(url)
        is_valid = parts.hostname and parts.port != 0  # `port` raises ValueError above 65,535
        connection = _connection(parts.scheme, parts.netloc)
    except ValueError, HTTPException:
        is_valid = False
    if not is_valid:
        raise ConfigurationError(f"--url {url!r} is not valid: write http://HOST:PORT")

    try:
        with closing(connection):
            path = f"{parts.path.rstrip('/')}/v1/codes"
            connection.request("POST", path, headers={"Authorization": f"Bearer {token}"})
            answer = json.loads(connection.getresponse().read(HTTP_SMALL_BYTES))
    except ssl.SSLCertVerificationError as error:
        raise RaftudpError(
            f"the certificate of {url} is not trusted: {error.verify_message.removesuffix('.')}. If"
            " it is self-signed or from your own authority, set SSL_CERT_FILE to the file of that"
            " certificate or authority"
        ) from None
    except ssl.SSLError as error:
        raise RaftudpError(
            f"{url} answers, but TLS fails ({error.reason}). If the gateway has no certificate,"
            " write http:// in --url"
        ) from None
    except OSError as error:
        raise RaftudpError(
            f"{url} can't be reached ({error.strerror or error}): start the gateway, or give its"
            " address with --url"
        ) from None
    except ValueError, OverflowError, RecursionError, HTTPException:
        answer = None

    match answer:
        case {"code": str(code)} if code.isalnum():
            return sign_in_url(url, code)
        case {"error": str(text)} if text.isprintable():
            raise RaftudpError(text)
        case _:
            raise RaftudpError(
                f"{url} is not a raftudp gateway: give its address with --url, and write https://"
                " if it has a certificate"
            )


def _connection(scheme: str, address: str) -> HTTPConnection:
    """A connection that is not open yet. Raises ValueError for an unknown scheme."""
    if scheme == "http":
        return HTTPConnection(address, timeout=HTTP_TRANSFER_TIMEOUT_S)
    if scheme != "https":
        raise ValueError(scheme)
    return HTTPSConnection(address, timeout=HTTP_TRANSFER_TIMEOUT_S)
