"""`raftudp lock`: the command runs only while the lock is held."""

import os
import pty
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pexpect
import pytest

from raftudp import Client
from raftudp.cli import command_processes
from raftudp.cli.command_processes import _all_processes
from tests.child_programs import run_program
from tests.suites.integration.replicas import ROOT, TIMEOUT_S, clean_environment, until_timeout
from tests.suites.integration.scripted_servers import KEY, ScriptedServers
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.timeout(120)
SHORT_TTL = "5"
"""For tests that wait for the end of a lock. A command must start within two thirds of it."""
AS_NOBODY = "runuser -u nobody -- {}"
CAN_CHANGE_USER = os.geteuid() == 0 and shutil.which("runuser") is not None
AS_SAME_USER = ["exec {}", "{}", "timeout 60 {}"]
WAYS_TO_START = [
    *AS_SAME_USER,
    pytest.param(
        AS_NOBODY, marks=pytest.mark.skipif(not CAN_CHANGE_USER, reason="only root can do this")
    ),
]
"""Programs that start another one, some in a new process group or session, or as another user."""


class Locker:
    """Runs `raftudp lock`."""

    def __init__(self, servers: ScriptedServers, directory: Path) -> None:
        self.servers = servers
        directory.chmod(0o777)  # other users write to it too
        self.started = directory / "started"
        key_file = directory / "key"
        key_file.write_text(KEY.hex())
        key_file.chmod(0o600)
        options = ["--servers", ",".join(servers.addresses), "--key-file", str(key_file)]
        self.program = [sys.executable, "-m", "raftudp"]
        self._options = ["lock", *options]
        self.directory = ROOT
        self.input = subprocess.DEVNULL
        """The descriptor of the standard input."""
        self.files: Sequence[int] = ()
        """Other descriptors that the program gets."""

    def words(self, *words: str) -> list[str]:
        return [*self.program, *self._options, *words]

    def start(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            self.words(*words),
            stdin=self.input,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            cwd=self.directory,
            env=clean_environment(),
            pass_fds=self.files,
        )

    def run(self, *words: str) -> tuple[int, str, str]:
        """Returns the exit status, the output and the errors."""
        process = self.start(*words)
        output, errors = process.communicate(timeout=TIMEOUT_S)
        return process.returncode, output, errors

    def start_script(
        self, script: str, within: str = "{}", *, trap: str = ":", ttl: str = "600"
    ) -> tuple[subprocess.Popen[str], int]:
        """Run a script that first says that it runs. Returns also its process ID. `within`: a
        command line that starts the script, at `{}`. `trap` runs before the script says so.
        """
        text = f"{trap}; echo $$ > {self.started}; {script}"
        command = within.format(f"sh -c {shlex.quote(text)}")
        process = self.start("--ttl", ttl, "nightly", "--", "sh", "-c", f"{command}; exit $?")
        for _ in until_timeout():
            if self.started.exists() and self.started.read_text():
                return process, int(self.started.read_text())
        raise AssertionError("the command does not start")


@contextmanager
def new_locker() -> Iterator[Locker]:
    with ScriptedServers() as servers, TemporaryDirectory() as directory:
        yield Locker(servers, Path(directory))


@pytest.fixture
def locker() -> Iterator[Locker]:
    with new_locker() as locker:
        yield locker


@pytest.fixture
def terminal() -> Iterator[int]:
    """The descriptor of a terminal."""
    controller, terminal = pty.openpty()
    yield terminal
    os.close(terminal)
    os.close(controller)


def wait_until_gone(process_id: int) -> None:
    for _ in until_timeout():
        try:
            os.kill(process_id, 0)
        except ProcessLookupError:
            return
    raise AssertionError("the command still runs")


def test_the_command_gets_a_token_and_gives_its_exit_status(locker: Locker) -> None:
    """The tokens of later runs are higher. The lock is free afterwards."""
    tokens = []
    for status in (0, 7):
        script = f"echo $RAFTUDP_LOCK_TOKEN; exit {status}"
        found, output, errors = locker.run("nightly", "--", "sh", "-c", script)
        assert (found, errors) == (status, "")
        tokens.append(int(output))
    assert tokens[0] < tokens[1]
    with Client(locker.servers.addresses, key=KEY) as client:
        assert client.holder("nightly") is None


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [
        (["n", "--", "sh", "-c", "kill -9 $$"], 128 + signal.SIGKILL, ""),
        (["n", "no-such-command"], 127, "can't run 'no-such-command'"),
        (["n", "/etc/passwd"], 126, "can't run '/etc/passwd'"),
        (["n"], 2, "Missing argument 'COMMAND...'"),
        (["n", "--ttl", "0", "true"], 2, "'0' is not in the range of 1 to"),
        (["n", "--ttl", "1y", "true"], 2, "'1y' is not a duration, such as 30 (seconds), 10m"),
        (["n", "--wait", "nan", "true"], 2, "'nan' is not in the range"),
        (["n", "--hold", "-1", "true"], 2, "'-1' is not in the range"),
        (["", "true"], 2, "the name of a lock"),
        (["n" * 4_100, "true"], 2, "the name of a lock"),
    ],
)
def test_each_failure_has_its_exit_status(
    locker: Locker, words: list[str], status: int, text: str
) -> None:
    """With one message, and no traceback."""
    found, output, errors = locker.run(*words)
    assert (found, output) == (status, "")
    assert text in errors and "Traceback" not in errors


def test_another_process_waits_or_gives_up(locker: Locker) -> None:
    """Status 124 says that the lock is held. SIGTERM ends the command, and frees the lock."""
    process, _ = locker.start_script("exec sleep 60")
    assert locker.run("nightly", "true")[0] == 124
    assert locker.run("--wait", "0.2", "nightly", "true")[0] == 124
    waiting = locker.start("--wait", "60", "nightly", "true")
    process.terminate()
    process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 128 + signal.SIGTERM
    waiting.communicate(timeout=TIMEOUT_S)
    assert waiting.returncode == 0


def test_a_command_is_stopped_before_its_lock_ends() -> None:
    """Also if it ignores SIGTERM, or a program that ended at SIGTERM has started it. The cases run
    at the same time, because each waits for a whole time to live.
    """
    script = "while :; do sleep 0.1; done"
    with ExitStack() as stack:
        runs = {}
        for within in [*AS_SAME_USER, AS_NOBODY] if CAN_CHANGE_USER else AS_SAME_USER:
            locker = stack.enter_context(new_locker())
            runs[within] = locker.start_script(script, within, trap="trap '' TERM", ttl=SHORT_TTL)
            for replica in locker.servers.replicas.values():
                replica.is_up = False
        for within, (process, command) in runs.items():
            _, errors = process.communicate(timeout=TIMEOUT_S)
            assert process.returncode in {125, 128 + signal.SIGKILL, 128 + signal.SIGTERM}, errors
            assert "stopping the command" in errors, within
            wait_until_gone(command)


def test_the_lock_is_held_until_a_stopped_command_has_cleaned_up(
    locker: Locker, tmp_path: Path
) -> None:
    """The shell that started it ends at once."""
    cleaned = tmp_path / "cleaned"
    trap = f"trap 'sleep 0.5; touch {cleaned}; exit' TERM"
    process, _ = locker.start_script("while :; do sleep 0.1; done", trap=trap)
    process.terminate()
    process.communicate(timeout=TIMEOUT_S)
    assert cleaned.exists()


@pytest.mark.parametrize("within", WAYS_TO_START)
@pytest.mark.parametrize("at_terminal", [False, True])
def test_the_command_ends_with_a_killed_lock(
    locker: Locker, terminal: int, within: str, *, at_terminal: bool
) -> None:
    """Otherwise it would run on without the lock. The same for what it has started."""
    if at_terminal:
        locker.input = terminal
    process, command = locker.start_script("exec sleep 60", within, ttl=SHORT_TTL)
    process.kill()
    process.communicate(timeout=TIMEOUT_S)
    wait_until_gone(command)


@pytest.mark.parametrize("at_terminal", [False, True])
def test_the_command_ends_if_its_lock_stands_still(
    locker: Locker, terminal: int, *, at_terminal: bool
) -> None:
    """The lock is not renewed then, so another process can get it."""
    if at_terminal:
        locker.input = terminal
    process, command = locker.start_script("while :; do sleep 0.1; done", ttl=SHORT_TTL)
    process.send_signal(signal.SIGSTOP)
    try:
        wait_until_gone(command)
    finally:
        process.send_signal(signal.SIGCONT)
        process.communicate(timeout=TIMEOUT_S)


@pytest.mark.parametrize("within", WAYS_TO_START)
def test_the_command_ends_with_its_supervisor(locker: Locker, within: str) -> None:
    """This is the process between `raftudp lock` and the command. The lock is free afterwards."""
    process, command = locker.start_script("exec sleep 60", within)
    supervisor = next(each for each in _all_processes() if each.parent == process.pid)
    os.kill(supervisor.number, signal.SIGKILL)
    process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 128 + signal.SIGKILL
    wait_until_gone(command)
    assert locker.run("nightly", "true")[0] == 0


def test_the_lock_is_held_while_a_part_runs_in_the_background(
    locker: Locker, tmp_path: Path
) -> None:
    """The shell itself has ended. Its exit status counts."""
    may_end = tmp_path / "may end"
    part = f"until test -e '{may_end}'; do sleep 0.1; done &"
    process, shell = locker.start_script(f"{part} exit 3", "exec {}")
    wait_until_gone(shell)
    assert locker.run("nightly", "true")[0] == 124
    may_end.touch()
    process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 3


def test_a_daemon_goes_on(locker: Locker) -> None:
    """A job may start `gpg-agent`, for example, which never ends. The lock does not wait for it."""
    daemon = "setsid sh -c 'sleep 60 & echo $!' </dev/null 2>/dev/null"
    script = f"{daemon} | {{ read daemon; echo $daemon; }}".replace("60 &", "60 >/dev/null &")
    status, output, _ = locker.run("nightly", "--", "sh", "-c", script)
    os.kill(int(output), signal.SIGKILL)
    assert status == 0


def test_files_in_the_working_directory_are_not_imported(locker: Locker, tmp_path: Path) -> None:
    """Such as the user's own `types.py`."""
    for name in ("types", "signal", "select", "socket", "struct", "shutil", "ctypes"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('the file of the user')\n")
    locker.program = [sys.executable, "-P", "-m", "raftudp"]  # as the program `raftudp` does
    locker.directory = tmp_path
    assert locker.run("nightly", "--", "sh", "-c", "exit 7") == (7, "", "")


def test_a_command_runs_as_without_a_lock(locker: Locker, tmp_path: Path) -> None:
    """It ignores no signal, has the open files, and needs no `#!`."""
    ignored = ["grep", "SigIgn", "/proc/self/status"]
    expected = run_program(ignored, check=True).stdout
    assert locker.run("nightly", *ignored) == (0, expected, "")
    script = tmp_path / "script"
    script.write_text("cat /dev/fd/$1")
    script.chmod(0o700)
    with (tmp_path / "data").open("w+") as file:
        file.write("text")
        file.seek(0)
        locker.files = [file.fileno()]
        assert locker.run("nightly", str(script), str(file.fileno())) == (0, "text", "")


def test_a_lock_can_stay_taken(locker: Locker) -> None:
    """Also if the command fails. Machines that come later don't repeat it, and cron sends no mail.
    If the command can't be run, another machine may have it.
    """
    job = ("--hold", "10m", "--quiet", "nightly", "--", "sh", "-c", "echo done; exit 1")
    assert locker.run("--hold", "10m", "nightly", "no-such-command")[0] == 127
    assert locker.run(*job) == (1, "done\n", "")
    assert locker.run(*job) == (124, "", "")
    assert "another client holds" in locker.run("nightly", "true")[2]


COUNT_INTERRUPTS = """
trap 'echo interrupted' INT
trap 'exit 3' QUIT
echo ready
while :; do sleep 0.1; done
"""


def test_a_signal_is_passed_on(locker: Locker) -> None:
    """Not only those that end most programs."""
    process = locker.start("nightly", "--", "sh", "-c", COUNT_INTERRUPTS)
    assert process.stdout is not None
    assert process.stdout.readline() == "ready\n"
    process.send_signal(signal.SIGINT)
    assert process.stdout.readline() == "interrupted\n"
    process.send_signal(signal.SIGQUIT)
    assert process.communicate(timeout=TIMEOUT_S)[0] == ""
    assert process.returncode == 3


def test_a_slow_supervisor_repeats_no_ctrl_c(locker: Locker) -> None:
    """The kernel merges its pending signals, but the holder reports each of them."""
    script = f"echo parent $PPID.{COUNT_INTERRUPTS}"
    program, *words = locker.words("nightly", "--", "sh", "-c", script)
    with TerminalProcess(
        program, words, cwd=str(ROOT), env=clean_environment(), encoding="utf-8", timeout=TIMEOUT_S
    ) as holder:
        holder.expect(r"parent (\d+)\.\s+ready")
        supervisor = int(holder.match[1])
        os.kill(supervisor, signal.SIGSTOP)
        try:
            for _ in range(3):
                holder.sendintr()
                holder.expect("interrupted")
                time.sleep(0.1)  # otherwise the kernel may merge the holder's signals too
        finally:
            os.kill(supervisor, signal.SIGCONT)
        holder.kill(signal.SIGQUIT)  # it is passed on after the others
        holder.expect(pexpect.EOF)
        assert "interrupted" not in holder.before
        assert holder.wait() == 3


@pytest.mark.parametrize("input_from", ["", "</dev/null"])
def test_keys_of_a_terminal_reach_the_command_once(locker: Locker, input_from: str) -> None:
    """The terminal sends their signals to all processes, whatever the standard input is."""
    words = shlex.join(locker.words("nightly", "--", "sh", "-c", COUNT_INTERRUPTS))
    shell = TerminalProcess(
        "/bin/sh",
        ["-c", f"trap : INT QUIT; {words} {input_from}; echo status $?"],
        cwd=str(ROOT),
        env=clean_environment(),
        encoding="utf-8",
        timeout=TIMEOUT_S,
    )
    shell.expect("ready")
    for _ in range(2):
        shell.sendintr()
        shell.expect("interrupted")
    shell.send("\x1c")
    shell.expect("status 3")
    assert "interrupted" not in shell.before
    shell.close()


def test_a_full_standard_error_does_not_delay_the_stop(locker: Locker) -> None:
    """Nobody reads the pipe, so the message about the lost lock can't be written."""
    process, command = locker.start_script("exec cat /dev/zero >&2", ttl=SHORT_TTL)
    with process, Client(locker.servers.addresses, key=KEY) as client:
        client.delete("raftudp/lock/nightly")
        wait_until_gone(command)
        process.communicate(timeout=TIMEOUT_S)


def test_a_process_that_forks_and_ends_during_the_search_is_followed(locker: Locker) -> None:
    """Each of these processes starts the next one, and ends at once."""
    last = f"sleep 1; touch {locker.started}"
    script = f"f() {{ if [ $1 = 0 ]; then {last}; else f $(($1 - 1)) & fi; }}; f 200"
    with locker.start("nightly", "--", "sh", "-c", script) as process:
        assert process.wait(TIMEOUT_S) == 0 and locker.started.exists()


def test_the_command_does_not_start_after_the_lock_has_ended() -> None:
    """`raftudp lock` may be paused between getting the lock and starting the command."""
    program = """
from raftudp.cli.supervisor import SupervisedCommand, Supervisor
job = SupervisedCommand(("echo", "ran"), "raftudp lock", "the lock", 1.0, lambda _: {}, True)
print(Supervisor(job).run(1, lambda: 1).status)
"""
    done = run_program([sys.executable, "-c", program], check=True)
    assert done.stdout == "125\n" and "not started" in done.stderr


def test_a_command_stops_working_before_the_search_for_its_processes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """On a busy machine the search takes long, and the lock may be over already."""
    search = command_processes._all_processes
    states = []

    def slow_search() -> object:
        states.append(os.waitid(os.P_PID, command.pid, os.WSTOPPED | os.WNOWAIT))
        return [process for process in search() if process.number == command.pid]

    monkeypatch.setattr(command_processes, "_all_processes", slow_search)
    with subprocess.Popen(["sleep", "600"]) as command:
        assert command_processes.CommandProcesses(command.pid).kill() == []
        assert command.wait() == -signal.SIGKILL
    assert [state and state.si_status for state in states] == [signal.SIGSTOP]
