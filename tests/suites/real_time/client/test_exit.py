"""A program ends while the thread of its client works."""

import sys

import pytest

from tests.child_programs import run_program

pytestmark = pytest.mark.every_python

PROGRAM = """
import atexit, os, socket, threading

def last_call():
    try:
        client.get("a", timeout=0.01)
    except raftudp.NoAnswer:
        os.write(1, b"the client works\\n")
    Link.turn = Link.send_submitted = endless_turn  # a wake-up calls one of them
    for thread in raftudp.client.connection.program_exit.RUNNING:
        thread.wake()
    in_turn.wait()

def encode_slowly(encoder, value):
    in_turn.set()
    while True:
        threading.Event().wait(0.0001)

def endless_turn(link):
    cbor2.dumps(link, default=encode_slowly)

atexit.register(last_call)  # it runs after the function of raftudp
import cbor2, raftudp
from raftudp.client.connection.link import Link

in_turn = threading.Event()
silent = socket.socket(type=socket.SOCK_DGRAM)
silent.bind(("127.0.0.1", 0))
client = raftudp.Client(f"127.0.0.1:{silent.getsockname()[1]}")
"""


def test_a_program_can_end_while_the_thread_is_within_cbor2() -> None:
    """All `atexit` functions can still make calls."""
    done = run_program([sys.executable, "-c", PROGRAM], check=True)
    assert (done.stdout, done.stderr) == ("the client works\n", "")
