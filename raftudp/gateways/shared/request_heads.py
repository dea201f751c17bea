"""The rules for the head of a request (RFC 9112) that httptools leaves to the server."""

import re
from typing import Final

import httptools

from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import HTTP_HEAD_BYTES_MAXIMUM

_EMPTY_LINE: Final = re.compile(rb"\n\r?\n")
_WHOLE_URL: Final = re.compile(rb"https?://([^/?#:][^/?#]*)/?(.*)", re.IGNORECASE)
_HOST: Final = re.compile(rb"(?:[\w.~%!$&'()*+,;=-]*|\[[\w.~%:-]+\])(?::[0-9]*)?")
_URL_ADVICE: Final = "write spaces and other special characters in the URL as %XX"


def through_empty_line(data: bytearray) -> int:
    """Return the number of bytes up to and including the first empty line, or `len(data)` if there
    is none. Parsing only these bytes can't run past the end of a request head or a chunked body.
    """
    if data.startswith((b"\n", b"\r\n")):  # the line before may have arrived earlier
        return data.index(b"\n") + 1
    found = _EMPTY_LINE.search(data)
    return found.end() if found else len(data)


def with_cr_lf(part: bytearray) -> bytearray:
    """Convert the bare LF line ends in a part of a request head to CR LF (RFC 9112, section 2.2). A
    bare CR stays an error.

    The parser's own option to accept a bare LF is not used, because it also applies to chunked
    bodies. A proxy and the gateway could then disagree about where a body ends.
    """
    return part.replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")


def version_of(given: str) -> str:
    """The version with which a request is answered (RFC 9110, section 2.5). Raises HttpError."""
    if not given.startswith("1."):
        raise HttpError(505, f"HTTP/{given} is not served in this form: use HTTP/1.1")
    return given if given == "1.0" else "1.1"


def check_head(
    method: str, url: bytes, version: str, headers: list[tuple[bytes, bytes]]
) -> tuple[bytes, int]:
    """Validate a request head. Returns the path with its query, and the `Content-Length` (0 if
    absent). Raises HttpError if the head is invalid.

    A caller that takes the gateway for a proxy sends `http://HOST/PATH`. That host replaces the one
    in `headers` (section 3.2.2).
    """
    head_bytes = len(url)
    body_bytes = 0
    hosts = []
    for name, value in headers:
        head_bytes += len(name) + len(value)
        if name == b"host":
            hosts.append(value)
        elif name == b"content-length":
            # The parser limits the number, but not its leading zeros. `int` limits the digits.
            body_bytes = int(value.lstrip(b"0") or 0)
        elif name == b"transfer-encoding" and (value.lower(), version) != (b"chunked", "1.1"):
            raise HttpError(
                400,
                "the header Transfer-Encoding is not supported here: send the body uncompressed,"
                " with Content-Length or in the chunks of HTTP/1.1",
            )

    if head_bytes > HTTP_HEAD_BYTES_MAXIMUM:
        raise head_too_large(url)
    if len(hosts) > 1 or (not hosts and version == "1.1"):
        raise HttpError(400, f"the request has {len(hosts)} headers Host: send exactly one")
    if method == "CONNECT":
        raise HttpError(400, "this gateway is not a proxy: send the request itself, not CONNECT")

    if not url.startswith(b"/") and (method, url) != ("OPTIONS", b"*"):
        if not (whole := _WHOLE_URL.fullmatch(url)):
            raise HttpError(400, "the URL is not valid: send a path that begins with /")

        host, path = whole.groups()
        other_headers = [(name, value) for name, value in headers if name != b"host"]
        headers[:] = [*other_headers, (b"host", host)]
        hosts.append(host)
        url = b"/" + path

    if not all(map(_HOST.fullmatch, hosts)):
        raise HttpError(400, "Host is not valid: send a name or an address, and perhaps a port")
    return url, body_bytes


def head_too_large(url: bytes) -> HttpError:
    """The error for a request head that is too large: status 414 if the URL alone is too long (RFC
    9112, section 3), otherwise 431.
    """
    text = f"URL and headers have more than {HTTP_HEAD_BYTES_MAXIMUM:,} bytes: send less"
    status = 414 if len(url) > HTTP_HEAD_BYTES_MAXIMUM else 431
    return HttpError(status, text)


def invalid_request(error: httptools.HttpParserError, *, is_in_body: bool) -> HttpError:
    """The answer to bytes that the parser has refused."""
    if isinstance(error.__context__, HttpError):  # a callback has raised it
        return error.__context__

    if is_in_body:
        advice = "check the size of each chunk, and end its lines with CR LF"
    elif isinstance(error, httptools.HttpParserInvalidMethodError):
        advice = "begin it with a method such as GET, and use https:// only if the gateway has TLS"
    elif isinstance(error, httptools.HttpParserInvalidURLError) or "HTTP/" in str(error):
        advice = _URL_ADVICE
    else:
        advice = "correct its first line or its headers"
    return HttpError(400, f"the request is not valid HTTP/1.1 ({error}): {advice}")
