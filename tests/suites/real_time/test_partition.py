"""Partitions between replicas of one machine. Here the sockets belong to this process."""

import errno
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from types import SimpleNamespace
from typing import Any

import pytest

from raftudp.errors import RaftudpError
from raftudp.operations.local import partition
from raftudp.operations.local.partition import Partition

Sockets = dict[str, socket.socket]


class ThisProcess(subprocess.Popen[bytes]):
    """Stands for the process of a replica."""

    def __init__(self) -> None:
        super().__init__([sys.executable, "--version"], stdout=subprocess.DEVNULL)
        self.wait()
        self.pid = os.getpid()


@pytest.fixture
def sockets() -> Iterator[Sockets]:
    with ExitStack() as stack:
        made = {}
        for name in "abc":
            made[name] = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
            made[name].bind(("127.0.0.1", 0))
            made[name].setblocking(False)
        yield made


def heard(sockets: Sockets) -> set[str]:
    """Send a datagram from each socket to each other one. Returns "ab" if b got that of a."""
    for name, sender in sockets.items():
        for other, receiver in sockets.items():
            if other != name:
                sender.sendto(name.encode(), receiver.getsockname())
    found = set()
    for name, receiver in sockets.items():
        while True:
            try:
                found.add(receiver.recv(9).decode() + name)
            except BlockingIOError:
                break
    return found


def test_only_members_of_one_group_hear_each_other(sockets: Sockets) -> None:
    """Servers that no group names form one more. Without groups, all hear each other again."""
    everything = {"ab", "ac", "ba", "bc", "ca", "cb"}
    cut = Partition({name: one.getsockname()[1] for name, one in sockets.items()})
    processes = dict.fromkeys("abc", ThisProcess())
    for groups, expected in (
        ([["a"]], {"bc", "cb"}),
        ([["a"], ["b"]], set()),
        ([["a", "c"]], {"ac", "ca"}),
        ([], everything),
        ([], everything),
    ):
        cut.change(groups, processes)
        assert heard(sockets) == expected, groups


def test_a_system_that_does_not_permit_it(
    sockets: Sockets, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error says why there is no partition, and what to do. Nothing is cut later either."""

    def refuse(process: int, descriptor: int) -> int:
        raise PermissionError(errno.EPERM, "pidfd_getfd: Operation not permitted")

    cut = Partition({name: one.getsockname()[1] for name, one in sockets.items()})
    process = ThisProcess()
    with monkeypatch.context() as patched:
        patched.setattr(partition, "_copy_descriptor", refuse)
        with pytest.raises(RaftudpError, match=r"not permitted.*\n.*SYS_PTRACE"):
            cut.change([["a"]], {"a": process})
    cut.include("a", process)
    assert len(heard(sockets)) == 6


def test_a_partition_holds_for_a_replica_that_starts_later(sockets: Sockets) -> None:
    """It applies as soon as the new process has its socket."""
    address = sockets["a"].getsockname()
    cut = Partition({name: one.getsockname()[1] for name, one in sockets.items()})
    cut.change([["a"]], dict.fromkeys("bc", ThisProcess()))
    assert heard(sockets) == {"bc", "cb", "ba", "ca"}
    old = sockets["a"]
    polls = iter(range(9))

    def bind_late() -> None:
        if next(polls) == 2:
            sockets["a"].bind(address)

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sockets["a"]:
        sockets["a"].setblocking(False)
        old.close()
        starting: Any = SimpleNamespace(pid=os.getpid(), poll=bind_late)
        cut.include("a", starting)
        assert heard(sockets) == {"bc", "cb"}


def test_other_systems_have_no_partitions(monkeypatch: pytest.MonkeyPatch) -> None:
    """The error names what works there. Ending a partition is no error."""
    monkeypatch.setattr(partition, "IS_LINUX", False)
    with pytest.raises(RaftudpError, match=r"needs Linux\. Use `pause`"):
        Partition({}).change([["a"]], {})
    Partition({}).change([], {})
