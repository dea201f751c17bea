"""Whether a process has the port of a silent server."""

from __future__ import annotations

import socket

from raftudp.client.connection.listening import listening


def test_listening() -> None:
    """A port without a process is distinguished from one whose process does not answer."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as used:
        used.bind(("127.0.0.1", 0))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ended:
            ended.bind(("127.0.0.1", 0))
            free = f"127.0.0.1:{ended.getsockname()[1]}"
        taken = f"127.0.0.1:{used.getsockname()[1]}"
        assert listening([taken, free, "a.name:1", "127.0.0.1:x"]) == {taken: True, free: False}
    assert listening([]) == {}
