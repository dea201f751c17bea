"""The commands of tutorials and guides work, if they need only a running cluster.

The blocks of a page run in order, in one shell. A new page or block runs here too, unless it needs
more. tests/suites/repository/test_manual_blocks.py then asks for another test.
"""

import re
import shutil
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from socket import SOCK_STREAM
from typing import NamedTuple

import pytest

from raftudp import Client
from tests.suites.integration.manual_scripts import SCRIPTS
from tests.suites.integration.replicas import TIMEOUT_S, free_ports
from tests.suites.integration.up_process import free_base_port, started_up
from tests.suites.integration.user_shell import Ports, UserShell, missing_lines
from tests.suites.manual import block

pytestmark = pytest.mark.timeout(300)


CHANGES = {
    # The user goes on in another terminal, presses Ctrl-C, or answers a question.
    r"^raftudp (http|etcd) --listen (\S+)": r"until_it_serves \2 \g<0>",
    r"^api .*/v1/watch.*": r"\g<0> --max-time 0.3 || test $? = 28",
    r"^raftudp (import \w\S*)(?!\S| --dry-run)": r"raftudp \1 --yes",
    r"^raftudp restore (?=.*monday)": r'\g<0>--yes "$cluster_id" ',
    # Otherwise a restore would have nothing to change.
    r"^raftudp backup monday": r"\g<0>; raftudp put app/host other",
    # A free port, and shorter runs.
    r"^raftudp up .*--etcd": r"RAFTUDP_ETCD_PORT=0 \g<0>",
    r"--seconds \d+": "--seconds 0.1",
    r"simulate --seed \d+": r"\g<0> --seconds 1 --faults loss",
    r"simulate --machine \S+": r"\g<0> --seconds 1 --seeds 1 --faults loss",
    # A busy machine deserves a warning.
    r"^raftudp why --check": r"\g<0> || test $? = 1",
    # These look like other hosts, but are only a name and a value.
    r"/CN=localhost": "/CN=test",
    r"(put \S+|--data-binary) 10\.0\.0\.7": r"\1 address",
}
UNTIL_IT_SERVES = """
until_it_serves() {
  case "$*" in *--tls-*) url=https:/ ;; *) url=http:/ ;; esac
  url=$url/$1/readyz; shift
  "$@" &
  until curl -sk -o /dev/null "$url"; do kill -0 $!; sleep 0.1; done
}
"""
FILES = {
    "worker": "#!/bin/sh\nraftudp get workers/7 --raw",
    "report.sh": '#!/bin/sh\ntest "$RAFTUDP_LOCK_TOKEN" && echo making the report',
    "python": f'#!/bin/sh\nexec {sys.executable} "$@"',
    "bank.py": block("guides/python/state-machines.md", "class Bank").text,
    "nightly.py": block("guides/python/locks.md", "# nightly.py").text,
    ".config/fish/config.fish": "",
}
"""The user's own files."""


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
    with started_up(directory, *map("{}={}".format, names, up, strict=True)) as process:
        print("get started", file=process.stdin, flush=True)
        assert any("started is absent" in line for line in process.stdout)
        yield up
        process.communicate(timeout=TIMEOUT_S)


@pytest.fixture
def shell(up: Up, tmp_path: Path) -> Iterator[UserShell]:
    """A second terminal beside `up`, whose cluster has one key."""
    ports = Ports({"127.0.0.1:8080": up.gateway_port, "127.0.0.1:2379": up.etcd_port})
    for at in range(3):
        ports[f"127.0.0.1:600{at}"] = ports[f"10.0.0.{at + 1}:6000"] = up.base_port + at
    servers = [f"127.0.0.1:{up.base_port + at}" for at in range(3)]
    with Client(servers, key_file=up.data / "key", timeout=TIMEOUT_S) as client:
        for prefix in ("", "raftudp/lock/", "raftudp/system/"):
            client.delete_prefix(prefix)
        client.put("app/host", "db")
        cluster_id = client.cluster_id.hex()
    for name in ("key", "other-key", "token"):
        shutil.copy(up.data / name.removeprefix("other-"), tmp_path / name)
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o700)
    variables = {
        "cluster_id": cluster_id,
        "XDG_STATE_HOME": str(up.data.parent),
        # For a page that starts another `raftudp up`:
        "RAFTUDP_BASE_PORT": str(free_base_port()),
        "RAFTUDP_GATEWAY_PORT": "0",
        "RAFTUDP_REPLICAS": "1",
    }
    with closing(UserShell(tmp_path, ports, **variables)) as shell:
        shell.run(UNTIL_IT_SERVES)
        yield shell


@pytest.mark.parametrize("page", SCRIPTS)
def test_the_commands_of_a_page_run(page: str, shell: UserShell, up: Up) -> None:
    """Each succeeds, and prints what its block shows."""
    if not any("up " in step.text and "--data-directory" in step.text for step in SCRIPTS[page]):
        (shell.directory / "data").symlink_to(up.data)
    for step in SCRIPTS[page]:
        commands = step.commands
        for old, new in CHANGES.items():
            commands = re.sub(old, new, commands, flags=re.MULTILINE)
        assert not missing_lines(step.output, shell.run(commands))


@pytest.mark.parametrize(
    "crontab",
    [
        pytest.param(block("guides/use/cron-jobs.md", "0 3 * * *").text, id="lock"),
        pytest.param(block("guides/python/locks.md", "0 3 * * *").text, id="python"),
    ],
)
def test_the_job_of_a_crontab_runs(crontab: str, shell: UserShell) -> None:
    """With the crontab's variables, and without the record of `up`."""
    crontab = re.sub(r"/\S+/(application\.)?", "./", crontab.replace("/opt/raftudp/bin/", ""))
    crontab = crontab.replace("0 3 * * * ", "")
    assert "making the report" in shell.run(f"set -a; XDG_STATE_HOME=$PWD\n{crontab}")


def test_each_change_is_needed() -> None:
    """A rule ends with the last example that it matches."""
    text = "".join(step.commands for steps in SCRIPTS.values() for step in steps)
    assert not [rule for rule in CHANGES if not re.search(rule, text, re.MULTILINE)]
