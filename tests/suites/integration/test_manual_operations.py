"""The guides that change or repair a cluster, on one that was created as its guide says."""

import os
import re
import shutil
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from raftudp import Client
from raftudp.system.disk import manifest
from tests.suites.integration.cluster_status import answers
from tests.suites.integration.replicas import TIMEOUT_S, wait_until
from tests.suites.integration.up_process import free_base_port, replicas_of, wait_until_gone
from tests.suites.integration.user_shell import Ports, UserShell
from tests.suites.manual import CodeBlock, block, blocks

pytestmark = pytest.mark.timeout(300)
CREATE = block("guides/operate/create-cluster.md", "raftudp init").text
RECOVER = "guides/operate/recover.md"
KEY = "guides/secure/cluster-key.md"
ALL = (0, 1, 2)


class Operator(UserShell):
    """The shell in which the replicas run. They are named by their numbers."""

    def __init__(self, directory: Path) -> None:
        base = free_base_port()
        ports = Ports({f"127.0.0.1:600{number}": base + number for number in ALL})
        ports["127.0.0.1:600$i"] = f"$(({base} + i))"
        super().__init__(directory, ports)

    def client(self) -> Client:
        servers = [self.ports.applied(f"127.0.0.1:600{number}") for number in ALL]
        return Client(servers, key_file=self.directory / "key", timeout=TIMEOUT_S)

    def wait_for(self, state: str, count: int = 3) -> None:
        with self.client() as client:
            wait_until(
                lambda: [one.state for one in answers(client).values()].count(state) >= count
            )

    def start(self, *numbers: int) -> None:
        (serve,) = re.findall("raftudp serve .*", CREATE)
        for number in numbers:
            self.run(f"i={number}; {serve}")

    def kill(self, *numbers: int) -> None:
        for process in replicas_of(self.process.pid):
            words = Path(f"/proc/{process}/cmdline").read_text().split("\0")
            if any(f"ss-{number}" in words for number in numbers):
                os.kill(process, signal.SIGKILL)
                assert not wait_until_gone([process])

    def lose_data(self, *numbers: int) -> None:
        self.kill(*numbers)
        for number in numbers:
            shutil.rmtree(self.directory / f"data-{number}")
        self.start(*numbers)

    def confirm(self, step: CodeBlock) -> None:
        """Run a block whose last command asks for the cluster ID."""
        self.run(f'lost_id=$(jq -r .cluster_id marker)\n{step.text.strip()} --yes "$lost_id"')


@pytest.fixture
def operator(tmp_path: Path) -> Iterator[Operator]:
    """Each replica has the key `colour`."""
    with closing(Operator(tmp_path)) as operator:
        operator.run(CREATE)
        operator.wait_for("ready")
        with operator.client() as client:
            client.put("colour", "green")
        wait_until(lambda: "green" in operator.run("raftudp store ss-0"))
        yield operator


def test_a_replica_joins_leaves_and_joins_again(operator: Operator) -> None:
    """It is ready only while it is a member."""
    (join,) = blocks("guides/operate/members.md", section="Add a replica")
    remove, allow = blocks("guides/operate/members.md", section="Remove a replica")
    operator.run(join.text)
    operator.run(remove.text)
    wait_until(lambda: "removed" in operator.run("curl -s --no-fail 127.0.0.1:8081/readyz"))
    operator.kill(3)
    operator.run(allow.text)
    operator.run(join.text)


def test_the_key_changes(operator: Operator) -> None:
    """The cluster serves after each step, and at the end with the new application key."""

    def replacements() -> int:
        return min(
            log.read_text().count("keys_replaced") for log in operator.directory.glob("*.log")
        )

    old = (operator.directory / "key").read_text()
    changes = 0
    steps = blocks(KEY, section="Give programs the application key")
    for step in steps + blocks(KEY, section="On plain hosts"):
        operator.run(step.text)
        if step.text.endswith("> key\n"):
            changes += 1
            for process in replicas_of(operator.process.pid):
                os.kill(process, signal.SIGHUP)  # or it would read the file some seconds later
            wait_until(lambda changes=changes: replacements() >= changes)
            assert "red" in operator.run("raftudp get colour")
    assert old.split()[-1] not in (operator.directory / "key").read_text()
    assert "red" in operator.run("raftudp get colour --key-file new-application.key")


def test_the_cluster_is_repaired_after_each_loss(operator: Operator) -> None:
    """It loses the marker file, the data of a majority, and twice all data."""
    (operator.directory / "marker").unlink()
    operator.run(block(RECOVER, "raftudp init\n").text)

    operator.lose_data(1, 2)
    operator.wait_for("quorum-lost")
    operator.confirm(block(RECOVER, "ss-0 rescued"))
    assert "green" in operator.run("raftudp get colour; mv rescued monday")

    operator.lose_data(*ALL)
    operator.wait_for("total-loss")
    operator.confirm(block(RECOVER, "restore --after-total-loss"))
    assert "green" in operator.run("raftudp get colour")

    operator.lose_data(*ALL)
    operator.wait_for("total-loss")
    operator.confirm(block(RECOVER, 'init --after-total-loss "$lost_id"'))
    with operator.client() as client:
        assert client.get("colour") is None


def test_every_write_returns_from_files_that_were_set_aside(operator: Operator) -> None:
    """All replicas lose their manifest, and `ss-2` lacks the last writes."""
    written = {b"key/%03d" % number: b"%d" % number for number in range(100)}
    operator.kill(2)
    with operator.client() as client:
        for key, value in written.items():
            client.put(key, value)

    operator.kill(0, 1)
    for number in ALL:
        (operator.directory / f"data-{number}" / manifest.NAME).unlink()
    operator.start(*ALL)
    operator.wait_for("total-loss")

    advice = operator.run("raftudp why")
    assert advice.index("set-aside-*") < advice.index("--from-directory") < advice.index("restore")
    operator.run(block(RECOVER, "raftudp inspect data-0").text)
    operator.run(block(RECOVER, "backup --from-directory").text)
    operator.run("mv rescued monday")
    operator.confirm(block(RECOVER, "raftudp restore --after-total-loss"))

    with operator.client() as client:
        assert {item.key: item.value for item in client.list("key/")} == written
