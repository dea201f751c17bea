"""A program ends while the thread of its client works."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.every_python

PROGRAM = """
import atexit, os, socket, threading

def last_call():
    try:
        client.get("a", timeout=0.01)
    except raftudp.NoAnswer:
        os.write(1, b"the client works\\n")
    Link.turn = Link.send_submitted = slow_turn  # a wake-up calls one of them
    for thread in raftudp.client.connection.program_exit.RUNNING:
        thread.wake()
    in_turn.wait()

def slow_turn(link):
    if not in_turn.is_set():
        in_turn.set()
        threading.Event().wait(0.2)
        os.write(1, b"the turn has ended\\n")
    return []

atexit.register(last_call)  # it runs after the function of raftudp
import raftudp
from raftudp.client.connection.link import Link

in_turn = threading.Event()
silent = socket.socket(type=socket.SOCK_DGRAM)
silent.bind(("127.0.0.1", 0))
client = raftudp.Client(f"127.0.0.1:{silent.getsockname()[1]}")
"""


def test_python_does_not_stop_the_thread_within_a_turn() -> None:
    """Within cbor2 that would abort the process. All `atexit` functions can still make calls."""
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True
    )
    assert (done.stdout, done.stderr) == ("the client works\nthe turn has ended\n", "")
