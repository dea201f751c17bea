"""Partitions the replicas on this machine without changing its network.

Each replica has a UDP socket. The process that started the replicas takes a copy of that socket
(`pidfd_getfd`) and attaches a filter that drops datagrams by the port of their sender. This needs
no root, changes no firewall, and ends with the replica.
"""

import ctypes
import os
import socket
import struct
import subprocess
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftudp.common.clock import monotonic_s
from raftudp.common.system import IS_LINUX
from raftudp.errors import RaftudpError

_PIDFD_OPEN: Final = 434
_PIDFD_GETFD: Final = 438
"""The numbers of Linux's system calls `pidfd_open` and `pidfd_getfd` on every processor except
Alpha (`<asm-generic/unistd.h>`). Some builds of Python have no `os.pidfd_open`.
"""
_SO_ATTACH_FILTER: Final = 26
_SO_DETACH_FILTER: Final = 27
"""The socket options that attach and detach a BPF packet filter, from `<asm-generic/socket.h>`."""
_LOAD_SENDER_PORT: Final = (0x28, 0, 0, 0)
"""The BPF instruction that loads the sender's port: the first two bytes of the UDP header."""
_IF_EQUAL: Final = 0x15
_RETURN: Final = 0x06
_ALL_BYTES: Final = 0xFFFF_FFFF
_BIND_TIMEOUT_S: Final = 20.0
_POLL_INTERVAL_S: Final = 0.001


class Partition:
    """Simulates a network partition between local replicas, with packet filters on their
    sockets.
    """

    def __init__(self, ports: Mapping[str, int]) -> None:
        self._ports = ports
        self._group_of: dict[str, int] = {}
        """Maps a replica's name to the number of its side of the partition. All replicas without an
        entry together form one more side. Empty if there is no partition.
        """

    def change(
        self, groups: Sequence[Iterable[str]], running: Mapping[str, subprocess.Popen[bytes]]
    ) -> None:
        """Partition the replicas into `groups`; all unnamed replicas form one more group. Raises
        RaftudpError if the system does not permit the partition.
        """
        if not IS_LINUX:
            if groups:
                raise RaftudpError("A partition needs Linux. Use `pause` to cut off a replica")
            return

        before = self._group_of
        self._group_of = {name: number for number, group in enumerate(groups) for name in group}
        try:
            for name, process in running.items():
                self._filter(name, process)
        except OSError as error:
            self._group_of = before
            raise RaftudpError(
                f"The replicas can't be partitioned: {error.strerror or error}. The system does not"
                " let this process copy a socket of another one. In a container, add the capability"
                " SYS_PTRACE:\n  docker run --cap-add SYS_PTRACE ..."
            ) from error

    def include(self, name: str, process: subprocess.Popen[bytes]) -> None:
        """Apply the current partition, if any, to a replica that was just started. Waits until the
        replica has bound its socket.
        """
        if not self._group_of:
            return
        deadline = monotonic_s() + _BIND_TIMEOUT_S
        while process.poll() is None and monotonic_s() < deadline:
            if self._filter(name, process):
                return
            time.sleep(_POLL_INTERVAL_S)

    def _filter(self, name: str, process: subprocess.Popen[bytes]) -> bool:
        """Replace the filter of a replica. Returns False if it has no socket yet."""
        copy = _copy_socket(process.pid, self._ports[name])
        if copy is None:
            return False

        group = self._group_of.get(name)
        unheard = [
            port for other, port in self._ports.items() if self._group_of.get(other) != group
        ]
        with copy:
            if unheard:
                _attach(copy, unheard)
            else:
                _detach(copy)
        return True


def _copy_socket(process: int, port: int) -> socket.socket | None:
    """Duplicate the UDP socket that the process with the ID `process` has bound to `port`. Returns
    None if there is no such socket. Raises OSError.
    """
    links = _links_of(port)
    for entry in Path(f"/proc/{process}/fd").iterdir():
        with suppress(FileNotFoundError):  # it was closed since
            if str(entry.readlink()) in links:
                return socket.socket(fileno=_copy_descriptor(process, int(entry.name)))
    return None


def _links_of(port: int) -> set[str]:
    """The link targets (`socket:[INODE]`) in `/proc/PID/fd` of the UDP sockets bound to `port`."""
    lines = Path("/proc/self/net/udp").read_text("ascii").splitlines()[1:]
    sockets = [line.split() for line in lines]
    return {
        f"socket:[{inode}]"
        for _, address, *_, inode in (fields[:10] for fields in sockets)
        if int(address.rpartition(":")[2], 16) == port
    }


def _copy_descriptor(process: int, descriptor: int) -> int:
    target = _call("pidfd_open", _PIDFD_OPEN, process, 0)
    try:
        copy = _call("pidfd_getfd", _PIDFD_GETFD, target, descriptor, 0)
    finally:
        os.close(target)
    os.set_inheritable(copy, False)
    return copy


def _call(name: str, number: int, *arguments: int) -> int:
    """Run a system call that returns a descriptor. Raises OSError."""
    library = ctypes.CDLL(None, use_errno=True)
    descriptor: int = library.syscall(number, *arguments)
    if descriptor < 0:
        error = ctypes.get_errno()
        raise OSError(error, f"{name}: {os.strerror(error)}")
    return descriptor


def _attach(bound: socket.socket, unheard: Sequence[int]) -> None:
    """Attach a filter to the socket that drops all datagrams from the ports in `unheard`."""
    count = len(unheard)
    tests = [(_IF_EQUAL, count - number, 0, port) for number, port in enumerate(unheard)]
    steps = [_LOAD_SENDER_PORT, *tests, (_RETURN, 0, 0, _ALL_BYTES), (_RETURN, 0, 0, 0)]

    instructions = [struct.pack("HBBI", *step) for step in steps]
    program = ctypes.create_string_buffer(b"".join(instructions))
    setting = struct.pack("HP", len(steps), ctypes.addressof(program))
    bound.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, setting)


def _detach(bound: socket.socket) -> None:
    """Remove the socket's packet filter, if it has one."""
    with suppress(FileNotFoundError):  # there was no filter
        bound.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, 0)
