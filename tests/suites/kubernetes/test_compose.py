"""`deploy/compose.yaml`: the cluster in containers on this machine, without Kubernetes."""

import json
import os
import re
import secrets
import shutil
import socket
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.child_programs import run_program
from tests.suites.integration.replicas import free_ports
from tests.suites.kubernetes.cluster import ROOT, TAG, THREE, run, until_timeout
from tests.suites.kubernetes.gateway import Gateway
from tests.suites.kubernetes.user import changed, paste
from tests.suites.manual import block

pytestmark = [pytest.mark.release, pytest.mark.timeout(1200)]
SHELL = ("raftudp-shell", "--timeout", "120")
type Compose = Callable[..., str]


@pytest.fixture(scope="module")
def settings() -> dict[str, str]:
    """Variables for a project, an image and ports of its own."""
    gateway_port, etcd_port = free_ports(2, socket.SOCK_STREAM)
    network = re.search(r"--network[= ](\S+)", os.environ.get("DOCKER_BUILD_OPTIONS", ""))
    return {
        "COMPOSE_PROJECT_NAME": f"raftudp-test-{secrets.token_hex(3)}",
        "RAFTUDP_IMAGE": f"raftudp/cliente:{TAG}",
        "RAFTUDP_BUILD_NETWORK": network[1] if network else "default",
        "GATEWAY_PORT": str(gateway_port),
        "ETCD_PORT": str(etcd_port),
        "ETCDCTL_ENDPOINTS": f"127.0.0.1:{etcd_port}",
        "ETCDCTL_COMMAND_TIMEOUT": "120s",
    }


@pytest.fixture(scope="module")
def compose(images: None, settings: dict[str, str]) -> Iterator[Compose]:
    """`docker-compose` for that project, which is removed at the end."""
    if shutil.which("docker-compose") is None:
        pytest.skip("docker-compose is not installed")
    file = str(ROOT / "deploy" / "compose.yaml")
    environment = os.environ | settings

    def call(*words: str, check: bool = True) -> str:
        command = ["docker-compose", "--file", file, *words]
        done = run_program(command, env=environment, timeout=300)
        assert done.returncode == 0 or not check, f"{words}: {done.stderr}{done.stdout}"
        return done.stdout

    yield call
    call("--profile", "etcd", "down", "--volumes")
    run("docker", "image", "rm", "--force", "--no-prune", settings["RAFTUDP_IMAGE"])


def shell(compose: Compose, *commands: str, check: bool = True) -> list[dict[str, Any]]:
    """The output of the shell in the client's container."""
    words = [word for command in commands for word in ("-c", command)]
    told = compose("exec", "-T", "client", *SHELL, "--json", *words, check=check)
    return [json.loads(line) for line in told.splitlines()]


def test_containers_keep_the_data(compose: Compose, settings: dict[str, str]) -> None:
    """`up` alone starts three replicas, a gateway and a client, and makes the application key.

    After they were removed and started again with other addresses, they have the data. A replica
    that was killed restarts.
    """
    start = block("guides/hosts/compose.md", "raftudp-shell")
    paste(changed(start, {"exec": "exec -T"}), ROOT, **settings)
    (written,) = shell(compose, "submit write kept yes")
    assert written["outcome"] == "done"
    compose("down")
    compose("up", "--detach")
    (read,) = shell(compose, "submit read kept")
    assert read["value"] == "yes"
    token = compose("exec", "-T", "client", "cat", "/shared/token").strip()
    gateway = Gateway(compose("port", "raftudp-http", "8080").strip(), token)
    assert gateway.curl("keys/kept", "--retry", "8", "--retry-all-errors", "--fail") == "yes"
    as_application = (*SHELL, "--servers", "ss-0:6000", "--key-file", "/application/key")
    assert "yes" in compose("run", "--rm", "-T", "prepare", *as_application, "-c", "get kept")
    compose("kill", "ss-1")
    compose("up", "--detach")
    for _ in until_timeout():
        lines = shell(compose, "status", check=False)
        states = {line["name"]: line.get("state") for line in lines}
        if states == dict.fromkeys(THREE, "ready"):
            return
    raise AssertionError(f"not all are ready: {states}")


@pytest.mark.skipif(shutil.which("etcdctl") is None, reason="etcdctl is not installed")
def test_etcds_api_starts_on_request(compose: Compose, settings: dict[str, str]) -> None:
    """It needs a password. Its list of members has an address that this machine can reach."""
    assert "raftudp-etcd" not in compose("ps")
    write = changed(block("guides/hosts/compose.md", "curl"), {"8080": settings["GATEWAY_PORT"]})
    paste(write, ROOT, **settings)
    told = paste(block("guides/hosts/compose.md", "etcdctl").text, ROOT, **settings)
    assert told.endswith("colour\nred\n")
    url = f"http://{compose('port', 'raftudp-etcd', '2379').strip()}"
    assert url.startswith("http://127.0.0.1:")
    add = ("raftudp", "access", "add", "app", "--read", "a", "--write", "a")
    token = compose("exec", "-T", "client", *add).strip()

    def post(path: str, body: object, *options: str) -> Any:
        retries = ("--retry", "8", "--retry-all-errors")
        words = ("--silent", *retries, *options, "--data", json.dumps(body), f"{url}/v3/{path}")
        return json.loads(run("curl", *words))

    login = post("auth/authenticate", {"name": "app", "password": token}, "--fail")
    pair = {"key": "YQ==", "value": "MQ=="}
    assert "error" in post("kv/put", pair)
    post("kv/put", pair, "--fail", "--header", f"Authorization: {login['token']}")
    assert shell(compose, "get a")[0]["value"] == "1"
    (member,) = post("cluster/member/list", {})["members"]
    assert member["clientURLs"] == [url]
