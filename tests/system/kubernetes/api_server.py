"""An API server of Kubernetes in miniature: real HTTPS, a token, objects with resource versions."""

import datetime
import ipaddress
import json
import queue
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from raftudp.system.kubernetes.api import KubernetesApi

TOKEN = "the-token"  # of nobody
ADDRESS = "127.0.0.1"


def write_certificate(directory: Path, name: str) -> tuple[Path, Path]:
    """A certificate for this machine, signed by itself, and its key."""
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        _unsigned(name, name, key, ADDRESS)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), True)
        .add_extension(
            x509.KeyUsage(True, False, False, False, False, True, True, False, False), True
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
        .sign(key, hashes.SHA256())
    )
    certificate_file = directory / f"{name}.crt"
    key_file = directory / f"{name}.key"
    certificate_file.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    key_file.write_bytes(_private_bytes(key))
    return certificate_file, key_file


def write_plain_chain(
    directory: Path, address: str = ADDRESS, valid_until: int = 2120
) -> tuple[Path, Path, Path]:
    """A certificate authority and a server's certificate and key as older clusters have them:
    without key identifiers and, for the authority, without a key usage. `valid_until` is a year.
    """
    authority_key, server_key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    authority = (
        _unsigned("kubernetes", "kubernetes", authority_key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), False)
        .sign(authority_key, hashes.SHA256())
    )
    unsigned = _unsigned("kube-apiserver", "kubernetes", server_key, address, valid_until)
    certificate = unsigned.sign(authority_key, hashes.SHA256())
    files = directory / "plain-ca.crt", directory / "plain.crt", directory / "plain.key"
    files[0].write_bytes(authority.public_bytes(serialization.Encoding.PEM))
    files[1].write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    files[2].write_bytes(_private_bytes(server_key))
    return files


def write_intermediate_chain(directory: Path) -> tuple[Path, Path, Path]:
    """An intermediate authority without its root, and a server's certificate and key."""
    root_key, authority_key, server_key = (
        ec.generate_private_key(ec.SECP256R1()) for _ in range(3)
    )
    issuer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key
    authority = (
        _unsigned("intermediate", "root", authority_key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), True)
        .add_extension(
            x509.KeyUsage(True, False, False, False, False, True, True, False, False), True
        )
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(authority_key.public_key()), False)
        .add_extension(issuer_id(root_key.public_key()), False)
        .sign(root_key, hashes.SHA256())
    )
    certificate = (
        _unsigned("server", "intermediate", server_key, ADDRESS)
        .add_extension(issuer_id(authority_key.public_key()), False)
        .sign(authority_key, hashes.SHA256())
    )

    files = directory / "intermediate.crt", directory / "server.crt", directory / "server.key"
    files[0].write_bytes(authority.public_bytes(serialization.Encoding.PEM))
    files[1].write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    files[2].write_bytes(_private_bytes(server_key))
    return files


def _unsigned(
    name: str, issuer: str, key: ec.EllipticCurvePrivateKey, address: str = "", until: int = 2120
) -> x509.CertificateBuilder:
    builder = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]))
        .issuer_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, issuer)]))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC))
        .not_valid_after(datetime.datetime(until, 1, 1, tzinfo=datetime.UTC))
    )
    if not address:
        return builder
    names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))])
    return builder.add_extension(names, False)


def _private_bytes(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


class ApiServer(ThreadingHTTPServer):
    """Serves objects by path to clients that have the token."""

    daemon_threads = True

    def __init__(self, directory: Path) -> None:
        super().__init__((ADDRESS, 0), _Handler)
        self.objects: dict[str, dict[str, Any]] = {}
        self.answer: tuple[int, bytes] | None = None
        """In place of what would be answered."""
        self.not_served: tuple[str, ...] = ()
        """Beginnings of paths that this version of Kubernetes does not know."""
        self.changes: queue.SimpleQueue[dict[str, Any] | None] = queue.SimpleQueue()
        """The lines that a watch receives. None ends the request."""
        self.watches: list[str] = []
        """The paths of all watches so far."""
        self.before_change = lambda: None
        """Called before an object is changed, to simulate a change by another client."""
        self.guards_owners = False
        """Whether a change of an object's owners is refused, as on OpenShift."""
        self.version = 0
        self.service_account = directory / "serviceaccount"
        self.service_account.mkdir()
        certificate, key = write_certificate(directory, "api-server")
        (self.service_account / "ca.crt").write_bytes(certificate.read_bytes())
        (self.service_account / "token").write_text(TOKEN + "\n")
        (self.service_account / "namespace").write_text("here")
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.load_cert_chain(certificate, key)
        self.socket = self._context.wrap_socket(self.socket, server_side=True)

    @property
    def port(self) -> int:
        return int(self.server_address[1])

    def api(self) -> KubernetesApi:
        return KubernetesApi(ADDRESS, self.port, self.service_account, timeout_s=60)

    def use_certificate(self, authority: Path, certificate: Path, key: Path) -> None:
        """From now on show this certificate; pods are given the authority's."""
        self._context.load_cert_chain(certificate, key)
        (self.service_account / "ca.crt").write_bytes(authority.read_bytes())

    def put(self, path: str, content: dict[str, Any]) -> None:
        """Change an object, whatever it is now."""
        self.version += 1
        metadata = {**content.get("metadata", {}), "resourceVersion": str(self.version)}
        self.objects[path] = {**content, "metadata": metadata}

    def handle_error(self, *_: object) -> None:
        """A client that does not trust the certificate closes the connection. The test sees the
        error on its side.
        """


def _owners(content: dict[str, Any]) -> list[object]:
    return content["metadata"].get("ownerReferences") or []


class _Handler(BaseHTTPRequestHandler):
    server: ApiServer
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        if "?watch=true&" in self.path and self._is_welcome():
            self._tell_changes()
            return
        found = self.server.objects.get(self.path)
        self._answer(*((404, {"message": "not found"}) if found is None else (200, found)))

    def do_POST(self) -> None:
        if self.headers["Content-Length"] == "0":
            self._answer(400, {"message": "the body is empty"})
            return
        content = self._content()
        self.server.before_change()
        path = f"{self.path}/{content['metadata']['name']}"
        if path.startswith(self.server.not_served):
            self._answer(404, {"message": "the server could not find the requested resource"})
            return
        if path in self.server.objects:
            self._answer(409, {"message": "already exists"})
            return
        self.server.put(path, content)
        self._answer(201, self.server.objects[path])

    def do_PUT(self) -> None:
        content = self._content()
        self.server.before_change()
        present = self.server.objects.get(self.path)
        if present is None:
            self._answer(404, {"message": "not found"})
        elif content["metadata"]["resourceVersion"] != present["metadata"]["resourceVersion"]:
            self._answer(409, {"message": "the object has been modified"})
        elif self.server.guards_owners and _owners(content) != _owners(present):
            self._answer(403, {"message": "cannot set an ownerRef on a resource you can't delete"})
        else:
            self.server.put(self.path, content)
            self._answer(200, self.server.objects[self.path])

    def do_DELETE(self) -> None:
        expected = self._content()["preconditions"]
        self.server.before_change()
        present = self.server.objects.get(self.path)
        if present is None:
            self._answer(404, {"message": "not found"})
        elif any(present["metadata"].get(key) != value for key, value in expected.items()):
            self._answer(409, {"message": "the precondition does not hold"})
        else:
            self._answer(200, self.server.objects.pop(self.path))

    def _content(self) -> dict[str, Any]:
        content = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        assert isinstance(content, dict)
        return content

    def _is_welcome(self) -> bool:
        return self.server.answer is None and self.headers["Authorization"] == f"Bearer {TOKEN}"

    def _tell_changes(self) -> None:
        """As the real one: a chunk for each line, as soon as it is there."""
        self.server.watches.append(self.path)
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        while (change := self.server.changes.get()) is not None:
            line = json.dumps(change).encode() + b"\n"
            self.wfile.write(b"%x\r\n%s\r\n" % (len(line), line))
        self.wfile.write(b"0\r\n\r\n")

    def _answer(self, status: int, content: dict[str, Any]) -> None:
        body = json.dumps(content).encode()
        if self.headers["Authorization"] != f"Bearer {TOKEN}":
            status = 401
            body = b'{"message": "Unauthorized"}'
        if self.server.answer is not None:
            status, body = self.server.answer
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Log nothing."""


@contextmanager
def running_api_server(directory: Path) -> Iterator[ApiServer]:
    """Serve on a thread."""
    with ApiServer(directory) as server:
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
