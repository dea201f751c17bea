"""A store for real restic that can refuse requests. It speaks restic's REST protocol."""

import json
import os
import re
import subprocess
from base64 import b64encode
from hashlib import scrypt, sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

PASSWORD = "secret"


class RestStore(ThreadingHTTPServer):
    """Keeps the files of one repository in memory."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _RestHandler)
        self.files: dict[str, bytes] = {}
        self.refused = ""
        """A pattern for whole requests, such as `DELETE /locks/.*`."""
        self.settings = {
            "RESTIC_REPOSITORY": f"rest:http://127.0.0.1:{self.server_port}/",
            "RESTIC_PASSWORD": PASSWORD,
        }

    def restic(self, *words: str) -> bytes:
        """The output of a command that must succeed."""
        environment = {"PATH": os.environ["PATH"], **self.settings}
        return subprocess.check_output(
            ["restic", "--no-cache", *words], env=environment, input=b"x"
        )

    def names(self, folder: str) -> set[str]:
        return {name for name in list(self.files) if name.startswith(folder)}

    def create_repository(self) -> None:
        """With a weak key file. Each command needs half a second to open restic's own."""
        self.restic("init")
        salt = os.urandom(64)
        nonce = os.urandom(16)
        secret = scrypt(PASSWORD.encode(), salt=salt, n=2, r=1, p=1)

        def encrypt(key: bytes, data: bytes) -> bytes:
            return Cipher(algorithms.AES(key), modes.CTR(nonce)).encryptor().update(data)

        data = encrypt(secret[:32], self.restic("cat", "--quiet", "--no-lock", "masterkey"))
        data += Poly1305.generate_tag(secret[48:] + encrypt(secret[32:48], bytes(16)), data)
        fields = json.loads(self.files.pop(*self.names("/keys/"))) | {"N": 2, "r": 1, "p": 1}
        fields |= {"salt": b64encode(salt).decode(), "data": b64encode(nonce + data).decode()}
        file = json.dumps(fields).encode()
        self.files[f"/keys/{sha256(file).hexdigest()}"] = file


class _RestHandler(BaseHTTPRequestHandler):
    server: RestStore

    def do_GET(self) -> None:
        status, body = self._answer(self.rfile.read(int(self.headers["Content-Length"] or 0)))
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_HEAD = do_POST = do_DELETE = do_GET  # noqa: N815  # the library's names

    def _answer(self, body: bytes) -> tuple[int, bytes]:
        files = self.server.files
        path = self.path
        if re.fullmatch(self.server.refused, f"{self.command} {path}"):
            return 403, b""
        if self.command == "POST":
            files[path] = body
        elif path.endswith("/"):
            return 200, json.dumps([one[len(path) :] for one in self.server.names(path)]).encode()
        elif path not in files:
            return 404, b""
        elif self.command == "DELETE":
            del files[path]
        elif part := re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers["Range"] or ""):
            return 206, files[path][int(part[1]) : int(part[2]) + 1]
        else:
            return 200, files[path]
        return 200, b""
