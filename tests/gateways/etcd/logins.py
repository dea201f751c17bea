"""A user of the etcd gateway, and calls that log in."""

from base64 import b64encode
from typing import Any

from tests.gateways.http.world import Served

INVALID = "etcdserver: invalid auth token"
WRONG = "etcdserver: authentication failed, invalid user ID or password"
APP = '[users.app]\npassword_file = "password"\nread = ["a"]\nwrite = ["a"]\n'


def call(served: Served, path: str, body: dict[str, str], token: str | None = None) -> Any:
    return served(f"POST /v3/{path}", body, {"Authorization": token})


def log_in(served: Served, name: str = "app", password: str = "hunter2") -> str:
    """The login, or the error."""
    answer = call(served, "auth/authenticate", {"name": name, "password": password})
    return str(answer["token" if answer.status == 200 else "error"])


def error_of_put(served: Served, token: str | None, key: str = "YQ==") -> str | None:
    answer = call(served, "kv/put", {"key": key}, token)
    return None if answer.status == 200 else answer["error"]


def basic(pair: str) -> dict[str, str]:
    return {"Authorization": f"Basic {b64encode(pair.encode()).decode()}"}
