"""The pods for etcd's API of a release: their Secrets, and calls from the shell's pod."""

import base64
import json
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple

from tests.suites.kubernetes.cluster import Cluster
from tests.suites.manual import block
from tests.system.kubernetes.api_server import write_certificate

TLS_SECRET = "raftudp-etcd-tls"
USERS_SECRET = "raftudp-users"
VALUES = (
    "etcd.enabled=true,etcd.clientCertAuth=true,"
    f"etcd.tlsSecret={TLS_SECRET},etcd.usersSecret={USERS_SECRET}"
)
_CALL = """
import http.client, json, pathlib, ssl, sys
host, path, body, headers, identity = json.load(sys.stdin)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE
if identity:
    pathlib.Path("/tmp/identity.pem").write_text(identity)
    context.load_cert_chain("/tmp/identity.pem")
connection = http.client.HTTPSConnection(host, 2379, context=context, timeout=60)
try:
    connection.request("POST" if body else "GET", path, body, headers)
    certificate = ssl.DER_cert_to_PEM_cert(connection.sock.getpeercert(True))
    answer = connection.getresponse()
    print(json.dumps([answer.status, answer.read().decode(), certificate]))
except OSError as error:
    print(json.dumps([0, str(error), ""]))
"""


class Answer(NamedTuple):
    """The status is 0 if the connection failed."""

    status: int
    text: str
    certificate: str
    """That of the server."""


def is_done(answer: Answer) -> bool:
    return answer.status == 200


class EtcdService(Cluster):
    """The Service and the Deployment NAME-etcd."""

    def __init__(self, namespace: str, name: str, directory: Path) -> None:
        super().__init__(namespace)
        self.name = f"{name}-etcd"
        self.label = f"app={self.name}"
        self.client = f"deploy/{name}-shell"
        self._directory = directory
        self._identity = ""

    def declare_users(self) -> None:
        """Create the Secret of the manual."""
        self.kubectl(
            "apply", "-f", "-", text=block("guides/kubernetes/secure.md", "users.toml").text
        )

    def renew(self) -> str:
        """Put new certificates into the Secret, and return the server's.

        The client's is its own authority.
        """
        server, client = (
            [file.read_text() for file in write_certificate(self._directory, token_hex(4))]
            for _ in range(2)
        )
        self._identity = "".join(client)
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": TLS_SECRET},
            "type": "kubernetes.io/tls",
            "stringData": {"tls.crt": server[0], "tls.key": server[1], "ca.crt": client[0]},
        }
        self.kubectl("apply", "-f", "-", text=json.dumps(secret))
        return server[0]

    def call(
        self,
        path: str,
        body: dict[str, str] | None = None,
        *,
        token: str = "",
        host: str = "",
        has_certificate: bool = True,
    ) -> Answer:
        """A call in JSON, by default through the Service. Without a body it is a GET."""
        headers = {"Authorization": token} if token else {}
        text = None if body is None else json.dumps(body)
        identity = self._identity if has_certificate else ""
        request = [host or self.name, path, text, headers, identity]
        words = ("exec", "-i", self.client, "--", "python", "-c", _CALL)
        return Answer(*json.loads(self.kubectl(*words, text=json.dumps(request))))

    def put(self, key: str, user: str, password: str, *, has_certificate: bool = True) -> Answer:
        """Sign in, and write the value 1. Returns the first refusal, or the last answer."""
        login = {"name": user, "password": password}
        answer = self.call("/v3/auth/authenticate", login, has_certificate=has_certificate)
        if not is_done(answer):
            return answer
        body = {"key": base64.b64encode(key.encode()).decode(), "value": "MQ=="}
        token = json.loads(answer.text)["token"]
        return self.call("/v3/kv/put", body, token=token, has_certificate=has_certificate)

    def evict(self, pod: str) -> str:
        """The answer to an eviction, as a drain asks for it."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        place = f"/api/v1/namespaces/{self.namespace}/pods/{pod}/eviction"
        text = json.dumps(eviction)
        return self.kubectl("create", "--raw", place, "-f", "-", check=False, text=text)
