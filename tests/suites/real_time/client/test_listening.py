"""Whether a process has the port of a silent server."""

import os
import resource
import socket
from contextlib import ExitStack
from selectors import SelectSelector

import pytest

from raftudp.client.connection.listening import listening


def check_listening() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as used:
        used.bind(("127.0.0.1", 0))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ended:
            ended.bind(("127.0.0.1", 0))
            free = f"127.0.0.1:{ended.getsockname()[1]}"
        taken = f"127.0.0.1:{used.getsockname()[1]}"
        assert listening([taken, free, "a.name:1", "127.0.0.1:x"]) == {taken: True, free: False}
    assert listening([]) == {}


def test_listening() -> None:
    """A port without a process is distinguished from one whose process does not answer."""
    check_listening()


def test_listening_under_eventlet(monkeypatch: pytest.MonkeyPatch) -> None:
    """eventlet removes these names, and replaces the default selector with one of its own."""
    for name in ("poll", "epoll", "devpoll", "kqueue", "kevent"):
        monkeypatch.delattr(f"select.{name}", raising=False)
    monkeypatch.setattr("selectors.DefaultSelector", SelectSelector)

    check_listening()


def test_listening_with_many_open_files() -> None:
    """`select.select` refuses descriptors from 1,024 on."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(limits[0], 2_048), limits[1]))
        for _ in range(1_024):
            stack.callback(os.close, os.open(os.devnull, os.O_RDONLY))

        check_listening()
