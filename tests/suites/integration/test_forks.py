"""A client works in a forked process, also if C code forks. What the parent holds stays there."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.child_programs import run_program
from tests.suites.integration.replicas import RealCluster, clean_environment

FORKS = {"os.fork": "os.fork", "in C": "ctypes.PyDLL(None).fork"}
HEAD = """
import asyncio, ctypes, os, signal, sys, threading, time, traceback
from raftudp import *

# Python's table of waiting threads points into their stacks, and a fork in C does not
# clear it. Python can crash if the child reuses those stacks, so each process asks for larger ones.
# They stay small, because glibc unmaps unused stacks beyond 40 MiB.
def use_new_stacks():
    if FORK is not os.fork:
        threading.stack_size(threading.stack_size() + 2**20)

use_new_stacks()

def switches_of_sleeping_threads():
    others = sorted(set(os.listdir("/proc/self/task")) - {str(threading.get_native_id())})
    try:
        texts = [open(f"/proc/self/task/{one}/status").read() for one in others]
    except OSError:  # one has just ended
        return None
    if all("State:\\tS" in text for text in texts):
        return [text.partition("voluntary_ctxt_switches")[2] for text in texts]

# After a fork in C, Python itself hangs if another thread had just asked for its global lock. That
# can only be ruled out afterwards. So the child starts only if the others have slept all the time.
def quiet_fork():
    for _ in range(1_000):
        before, (reading, writing) = switches_of_sleeping_threads(), os.pipe()
        time.sleep(0.02)
        with open(reading, "rb", 0) as wait, open(writing, "wb", 0) as start:
            if not (child := FORK()):
                signal.alarm(60)
                wait.read(1)
                return child
            assert child > 0, "the fork failed"
            if before is not None and before == switches_of_sleeping_threads():
                start.write(b"1")
                return child
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
    raise AssertionError("the other threads never sleep")

def in_child(function):
    if not (child := os.fork() if FORK is os.fork else quiet_fork()):
        signal.alarm(60)
        use_new_stacks()
        try:
            function()
        except BaseException:
            traceback.print_exc()
        os._exit(0)
    assert (status := os.waitpid(child, 0)[1]) == 0, os.waitstatus_to_exitcode(status)

def refuses(words, function, *arguments, **options):
    try:
        function(*arguments, **options)
    except ClientError as error:
        assert words in str(error), error
    else:
        raise AssertionError(function)
"""
PROGRAMS = {
    "calls": """
client, closed = Client(timeout=60), Client()
closed.close()
sessions = {client.put("a", "").request_id[:8]}
os.remove(os.environ["RAFTUDP_KEY_FILE"])  # as for a worker that has dropped its rights

def child():
    os.closerange(3, 100)  # as a daemon does
    own = set()
    put = lambda: own.add(client.put("a", "child").request_id[:8])
    threads = [threading.Thread(target=put) for _ in range(8)]
    for step in (threading.Thread.start, threading.Thread.join):
        [*map(step, threads)]
    assert len(own) == 1 and own != sessions
    in_child(lambda: client.put("b", "grandchild"))
    refuses("closed", closed.get, "a")
    client.close()

in_child(child)
in_child(client.close)
client.put("c", "parent")
assert [item.value for item in client.list()] == [b"child", b"grandchild", b"parent"]
""",
    "what the parent holds": """
client = Client(timeout=60)
client.transact(put={"w1": "", "w2": ""})
next(watch := client.watch("w"))
lock, unused = client.lock("n", ttl=600, wait=False), client.lease(600)
blocks = lock, client.lease(600), client.present("p", "", ttl=600)

def child():
    for use in (held.check, lambda: held.condition, lease.check, watch.__next__, watch.take_all):
        refuses("parent process", use)
    for use in (client.renew_lease, client.revoke_lease, client.keep_lease_alive):
        refuses("parent process", use, lease)
    refuses("parent process", client.put, "a", "", lease=lease)
    refuses("another client holds", lock.__enter__)
    assert not client.compare_and_set("p", "other", "")  # only the parent's writes are checked
    with unused as own:
        own.check()
    for block in (*blocks, watch, client):
        block.__exit__(None, None, None)

with blocks[0] as held, blocks[1] as lease, blocks[2]:
    in_child(child)
    assert client.holder("n").token == held.token and client.get("p")
    assert set(client.leases()) == {lease.id, client.get("p").lease}
    assert next(watch).key == b"w2"
""",
    "mirrors": """
client, seen = Client(timeout=60), []
client.put("a", "old")
mirror, ended = client.mirror("a", on_change=seen.append), client.mirror("a")
ended.close()

def child():
    client.put("a", "new")
    assert mirror["a"] == b"new" and ended["a"] == b"old"
    client.put("a", "newer")
    while seen[-1] != {b"a": b"newer"}:
        time.sleep(0.01)
    mirror.close()

def without_answers():
    client.close()
    for _ in range(2):
        refuses("closed", mirror.get, "a")
    assert mirror.age == float("inf")

in_child(child)
in_child(without_answers)
while mirror["a"] != b"newer":
    time.sleep(0.01)
""",
    "asyncio": """
client = AsyncClient(timeout=60)
lock, mirror = client.lock("n", ttl=600), client.mirror("a")

@client.present("p", "", ttl=600)
async def work(value):
    async with lock:
        await client.put("a", value)
    if value != b"first":
        refuses("await mirror", mirror.get, "a")
    assert (await mirror)["a"] == value

in_child(lambda: asyncio.run(work(b"first")))
with asyncio.Runner() as runner:
    runner.run(work(b"first"))
    in_child(lambda: asyncio.run(work(b"child")))
    assert runner.run(client.get("a")).value == b"child"
    refuses("another event loop", asyncio.run, client.get("a"))
asyncio.run(work(b"second loop"))
asyncio.run(client.close())
""",
    "event loops of several threads": """
client, together, outcomes = AsyncClient(timeout=60), threading.Barrier(8), []

async def put():
    together.wait()
    try:
        await client.put("a", "")
    except ClientError as error:
        outcomes.append("another event loop" in str(error))
    finally:
        together.wait()

def child():
    threads = [threading.Thread(target=asyncio.run, args=[put()]) for _ in range(8)]
    for step in (threading.Thread.start, threading.Thread.join):
        [*map(step, threads)]
    assert outcomes == [True] * 7

for _ in range(3):
    in_child(child)
""",
    "blocks that end without their event loop": """
client = AsyncClient(timeout=60)
lock = client.lock(name := os.urandom(8).hex(), ttl=600)
refuses("running event loop", client.get("a").send, None)

async def main():
    held = await lock.__aenter__()
    in_child(lambda: [*lock.__aexit__(None, None, None).__await__()])
    assert (await client.holder(name)).token == held.token

asyncio.run(main())
asyncio.run(lock.__aexit__(None, None, None))
""",
}
FIRST_CALLS = """
import contextlib, os, sys, threading
from raftudp import Client, NoAnswer

def report(event, arguments):
    if event == "import" and threading.active_count() > 1:
        print(threading.current_thread().name, "imports", arguments[0], file=sys.stderr)

sys.addaudithook(report)
name = str(os.getpid())
servers = os.environ["RAFTUDP_SERVERS"].replace("127.0.0.1", "localhost")
with Client(servers, key_file=os.environ["RAFTUDP_KEY_FILE"], timeout=30) as client:
    with client.lock(name), client.lease(60), client.watch(name), client.mirror(name):
        client.put(name + "large", bytes(200_000))
        client.list(name)
        client.increment(name + "count")
        client.view(name, int).update("count", lambda count: count + 1)
        (queue := client.queue(name + "/", int)).put(1)
        queue.work(lambda job: None, until_empty=True)
    client.compare()
    with contextlib.suppress(NoAnswer):
        client.get(name, timeout=0.000001)
"""


@pytest.mark.parametrize("fork", ["os.fork", pytest.param("in C", marks=pytest.mark.every_python)])
@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_that_forks(real: RealCluster, name: str, fork: str, tmp_path: Path) -> None:
    with real.client() as client:
        client.delete_prefix("")
    function = FORKS[fork]
    environment = clean_environment() | {
        "RAFTUDP_SERVERS": real.servers,
        "RAFTUDP_KEY_FILE": shutil.copy(real.key_file, str(tmp_path)),
    }
    command = [sys.executable, "-Wignore", "-c", HEAD.replace("FORK", function) + PROGRAMS[name]]
    ended = run_program(command, env=environment)
    assert (ended.returncode, ended.stderr) == (0, ""), ended.stderr


def test_nothing_is_imported_once_a_client_has_a_thread(real: RealCluster) -> None:
    """Neither by its threads nor by calls. A fork would leave the module locked in the child."""
    variables = {"RAFTUDP_SERVERS": real.servers, "RAFTUDP_KEY_FILE": str(real.key_file)}
    command = [sys.executable, "-Wignore", "-c", FIRST_CALLS]
    environment = clean_environment() | variables
    ended = run_program(command, env=environment)
    assert (ended.returncode, ended.stderr) == (0, ""), ended.stderr
