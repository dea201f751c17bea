"""The end of a lock's block waits for the release, because the process may end right after it."""

import subprocess
import sys

import pytest

from raftudp import Client
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster

CHILDREN = 10
PROGRAM = """
import asyncio, os, sys
from raftudp import AsyncClient, Client

SETTINGS = {"servers": sys.argv[1], "key_file": sys.argv[2], "timeout": 60}

def with_client(name):
    with Client(**SETTINGS).lock(name, ttl=600):
        pass
    os._exit(0)

def with_async_client(name):
    async def work():
        async with AsyncClient(**SETTINGS).lock(name, ttl=600):
            pass
        os._exit(0)

    asyncio.run(work())

function = sys.argv[3]
for number in range(int(sys.argv[4])):
    if not (child := os.fork()):
        globals()[function](f"{function}-{number}")
    assert os.waitpid(child, 0)[1] == 0
"""


@pytest.mark.parametrize("function", ["with_client", "with_async_client"])
def test_a_forked_child_that_ends_after_the_block_leaves_no_lock(
    real: RealCluster, other: Client, function: str
) -> None:
    """Like a child of `multiprocessing`, it closes no client and runs no exit handler."""
    arguments = [real.servers, str(real.key_file), function, str(CHILDREN)]

    subprocess.run([sys.executable, "-c", PROGRAM, *arguments], check=True, timeout=TIMEOUT_S)

    holders = [other.holder(f"{function}-{number}") for number in range(CHILDREN)]
    assert holders == [None] * CHILDREN
