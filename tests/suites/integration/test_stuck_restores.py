"""A restore whose command is blocked: what is reported, the ways out, and what it does later."""

import fcntl
import signal
import sys
import termios
import time
from collections.abc import Iterator
from pathlib import Path

import pexpect
import pytest

from raftudp import Client
from raftudp.errors import RestoreInProgress
from tests.suites.integration.backup_commands import on
from tests.suites.integration.blocked_restores import LARGE, SOONER, blocked, started
from tests.suites.integration.commands import COMMAND_TIMEOUT_S, places, raftudp
from tests.suites.integration.released_version import released_source
from tests.suites.integration.replicas import (
    ROOT,
    TIMEOUT_S,
    RealCluster,
    clean_environment,
    id_of,
    wait_until,
)
from tests.suites.released.sources import PREVIOUS
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def real(tmp_path: Path) -> Iterator[RealCluster]:
    with RealCluster(tmp_path, 1) as running:
        yield running


@pytest.fixture
def client(real: RealCluster) -> Iterator[Client]:
    with real.client(timeout=TIMEOUT_S) as connected:
        yield connected


@pytest.mark.parametrize("way_out", ["cancel", "restore"])
@pytest.mark.parametrize("is_stopped", [False, True])
def test_both_ways_out_work_while_the_command_lives(
    real: RealCluster, client: Client, file: str, way_out: str, is_stopped: bool
) -> None:
    """When it continues, it changes nothing."""
    with started(real, file, "--save-current=-") as stuck:
        assert stuck.stdout.peek(1)
        if is_stopped:
            stuck.send_signal(signal.SIGSTOP)
        wait_until(lambda: "makes no progress" in client.explain().text)
        with pytest.raises(RestoreInProgress, match="no progress"):
            client.put("a", "refused")
        words = ["--cancel"] if way_out == "cancel" else [file, f"--yes={id_of(real)}"]
        assert raftudp(real, "restore", *words).returncode == 0
        assert client.get("a").value == (b"later" if way_out == "cancel" else b"saved")
        client.put("a", "newest")
        stuck.send_signal(signal.SIGCONT)
        assert b"cancelled or replaced" in stuck.communicate()[1] and stuck.returncode == 1
    assert client.get("a").value == b"newest"
    client.put("b", "accepted")


def test_it_continues_if_nobody_has_acted(real: RealCluster, client: Client, file: str) -> None:
    """It leaves no key of its own."""
    with blocked(real, file) as stuck:
        assert LARGE in stuck.stdout.read() and stuck.wait() == 0
    assert client.get("a").value == b"saved"
    assert not client.list("raftudp/system/")


def test_a_signal_ends_it(real: RealCluster, file: str) -> None:
    """It does not wait for its output."""
    with blocked(real, file) as stuck:
        stuck.terminate()
        assert stuck.wait(COMMAND_TIMEOUT_S) == 1


@pytest.mark.parametrize("meanwhile", ["nothing", "cancel", "restore"])
def test_a_late_answer_counts_only_if_no_other_command_has_run(
    real: RealCluster, client: Client, file: str, meanwhile: str
) -> None:
    """An open question keeps no other restore out."""
    words = ["-c", SOONER, "restore", file, *places(real)]
    settings = {"cwd": ROOT, "env": clean_environment(), "timeout": COMMAND_TIMEOUT_S}
    with TerminalProcess(sys.executable, words, **settings) as terminal:
        terminal.expect("type the cluster ID")
        if meanwhile == "nothing":
            wait_until(lambda: not client.list("raftudp/lock/"))
        else:
            other = ["--cancel"] if meanwhile == "cancel" else [file, f"--yes={id_of(real)}"]
            assert raftudp(real, "restore", *other).returncode == 0
        client.put("a", "newest")
        terminal.sendline(id_of(real))
        terminal.expect(pexpect.EOF)
    assert client.get("a").value == (b"saved" if meanwhile == "nothing" else b"newest")


def test_input_that_stood_still_is_not_restored(
    real: RealCluster, client: Client, file: str
) -> None:
    """The cluster works meanwhile, and the administrator may have given up this command."""
    data = Path(file).read_bytes()
    with started(real, "-", "--save-current=-", "--timeout=0.5") as stuck:
        stuck.stdin.write(data[:200_000])
        stuck.stdin.flush()
        wait_until(lambda: not any(fcntl.ioctl(stuck.stdin, termios.FIONREAD, bytes(4))))
        client.put("a", "newest")
        time.sleep(2)
        assert b"--timeout" in stuck.communicate(data[200_000:])[1] and stuck.returncode == 1
    assert client.get("a").value == b"newest"


def test_replicas_of_the_previous_release(tmp_path: Path) -> None:
    """They report it too. `--resume` works."""
    old = RealCluster(tmp_path, 1)
    path = str(tmp_path / "backup")
    old.sources["ss-0"] = released_source(PREVIOUS)
    with old, old.client(timeout=TIMEOUT_S) as client:
        assert on(old, "backup", path).returncode == 0
        client.put("large", LARGE)
        with blocked(old, path):
            done = raftudp(old, "restore", path, "--resume", f"--yes={id_of(old)}")
        assert done.returncode == 0, done.stderr
        assert client.get("large") is None
