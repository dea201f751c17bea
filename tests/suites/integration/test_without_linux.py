"""Everything for a laptop works without the calls that only Linux has.

This is no test on macOS: a `sitecustomize` removes these calls from each Python process.
"""

import os
import re
import sys
from pathlib import Path

import pytest

from raftudp.operations.local.ports import ReservedPorts
from tests.child_programs import run_program
from tests.suites.integration.http_gateway.callers import Http
from tests.suites.integration.up_process import DEADLINE_S, started_up

WITHOUT_LINUX = """
import errno, fcntl, os, select, signal, socket, sys, time

uname = os.uname_result(("Darwin", *os.uname()[1:]))
os.uname = lambda: uname
for module, names in {
    os: "fdatasync posix_fallocate posix_fadvise pidfd_open pipe2 eventfd memfd_create getrandom"
        " sched_getaffinity waitid O_TMPFILE O_PATH O_DIRECT",
    select: "epoll EPOLLIN POLLRDHUP",
    signal: "sigtimedwait sigwaitinfo pidfd_send_signal",
    socket: "TCP_KEEPIDLE IPV6_PKTINFO IPV6_RECVPKTINFO SOCK_NONBLOCK SOCK_CLOEXEC SO_PEERCRED"
        " TCP_INFO",
    time: "CLOCK_BOOTTIME",
}.items():
    for name in names.split():
        vars(module).pop(name, None)
os.process_cpu_count = os.cpu_count

def audit(event, arguments):
    if event in ("open", "os.scandir", "os.listdir"):
        if str(arguments[0]).startswith(("/proc", "/sys")):
            raise FileNotFoundError(errno.ENOENT, "no such file", arguments[0])
    elif event == "ctypes.dlsym":
        assert arguments[1] not in ("prctl", "syscall"), arguments
    elif event == "fcntl.ioctl":
        assert arguments[1] != 0x8912, "SIOCGIFCONF has another number"
sys.addaudithook(audit)

BUFFERS = [(socket.SOL_SOCKET, socket.SO_SNDBUF), (socket.SOL_SOCKET, socket.SO_RCVBUF)]
set_option, send_to = socket.socket.setsockopt, socket.socket.sendto

def setsockopt(self, level, option, value):
    if self.type == socket.SOCK_DGRAM:
        assert (level, option) in [*BUFFERS, (socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)]
        if value > 6_000_000:  # it is refused, not lowered
            raise OSError(errno.ENOBUFS, "no buffer space")
        if option == socket.SO_SNDBUF:
            send_buffers[self.fileno()] = value
    set_option(self, level, option, value)

def sendto(self, data, address):
    assert len(data) <= send_buffers.get(self.fileno(), 9_216)
    return send_to(self, data, address)

send_buffers = {}
socket.socket.setsockopt, socket.socket.sendto = setsockopt, sendto
"""

PROGRAM = """
import asyncio, os, subprocess, sys
from raftudp import AsyncClient, LocalCluster, RaftudpError
from raftudp.system.network.udp import UdpSocket

async def read(cluster):
    async with AsyncClient(cluster.addresses, key_file=cluster.key_file) as client:
        return (await client.get("large")).value

UdpSocket("", 0, is_server=True).close()
with LocalCluster(directory="cluster") as cluster:
    client = cluster.client(timeout=60)
    with client.lock("job", ttl=60):
        client.put("large", bytes(200_000))
    assert asyncio.run(read(cluster)) == bytes(200_000)
    try:
        cluster.partition("ss-0")
    except RaftudpError as error:
        print(error)
    where = ["--servers", cluster.addresses["ss-0"], "--key-file", str(cluster.key_file)]
    benchmark = ["benchmark", *where, "--clients", "2", "--seconds", "0.2"]
    subprocess.run([sys.executable, "-m", "raftudp", *benchmark], check=True)
"""

ORPHAN = """
import os, time
from raftudp.server.runtime.stopping.parent_death_signal import kill_after

parent, (reader, writer) = os.getpid(), os.pipe()
if not os.fork():
    kill_after(parent)
    os.write(writer, b"!")
    time.sleep(100)
    print("still running")
else:
    os.close(writer)
    print(os.read(reader, 1))
"""


@pytest.fixture(autouse=True)
def without_linux(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Programs that the test starts lack the calls."""
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_LINUX)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)


def python(*arguments: str) -> str:
    """Run Python, which must succeed, and return all that it prints."""
    ended = run_program([sys.executable, *arguments])
    assert ended.returncode == 0 and "Traceback" not in ended.stderr, ended.stderr
    return ended.stdout + ended.stderr


def test_clients_work_with_a_local_cluster() -> None:
    """With locks, large values and the load generator. A partition is refused with the reason."""
    assert "needs Linux" in python("-c", PROGRAM)


def test_up_keeps_data_and_its_logs_give_a_timeline() -> None:
    ports = ReservedPorts(1)
    up = ["-m", "raftudp", "up", "--replicas", "1", "--base-port", str(ports.ports[0])]
    up += ["--data-directory", "data"]
    try:
        python(*up, "-c", "put colour purple", "-c", "status")
        assert "purple" in python(*up, "-c", "get colour")
    finally:
        ports.release()
    python("-m", "raftudp", "timeline", "data/ss-0.log", "--output", "page.html")
    assert "ss-0" in Path("page.html").read_text()


@pytest.mark.usefixtures("real_commands")
def test_the_live_page_answers(tmp_path: Path) -> None:
    with started_up(tmp_path, "--replicas", "1", "--gateway-port", "0") as process:
        link = next(line for line in process.stderr if "http://" in line)
        assert Http(int(re.findall(r":(\d+)/", link)[0]))("GET /").status == 200
        assert "Traceback" not in process.communicate("", timeout=DEADLINE_S)[1]


def test_the_simulator_runs() -> None:
    """In several processes."""
    assert "violations" in python("-m", "raftudp", "simulate", "--seeds", "2", "--seconds", "1")


def test_a_replica_ends_with_its_parent() -> None:
    """The output ends only when the child has ended too."""
    assert python("-c", ORPHAN) == "b'!'\n"


def test_the_lock_command_is_refused() -> None:
    """With the reason, before it asks a server."""
    command = [sys.executable, "-m", "raftudp", "lock", "--servers", "no address", "a", "true"]
    ended = run_program(command)
    assert ended.returncode == 2 and "needs Linux" in ended.stderr
