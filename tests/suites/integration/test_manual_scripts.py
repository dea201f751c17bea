"""The manual's examples for the command line work under dash and bash.

An example is a block marked `sh`, or the lines of another block that begin with `$ `. The examples
of a page run in order, as one script that ends at the first failure. A new example runs too, unless
a rule in `NOT_RUN` matches it.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from socket import SOCK_STREAM
from textwrap import dedent
from typing import NamedTuple

import pytest

from raftudp import Client
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, free_ports
from tests.suites.integration.up_process import environment, free_base_port, started_up

pytestmark = pytest.mark.timeout(300)
SHELLS = ("dash", "bash")
NOT_RUN = {
    r"\b(kubectl|helm|docker|kube-apiserver)\b|deploy/\S+\.sh": "needs Kubernetes or Docker",
    r"\b(systemctl|sudo|ssh)\b|raftudp setup|/(etc|opt|var)/": "needs or changes an installation",
    r"pip install|\btox\b|-m tests\.": "installs packages, or runs tests",
    r"patronictl|\w\.db\b|keys\.json|\$pki": "a step of the move from a real etcd",
    r"\b(celery|gunicorn|uvicorn)\b": "test_recipes.py runs it, with its application",
    r"--accept-data-loss|--after-total-loss|set-aside|raftudp skip": "needs a damaged cluster",
    r"--keep /registry/": "programs/test_kubernetes.py runs it, with an API server",
    r"--keep /service/": "tests/suites/programs runs it, with Patroni",
    r"\brestic |restore raftudp\.backup": "test_offsite_backups.py runs it, with an S3 server",
    r"git worktree": "changes the clone",
    r"raftudp simulate": "takes too long; the simulator has its own tests",
}
"""Examples of which only the syntax is checked, with the reasons."""
CHANGES = {
    r"^kubectl logs .* \| raftudp": "cat data/ss-0.log | raftudp",
    r"(?<=timeline -\n)raftudp simulate .*": "",
    r"^raftudp keygen --application (?!-)": r"RAFTUDP_KEY_FILE=key \g<0>",  # as after `setup`
    r"^raftudp (http|etcd) ": r"until_it_serves \g<0>",
    r"^api .*/v1/watch.*": r"\g<0> --max-time 0.3 || test $? = 28",
    r"--seconds \d+": "--seconds 0.1",
    r"/CN=localhost": "/CN=test",  # a name, and no server
    r"(put \S+|--data-binary) 10\.0\.0\.7": r"\1 address",  # a value, and no server
    # What a user types at a question:
    r"^raftudp import .*": r"\g<0> --yes",
}
"""So that an example has what it needs, and ends soon."""
PROGRAMS = ("sh", "cat", "tail", "sleep", "curl", "openssl", "etcdctl", "jq")
"""Examples find only these and raftudp, so that a new one can't change this machine by mistake."""
BEGINNING = """
until_it_serves() {
  "$@" &
  case "$*" in *--tls-*) scheme=https ;; *) scheme=http ;; esac
  until curl -fsk -o /dev/null "$scheme://$RAFTUDP_LISTEN/readyz"; do kill -0 $!; sleep 0.05; done
}
set -ex
"""
BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)


def blocks_of(page: str) -> list[tuple[str, str]]:
    """The language and the text of each."""
    return [(kind, dedent(text)) for kind, text in BLOCK.findall((ROOT / page).read_text())]


def examples_of(page: str) -> list[str]:
    return [
        text if is_script else "".join(re.findall(r"(?m)^\$ ((?:.*\\\n)*.*\n)", text))
        for kind, text in blocks_of(page)
        if (is_script := kind in ("sh", "bash", "shell")) or re.search(r"(?m)^\$ ", text)
    ]


def script_of(page: str) -> str:
    """The examples that run. One with `#!` is a file of its own, so it gets a subshell."""
    examples = examples_of(page)
    for old, new in CHANGES.items():
        examples = [re.sub(old, new, text, flags=re.MULTILINE) for text in examples]
    return "".join(
        f"(\n{text})\n" if text.startswith("#!") else text
        for text in examples
        if not any(re.search(rule, text) for rule in NOT_RUN)
    )


PAGES = sorted(
    str(page.relative_to(ROOT))
    for pattern in ("*.md", ".github/*.md", "raftudp/**/*.md", "deploy/**/*.md", "*/README.md")
    for page in ROOT.glob(pattern)
)
SCRIPTS = {page: script for page in PAGES if (script := script_of(page))}


class Up(NamedTuple):
    """A running `raftudp up --etcd --data-directory data`."""

    data: Path
    base_port: int
    gateway_port: int
    etcd_port: int


@pytest.fixture(scope="module")
def up(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Up]:
    directory = tmp_path_factory.mktemp("up")
    up = Up(directory / "data", free_base_port(), *free_ports(2, SOCK_STREAM))
    names = ("--data-directory", "--base-port", "--gateway-port", "--etcd-port")
    with started_up(directory, *map("{}={}".format, names, up)) as process:
        print("get started", file=process.stdin, flush=True)
        assert any("started is absent" in line for line in process.stdout)
        yield up
        process.communicate(timeout=TIMEOUT_S)


def with_own_addresses(script: str, up: Up, listen: str) -> str:
    """Every address becomes one of this test. An unknown one fails."""
    base_port = free_base_port() if "raftudp serve" in script else up.base_port
    ports = {"8080": up.gateway_port, "2379": up.etcd_port, "600$i": f"$(({base_port} + i))"}
    ports |= {f"600{number}": base_port + number for number in range(3)}
    ports |= dict.fromkeys(("8081", "8443"), listen.rpartition(":")[2])  # the example starts it

    def own(address: re.Match[str]) -> str:
        host, port = address.groups()
        if address.string.endswith("subjectAltName=IP:", 0, address.start()):
            return address[0]  # a name in a certificate
        if host.startswith("10.") and port == "6000":
            port = f"600{int(host[-1]) - 1}"
        assert port in ports, f"add a server of this test for {address[0]}"
        return listen if host.startswith("0.") else f"127.0.0.1:{ports[port]}"

    script = re.sub(r"(\d+\.\d+\.\d+\.\d+|localhost)(?::([\d$i]+))?", own, script)
    assert not re.search(r"://(?!127\.0\.0\.1:)", script), "an example names another host"
    return script


def prepare(directory: Path, script: str, up: Up) -> None:
    """Create the files that the pages expect, unless the script does."""
    if "raftudp serve" not in script:
        for name in ("key", "other-key", "marker", "token"):
            shutil.copy(up.data / name.removeprefix("other-"), directory / name)
    if "--data-directory data\n" not in script:
        (directory / "data").symlink_to(up.data)
    machines = blocks_of("raftudp/docs/state-machines.md")
    users = blocks_of("raftudp/docs/users.md")
    files = {
        "worker": "#!/bin/sh\nraftudp get workers/7 --raw",
        "report.sh": '#!/bin/sh\ntest "$RAFTUDP_LOCK_TOKEN"',
        "commands.txt": "get a\r\n",
        "bank.py": next(text for _, text in machines if "class Bank" in text),
        "users.toml": next(text for _, text in users if text.startswith("# users.toml")),
        "app-password": "a-long-password",
        ".config/fish/config.fish": "",
        ".curlrc": "fail",  # an error of HTTP ends the script
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
        (directory / name).chmod(0o700)
    (directory / "bin").mkdir()
    for name in ("raftudp", "raftudp-shell"):
        (directory / "bin" / name).symlink_to(Path(sys.executable).with_name(name))
    for name in PROGRAMS:
        if path := shutil.which(name):
            (directory / "bin" / name).symlink_to(path)
        elif name in script:
            pytest.skip(f"{name} is not installed")


def variables_of(directory: Path, script: str, up: Up) -> dict[str, str]:
    """Those that other pages set, and free ports in place of the default ones."""
    return {
        **environment(up.data.parent),
        **dict.fromkeys(("HOME", "CURL_HOME"), str(directory)),
        "PATH": str(directory / "bin"),
        "no_proxy": "*",
        "servers": ",".join(f"ss-{at}=127.0.0.1:{up.base_port + at}" for at in range(3)),
        "GATEWAY": f"http://127.0.0.1:{up.gateway_port}",
        "TOKEN": (up.data / "token").read_text().strip(),
        "ETCDCTL_ENDPOINTS": f"127.0.0.1:{up.etcd_port}",
        "RAFTUDP_LISTEN": f"127.0.0.1:{free_ports(1, SOCK_STREAM)[0]}",
        "RAFTUDP_BASE_PORT": str(free_base_port()),
        "RAFTUDP_GATEWAY_PORT": "0",
        "RAFTUDP_REPLICAS": "1",  # another `raftudp up` starts faster
        **({"RAFTUDP_ETCD_PORT": "0"} if "--etcd" in script else {}),
    }


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("page", SCRIPTS)
def test_the_examples_of_a_page_run(page: str, shell: str, up: Up, tmp_path: Path) -> None:
    """Each command succeeds, in a cluster with one key."""
    variables = variables_of(tmp_path, SCRIPTS[page], up)
    script = with_own_addresses(SCRIPTS[page], up, variables["RAFTUDP_LISTEN"])
    prepare(tmp_path, script, up)
    with Client(variables["servers"], key_file=up.data / "key", timeout=TIMEOUT_S) as client:
        for prefix in ("", "raftudp/lock/", "raftudp/system/"):
            client.delete_prefix(prefix)
        client.put("app/host", "db")
    with subprocess.Popen(
        [shutil.which(shell), "-c", BEGINNING + script],
        cwd=tmp_path,
        env=variables,
        stdin=subprocess.DEVNULL,
        start_new_session=True,
    ) as process:
        try:
            assert process.wait(4 * TIMEOUT_S) == 0
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize("shell", SHELLS)
def test_each_example_has_valid_syntax(shell: str) -> None:
    """Also those that don't run here."""
    for page in PAGES:
        if text := "".join(examples_of(page)):
            done = subprocess.run([shell, "-n"], input=text, text=True, check=False)
            assert done.returncode == 0, page


def test_each_rule_is_needed() -> None:
    """A rule ends with the last example that it matches."""
    text = "".join(example for page in PAGES for example in examples_of(page))
    assert not [rule for rule in (*NOT_RUN, *CHANGES) if not re.search(rule, text, re.MULTILINE)]
