"""Calls while Python shuts down. The client's thread does not run any more then."""

import sys

import pytest

from tests.child_programs import run_program
from tests.marks import thorough

PROGRAM = """
from raftudp import Client

class Cache:
    def __init__(self):
        self.client = Client("{server}", timeout=60)

    def __del__(self):
        try:
            print(self.client.{call})
        except Exception as error:
            print(type(error).__name__, error)

cache = Cache()
"""


def output_of(call: str, server: str) -> str:
    """The output of a program with an object that does this when Python collects it at the end."""
    program = PROGRAM.replace("{call}", call).replace("{server}", server)
    done = run_program([sys.executable, "-c", program], timeout=60, check=True)
    assert done.stderr == ""
    return done.stdout


def test_a_client_is_closed_at_once(silent_server: str) -> None:
    """Waiting for its thread would never end."""
    assert output_of("close()", silent_server) == "None\n"


@pytest.mark.parametrize(
    "call", ["put('a', '1')", *thorough("get('a')", "status()", "begin_anew()")]
)
def test_other_calls_fail_and_say_why(call: str, silent_server: str) -> None:
    """Their answers could not be received."""
    assert output_of(call, silent_server).startswith(
        "ClientError not done: Python is shutting down"
    )
