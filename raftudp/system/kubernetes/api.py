"""Calls the API server of Kubernetes from a pod: reads, creates, replaces, deletes or watches one
object.

The environment of a pod has the server's address. The service account has a token, and the
certificate that identifies the server (Kubernetes, "Accessing the Kubernetes API from a Pod").
"""

import http.client
import json
import os
import socket
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from raftudp.common import pem
from raftudp.errors import KubernetesError
from raftudp.limits import KUBERNETES_ANSWER_BYTES_MAXIMUM

SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
"""The directory with the pod's token, its namespace and the server's certificate."""
HOST_VARIABLE: Final = "KUBERNETES_SERVICE_HOST"
PORT_VARIABLE: Final = "KUBERNETES_SERVICE_PORT"
TIMEOUT_S: Final = 5.0
FORBIDDEN: Final = 403
NOT_FOUND: Final = 404
CONFLICT: Final = 409
DELETED: Final = "DELETED"
"""The type of the watch event which reports that an object was deleted."""
_ERROR: Final = "ERROR"
_TCP_KEEPIDLE: Final[int] = getattr(socket, "TCP_KEEPIDLE", 0x10)
"""The socket option for the idle time before the first keepalive. macOS calls it TCP_KEEPALIVE."""
_KEEPALIVE_OPTIONS: Final = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, _TCP_KEEPIDLE, 30),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 10),
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3),
)
"""The `setsockopt` arguments for TCP keepalive, with which a watch notices within a minute that the
API server is gone.
"""

type Object = dict[str, Any]
"""A Kubernetes object, decoded from JSON."""


class ObjectEvent(NamedTuple):
    """One event of a watch."""

    kind: str
    """The type of the change: ADDED, MODIFIED or DELETED."""
    content: Object
    """The object after the change, or its last state if it was deleted."""


def object_path(group: str, namespace: str, plural: str, name: str | None = None) -> str:
    """The URL path of an object, or of all objects of a kind if `name` is None. `group` is the API
    prefix, such as `api/v1` or `apis/apps/v1`.
    """
    path = f"/{group}/namespaces/{quote(namespace, safe='')}/{plural}"
    return f"{path}/{quote(name, safe='')}" if name else path


def namespace_of_this_pod(service_account: Path = SERVICE_ACCOUNT) -> str | None:
    """The namespace of the pod in which this process runs; None if it runs in no pod, or the
    namespace is not mounted.
    """
    try:
        return (service_account / "namespace").read_text("ascii").strip() or None
    except OSError, UnicodeDecodeError:
        return None


class KubernetesApi:
    """Calls the API server. Every method may block for `timeout_s`, or raise KubernetesError."""

    def __init__(
        self,
        host: str,
        port: int,
        service_account: Path = SERVICE_ACCOUNT,
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self._host = host
        self._port = port
        self._service_account = service_account
        self._timeout_s = timeout_s

    @classmethod
    def of_this_pod(
        cls,
        environment: Mapping[str, str] = os.environ,
        service_account: Path = SERVICE_ACCOUNT,
        timeout_s: float = TIMEOUT_S,
    ) -> KubernetesApi | None:
        """The API server for the pod in which this process runs; None outside of a pod, or if the
        pod has no service account token.
        """
        host = environment.get(HOST_VARIABLE, "")
        port = environment.get(PORT_VARIABLE, "443")
        if not host or not port.isdecimal() or not (service_account / "token").is_file():
            return None
        return cls(host, int(port), service_account, timeout_s)

    def namespace(self) -> str:
        return self._mounted("namespace")

    def read(self, path: str) -> Object | None:
        """Read an object; None if it does not exist."""
        try:
            return self._ask("GET", path, None)
        except KubernetesError as error:
            if error.status == NOT_FOUND:
                return None
            raise

    def create(self, path: str, content: Object) -> bool:
        """Create an object in the collection at `path`. Returns False if the name exists."""
        return self._change("POST", path, content)

    def replace(self, path: str, content: Object) -> bool:
        """Replace an object. Returns False if its `resourceVersion` is outdated."""
        return self._change("PUT", path, content)

    def delete(self, path: str, found: Object) -> bool:
        """Delete the object `found`. Returns False if it has changed since it was read."""
        metadata = found["metadata"]
        expected = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}
        options = {"apiVersion": "v1", "kind": "DeleteOptions", "preconditions": expected}
        return self._change("DELETE", path, options)

    def _change(self, method: str, path: str, content: Object) -> bool:
        try:
            self._ask(method, path, content)
        except KubernetesError as error:
            if error.status == CONFLICT:
                return False
            raise
        return True

    @contextmanager
    def watch(self, kind_path: str, name: str) -> Iterator[Iterator[ObjectEvent]]:
        """Watch one object in the collection at `kind_path`, until the server ends the request.

        The first change is the object as the server's cache has it, which may be outdated. The
        iterator blocks without a time limit. The server checks the right to watch only at the
        start. So a change arrives even if the right or the account was deleted before it.
        """
        # Without a version, the server waits until its cache is up to date. With some versions of
        # etcd it can't find that out, and every watch fails.
        selector = f"metadata.name={name}"
        query = urlencode({"watch": "true", "fieldSelector": selector, "resourceVersion": "0"})
        path = f"{kind_path}?{query}"
        with self._answer("GET", path, None) as (connected, response):
            if response.status != http.client.OK:
                _decoded(f"GET {path}", response.status, _content(response))
            connected.settimeout(None)
            yield _changes(path, response)

    def _ask(self, method: str, path: str, content: Object | None) -> Object:
        """Send one request, and return the decoded response. Each request uses a new connection,
        because requests are rare and the API server may move.
        """
        with self._answer(method, path, content) as (_, response):
            return _decoded(f"{method} {path}", response.status, _content(response))

    @contextmanager
    def _answer(
        self, method: str, path: str, content: Object | None
    ) -> Iterator[tuple[socket.socket, http.client.HTTPResponse]]:
        """Send a request. Returns the connection and the response, whose body is not read yet."""
        body = None if content is None else json.dumps(content).encode()
        headers = {
            "Accept": "application/json",
            "Authorization": f"Bearer {self._mounted('token')}",
        }
        if body is not None:
            headers["Content-Type"] = "application/json"

        try:
            connection = http.client.HTTPSConnection(
                self._host, self._port, timeout=self._timeout_s, context=self._trust()
            )
            try:
                connection.connect()
                connected = connection.sock
                for option in _KEEPALIVE_OPTIONS:
                    connected.setsockopt(*option)

                connection.request(method, path, body, headers)
                with connection.getresponse() as response:
                    yield connected, response
            finally:
                connection.close()
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise KubernetesError(
                f"the API server at {self._host}:{self._port} can't be asked: {error!r}"
            ) from error

    def _trust(self) -> ssl.SSLContext:
        """Build a TLS context that trusts only the cluster's certificate authority. It checks the
        chain, host name and dates. The authority may be an intermediate one.

        Python's strict X.509 checks are turned off. They require extensions, such as the
        Authority Key Identifier, that the certificates of many running clusters lack and that prove
        nothing more about the server.
        """
        try:
            blocks = pem.parse((self._service_account / "ca.crt").read_bytes(), ["CERTIFICATE"])
        except pem.PemError as error:
            raise KubernetesError(f"the service account's ca.crt can't be used ({error})") from None

        certificates = "".join(block.text() for block in blocks)
        context = ssl.create_default_context(cadata=certificates)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        return context

    def _mounted(self, name: str) -> str:
        """Read a file of the service account. It is read each time, because tokens are replaced."""
        try:
            return (self._service_account / name).read_text("ascii").strip()
        except (OSError, UnicodeDecodeError) as error:
            why = "it is not text" if isinstance(error, UnicodeError) else error.strerror or error
            raise KubernetesError(f"the service account's {name} can't be read ({why})") from error


def _content(response: http.client.HTTPResponse) -> bytes:
    """The body of a response. If it is too long, one byte more than the limit is returned."""
    return response.read(KUBERNETES_ANSWER_BYTES_MAXIMUM + 1)


def _changes(path: str, response: http.client.HTTPResponse) -> Iterator[ObjectEvent]:
    """Yield the events of a watch response, which has one JSON object per line."""
    while line := response.readline(KUBERNETES_ANSWER_BYTES_MAXIMUM + 1):
        told = _decoded(f"GET {path}", response.status, line)
        kind = told.get("type")
        content = told.get("object")
        if not isinstance(kind, str) or not isinstance(content, dict):
            raise KubernetesError(f"GET {path}: the answer is not a change of an object")
        if kind == _ERROR:
            raise KubernetesError(f"GET {path}: {content.get('message')}", content.get("code"))
        yield ObjectEvent(kind, content)


def _decoded(request: str, status: int, text: bytes) -> Object:
    """Decode the object in a response. Raises KubernetesError with the server's message."""
    if len(text) > KUBERNETES_ANSWER_BYTES_MAXIMUM:
        raise KubernetesError(f"{request}: the answer is too long")

    try:
        told = json.loads(text)
    except ValueError:
        told = None

    if not 200 <= status < 300:
        why = told.get("message") if isinstance(told, dict) else None
        raise KubernetesError(f"{request}: {status} {why or '(no reason given)'}", status)
    if not isinstance(told, dict):
        raise KubernetesError(f"{request}: the answer is not an object")
    return told
