"""A forked child of a leader or worker handles SIGTERM as the program did before raftudp."""

import signal
import sys

import pytest

from tests.child_programs import run_program
from tests.marks import thorough
from tests.suites.integration.replicas import TIMEOUT_S
from tests.suites.integration.scripted_servers import KEY, ScriptedServers

PROGRAM = """
import asyncio, os, signal, subprocess, sys
from concurrent.futures import ThreadPoolExecutor

def early_hook():
    pass

# This hook runs in the child before that of raftudp.
os.register_at_fork(after_in_child=lambda: early_hook())

from raftudp import AsyncClient, Client

def is_blocked():
    return signal.SIGTERM in signal.pthread_sigmask(signal.SIG_BLOCK, ())

def status_of(function):
    if not (child := os.fork()):
        os._exit(function() or 0)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

def lead(function, name="n"):
    with Client({servers!r}, key={key!r}) as client:
        return client.run_as_leader(name, lambda _: function(), ttl=600)

def lead_async(function):
    async def work(_):
        return function()

    async def main():
        async with AsyncClient({servers!r}, key={key!r}) as client:
            return await client.run_as_leader("n", work, ttl=600)

    return asyncio.run(main())

def lead_twice(function):
    return lead(lambda: lead(function, "inner"))

def lead_with_thread(function):
    return lead(lambda: ThreadPoolExecutor().submit(function).result())

def own_handler(*_):
    os._exit(7)
"""
HANDLERS = [("signal.SIG_DFL", -signal.SIGTERM), *thorough(("own_handler", 7))]


def output_of(servers: ScriptedServers, code: str) -> str:
    program = PROGRAM.format(servers=servers.addresses, key=KEY) + code
    command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", program]
    done = run_program(command, timeout=TIMEOUT_S)
    assert (done.stderr, done.returncode) == ("", 0)
    return done.stdout.strip()


@pytest.mark.every_python
@pytest.mark.parametrize(
    ("lead", "handler"),
    [
        ("lead", "signal.SIG_DFL"),
        ("lead_twice", "own_handler"),
        *thorough(
            ("lead", "own_handler"),
            ("lead_twice", "signal.SIG_DFL"),
            ("lead_async", "signal.SIG_DFL"),
            ("lead_async", "own_handler"),
            ("lead_with_thread", "signal.SIG_DFL"),
            ("lead_with_thread", "own_handler"),
        ),
    ],
)
def test_a_child_has_the_earlier_handler(servers: ScriptedServers, lead: str, handler: str) -> None:
    """A handler in Python misses a signal that arrives just before the child waits for a lock."""
    code = f"""
def child():
    print(signal.getsignal(signal.SIGTERM) is {handler}, is_blocked(), flush=True)

signal.signal(signal.SIGTERM, {handler})
print(*{lead}(lambda: (status_of(child), is_blocked())))
"""
    assert output_of(servers, code) == "True False\n0 False"


@pytest.mark.every_python
def test_a_signal_during_the_fork_waits_for_the_earlier_handler(servers: ScriptedServers) -> None:
    """Python discards a signal that the child catches before the hooks run."""
    code = """
def early_hook():
    os.write(1, b"blocked " if is_blocked() else b"open ")
    signal.raise_signal(signal.SIGTERM)

print(lead(lambda: status_of(lambda: 0)))
"""
    assert output_of(servers, code) == f"blocked {-signal.SIGTERM}"


def test_a_fork_keeps_the_programs_own_mask(servers: ScriptedServers) -> None:
    code = """
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
print(*lead(lambda: (status_of(is_blocked), is_blocked())))
"""
    assert output_of(servers, code) == "1 True"


def test_an_interrupt_after_the_fork_does_not_leave_sigterm_blocked(
    servers: ScriptedServers,
) -> None:
    code = """
set_mask = signal.pthread_sigmask
parent = os.getpid()

def interrupt_once(how, signals):
    if how == signal.SIG_UNBLOCK and os.getpid() == parent:
        signal.pthread_sigmask = set_mask
        raise KeyboardInterrupt
    return set_mask(how, signals)

def work():
    signal.pthread_sigmask = interrupt_once
    return status_of(lambda: 0), is_blocked()

sys.unraisablehook = lambda report: print(report.exc_type.__name__)
print(*lead(work))
"""
    assert output_of(servers, code) == "KeyboardInterrupt\n0 False"


def test_a_command_with_preexec_fn_gets_sigterm(servers: ScriptedServers) -> None:
    code = """
def work():
    command = subprocess.Popen(["sleep", "60"], preexec_fn=os.setsid)
    command.terminate()
    return command.wait()

print(lead(work))
"""
    assert output_of(servers, code) == f"{-signal.SIGTERM}"


def test_a_child_of_an_exiting_program_has_no_handler(servers: ScriptedServers) -> None:
    code = """
from raftudp.common import stop_signals

stop_signals.SAME_STOP_S = 600
try:
    lead(lambda: signal.raise_signal(signal.SIGTERM))
finally:
    print(status_of(lambda: signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL))
"""
    assert output_of(servers, code) == "0"


@pytest.mark.parametrize(("handler", "status"), HANDLERS)
def test_sigterm_ends_a_child_if_a_library_has_wrapped_the_handler(
    servers: ScriptedServers, handler: str, status: int
) -> None:
    code = f"""
def work():
    wrapped = signal.signal(signal.SIGTERM, lambda *arguments: wrapped(*arguments))
    return status_of(lambda: signal.raise_signal(signal.SIGTERM))

signal.signal(signal.SIGTERM, {handler})
print(lead(work))
"""
    assert output_of(servers, code) == f"{status}"
