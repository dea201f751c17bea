"""The shell as a process, with signals, pipes and a terminal."""

import os
import select
import shlex
import shutil
import sys
import termios
import tty
from pathlib import Path
from subprocess import PIPE, Popen, run

import pexpect
import pytest

from raftudp import Client
from raftudp_shell.printing.answers import read_answer
from tests.marks import thorough
from tests.suites.fork_server import LAUNCHER
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment
from tests.suites.terminal_process import ForkedTerminal, TerminalProcess

OWN_SHELL = """
import sys
from raftudp import Client
from raftudp_shell.shell import Shell
shell = Shell(Client())
shell.cmdloop()
sys.exit(shell.exit_status)
"""


@pytest.fixture
def settings(real: RealCluster) -> dict[str, str]:
    found = {"RAFTUDP_SERVERS": real.servers, "RAFTUDP_KEY_FILE": str(real.key_file)}
    return clean_environment() | found


@pytest.mark.parametrize(
    ("arguments", "script", "status"),
    [
        (["shell"], "watch go\nput a 1\n", 1),
        (["shell"], "watch go\n\n# the end\nexit\n", 0),
        *thorough(
            (["watch", "go", "--count", "1"], "", 1),
            (["watch", "go"], "", 0),
            (["shell", "-c", "watch go", "-c", "put a 1"], "", 1),
        ),
    ],
)
def test_unfinished_work_is_no_success(
    other: Client,
    settings: dict[str, str],
    arguments: list[str],
    script: str,
    status: int,
) -> None:
    """The pipe stays open, and the shell does not wait for it."""
    command = [sys.executable, "-m", "raftudp", *arguments]
    with Popen(command, stdin=PIPE, stderr=PIPE, env=settings, text=True, bufsize=1) as shell:
        shell.stdin.write(script)
        assert "revision" in shell.stderr.readline()
        shell.terminate()
        assert shell.wait(TIMEOUT_S) == status
    assert other.get("a") is None


@pytest.mark.parametrize("arguments", [["-m", "raftudp", "shell"], ["-c", OWN_SHELL]], ids=len)
def test_typed_commands_ask_without_a_screen(
    other: Client, settings: dict[str, str], arguments: list[str]
) -> None:
    other.put("app/a", "1")
    command = ["-c", 'exec "$@" >/dev/null', "sh", sys.executable, *arguments]
    with TerminalProcess("sh", command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.sendline("del --prefix app/")
        terminal.expect_exact("type yes")
        assert other.get("app/a")
        terminal.sendline("yes\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0 and other.get("app/a") is None


def test_json_asks_nothing_at_a_terminal(other: Client, settings: dict[str, str]) -> None:
    other.put("app/a", "1")
    command = ["-m", "raftudp", "shell", "--json"]
    with TerminalProcess(sys.executable, command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.sendline("del --prefix app/\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0 and other.get("app/a") is None


def terminal_with(settings: dict[str, str], *arguments: str) -> TerminalProcess | ForkedTerminal:
    """Run `raftudp` with one terminal for all streams, as `kubectl exec -ti` does."""
    environment = settings | {"TERM": "xterm", "RAFTUDP_HISTORY_FILE": ""}
    kind = ForkedTerminal if LAUNCHER.may_fork else TerminalProcess
    return kind(
        sys.executable, ["-m", "raftudp", *arguments], env=environment, timeout=4 * TIMEOUT_S
    )


def test_an_export_through_a_terminal_can_be_imported(
    other: Client, settings: dict[str, str]
) -> None:
    other.put("app/a", "1")
    other.put("app/b", "1")
    with terminal_with(settings, "export") as terminal:
        saved = terminal.read()
    other.delete("app/a")
    command = [sys.executable, "-m", "raftudp", "import", "-", "--yes"]
    run(command, input=saved, env=settings, check=True)
    assert other.get("app/a").value == b"1"


DELETE = "del --prefix app/\r"
PUTS = "put app/a 1\r\rput app/b 2\rput app/c 3\r"
BRACKETED = "\x1b[200~{}\x1b[201~"
each_paste = pytest.mark.parametrize("paste", ["{}", BRACKETED], ids=["plain", "bracketed"])


@each_paste
def test_pasted_commands_wait_for_the_answer(
    other: Client, settings: dict[str, str], paste: str
) -> None:
    def keys() -> list[bytes]:
        return [item.key.removeprefix(b"app/") for item in other.list("app/")]

    with terminal_with(settings, "shell") as terminal:
        terminal.expect_exact("raftudp>")
        other.put("app/old", "0")
        terminal.send(paste.format(DELETE + PUTS))
        terminal.expect_exact("type yes")
        assert keys() == [b"old"]
        terminal.send("yes\r")
        terminal.expect_exact("done: app/c")
        assert keys() == [b"a", b"b", b"c"]

        terminal.send(paste.format(f"{DELETE}y\ryes\rput app/e 5\r"))
        terminal.expect_exact("done: app/e")
        assert keys() == [b"e"]

        terminal.send(paste.format(DELETE + PUTS))
        terminal.expect_exact("type yes")
        terminal.send("\x03")
        terminal.expect_exact("nothing was changed")
        terminal.send("exit\r")
        terminal.expect(pexpect.EOF)
        assert keys() == [b"e"]


@each_paste
def test_a_command_at_a_question_declines_it(
    other: Client, settings: dict[str, str], paste: str
) -> None:
    """The user corrects a prefix that is too wide, and `yes` must not confirm the first one."""
    other.put("app/a", "1")
    other.put("app/tmp/a", "1")
    with terminal_with(settings, "shell") as terminal:
        terminal.expect_exact("raftudp>")
        terminal.send(DELETE)
        terminal.expect_exact("type yes")
        terminal.send(paste.format("del --prefix app/tmp/\r"))
        terminal.expect(r"app/tmp/.*\n.*(raftudp>|type yes)")
        terminal.send("yes\rget app/a\r")
        terminal.expect(r"app/a.*\n.*(raftudp>|type yes)")
        assert other.get("app/a")

        terminal.send("exit\r")
        terminal.expect(pexpect.EOF)
    assert other.get("app/a") and other.get("app/tmp/a")


@each_paste
@pytest.mark.parametrize(
    ("pasted", "typed"), [("", "no\r"), ("no\r", ""), ("", "y\rno\r"), ("", "\x04")]
)
def test_a_declined_question_drops_the_waiting_lines(
    other: Client, settings: dict[str, str], tmp_path: Path, paste: str, pasted: str, typed: str
) -> None:
    other.put("app/a", "1")
    file = tmp_path / "keys.jsonl"
    file.write_text("older keys")
    with terminal_with(settings, "shell") as terminal:
        terminal.expect_exact("raftudp>")
        terminal.send(paste.format(f"export app/ --file {file}\r{pasted}del --prefix app/ --yes\r"))
        terminal.expect_exact("type yes")
        for line in typed.splitlines(keepends=True):
            terminal.send(line)
            if line == "y\r":
                terminal.expect_exact("whole word")
        terminal.expect_exact("nothing was changed")
        shown = terminal.before
        terminal.send("exit\r")
        terminal.expect(pexpect.EOF)

    assert other.get("app/a")
    assert "were not run" in str(shown)
    assert file.read_text() == "older keys"


@each_paste
def test_a_failure_without_a_question_keeps_the_waiting_lines(
    other: Client, settings: dict[str, str], tmp_path: Path, paste: str
) -> None:
    with terminal_with(settings, "shell") as terminal:
        terminal.expect_exact("raftudp>")
        terminal.send(paste.format(f"import {tmp_path}/absent.jsonl\r{PUTS}"))
        terminal.expect_exact("done: app/c")
    assert len(other.list("app/")) == 3


def test_a_single_command_drops_earlier_lines_before_it_asks(
    other: Client, settings: dict[str, str]
) -> None:
    other.put("app/old", "0")
    with terminal_with(settings, "del", "--prefix", "app/") as terminal:
        terminal.send(PUTS)
        terminal.expect(r"were not run.*type yes")
        terminal.sendline("yes")
        terminal.expect_exact("1 key deleted")


@pytest.mark.parametrize("answer", ["no", "raftudp del --prefix app/tmp/"])
def test_a_declined_single_command_leaves_no_line_for_the_next_program(
    other: Client, settings: dict[str, str], answer: str
) -> None:
    other.put("app/old", "0")
    script = '"$0" -m raftudp del --prefix app/; echo "status $?"; read line; echo "next: $line"'
    command = ["-c", script, sys.executable]
    with TerminalProcess("sh", command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.expect_exact("type yes")
        terminal.send(f"{answer}\ryes\r")
        terminal.expect(r"were not run.*status 1")
        terminal.sendline("later")
        terminal.expect_exact("next: later")
    assert other.get("app/old")


@pytest.mark.parametrize(
    ("paste", "answer"),
    [("y\rls\r", "y\r"), ("0a" * 16 + "\r",) * 2, ("ls\ry\r", None), ("yes", None)],
)
def test_lines_that_were_pasted_into_bash_end_with_a_return(paste: str, answer: str | None) -> None:
    keyboard, terminal = os.openpty()
    with os.fdopen(keyboard, "wb", 0) as keys, os.fdopen(terminal) as answers:
        usual = termios.tcgetattr(terminal)
        tty.setraw(terminal)
        keys.write(paste.encode())
        assert select.select([terminal], [], [], TIMEOUT_S)[0]
        termios.tcsetattr(terminal, termios.TCSANOW, usual)
        assert read_answer(answers) == answer


ASKS_FOR_THE_ID = """
import click
from raftudp.cli.administration import confirming
from raftudp_shell.printing.output import Output
try:
    confirming(None, Output())(bytes(16), [])
except click.ClickException as error:
    print(error)
print("done")
print("next:", input())
input()
"""


@pytest.mark.parametrize(("answer", "next_line"), [("00" * 16, "pasted"), ("0a" * 16, "later")])
def test_only_the_right_cluster_id_keeps_the_waiting_lines(answer: str, next_line: str) -> None:
    """`init`, `recover`, `restore` and `skip` share this question."""
    command = ["-c", ASKS_FOR_THE_ID]
    with TerminalProcess(
        sys.executable, command, env=clean_environment(), timeout=4 * TIMEOUT_S
    ) as terminal:
        terminal.expect_exact("type the cluster ID")
        terminal.send(f"{answer}\rpasted\r")
        terminal.expect_exact("done")
        terminal.sendline("later")
        terminal.expect_exact(f"next: {next_line}")


def test_stop_on_error_keeps_the_keys_after_a_failed_export(
    other: Client, settings: dict[str, str], tmp_path: Path
) -> None:
    """The shell ends although its pipe stays open."""
    script = "put app/a 1\nexport app/ --file absent/keys\n\n# clean up\ndel --prefix app/ --yes\n"
    command = [sys.executable, "-m", "raftudp", "shell", "--stop-on-error"]

    with Popen(command, stdin=PIPE, stderr=PIPE, env=settings, cwd=tmp_path, text=True) as shell:
        assert shell.stdin and shell.stderr
        shell.stdin.write(script)
        shell.stdin.flush()
        status = shell.wait(4 * TIMEOUT_S)
        errors = shell.stderr.read()

    assert status == 1
    assert "nothing was run from line 5 on" in errors
    assert other.get("app/a")


@pytest.mark.parametrize("earlier", ["", "ls\rls\r"])
def test_an_input_that_ended_before_the_question_declines(
    other: Client, settings: dict[str, str], earlier: str
) -> None:
    other.put("app/old", "0")

    with terminal_with(settings, "del", "--prefix", "app/") as terminal:
        terminal.send(f"{earlier}\x04")
        terminal.expect_exact("nothing was changed")

    assert other.get("app/old")


@pytest.mark.parametrize(
    "waiting", ["del --prefix app/ --yes\nget a\nhalf", "half", "# a long paste\n" * 400], ids=len
)
def test_stop_on_error_at_a_terminal_drops_the_later_lines(
    other: Client, settings: dict[str, str], waiting: str
) -> None:
    """The user's own shell gets none of them, not even a line without its end."""
    other.put("app/a", "1")
    script = '"$@"; echo "status $?"; read -r line; echo "next: [$line]"'
    command = ["-c", script, "sh", sys.executable, "-m", "raftudp", "shell", "--stop-on-error"]

    with TerminalProcess("sh", command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.send(f"export app/ --file /absent/keys\n{waiting}")
        terminal.expect_exact("status 1")
        terminal.sendline("later")
        terminal.expect_exact("next: [later]")

    assert other.get("app/a")


def test_stop_on_error_at_a_terminal_still_asks(other: Client, settings: dict[str, str]) -> None:
    other.put("app/a", "1")

    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.sendline("del --prefix app/")
        terminal.expect_exact("type yes")
        assert other.get("app/a")

        terminal.sendline("yes\nput b 2\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0

    assert other.get("app/a") is None and other.get("b")


@pytest.mark.parametrize(
    ("pasted", "typed", "is_done"),
    [("", "yes", True), ("", "no", False), ("yes\n", "", True), ("\x04", "", False)],
)
def test_stop_on_error_runs_the_rest_of_a_paste_only_after_a_confirmation(
    other: Client, settings: dict[str, str], pasted: str, typed: str, is_done: bool
) -> None:
    other.put("app/a", "1")

    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.send(f"del --prefix app/\n{pasted}put b 2\nexit\n")
        if typed:
            terminal.expect_exact("type yes")
            terminal.sendline(typed)
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == (0 if is_done else 1)

    assert [item.key for item in other.list()] == [b"b" if is_done else b"app/a"]


def test_stop_on_error_takes_no_unfinished_line_for_the_answer(
    other: Client, settings: dict[str, str]
) -> None:
    other.put("app/a", "1")

    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.send("del --prefix app/\nput b 2")
        terminal.expect_exact("type yes")
        terminal.sendline("yes\n\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == 0

    assert [item[:2] for item in other.list()] == [(b"b", b"2")]


@pytest.mark.parametrize(
    ("has_question", "typed", "status", "stored"),
    [
        (False, "\n\x04", 0, ["live"]),
        (True, "\x04", 1, []),
        (False, "\x7f\x7f\x7fäö\x7f\nexit\n", 0, ["lä"]),
        *thorough(
            (False, "\x04", 1, []),
            (True, "\nexit\n", 0, ["live"]),
            (False, "\x1a\x7f\nexit\n", 0, ["live"]),
            (False, "\x15exit\n", 0, []),
            (False, "\x17test\nexit\n", 0, ["test"]),
        ),
    ],
)
def test_stop_on_error_shows_the_line_that_waits_for_enter(
    other: Client,
    settings: dict[str, str],
    has_question: bool,
    typed: str,
    status: int,
    stored: list[str],
) -> None:
    """The user can edit it with Backspace, Ctrl-U and Ctrl-W."""
    other.put("app/a", "1")
    first = "del --prefix app/" if has_question else "del app/a"

    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.send(f"{first}\nput mode live")
        if has_question:
            terminal.expect_exact("type yes")
            terminal.sendline("yes")
        terminal.expect_exact("Enter runs it")
        terminal.expect_exact("put mode live")
        assert not other.list()

        terminal.send(typed)
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == status

    assert [item.value.decode() for item in other.list()] == stored


@pytest.mark.parametrize(
    ("sent", "told", "status"),
    [
        ("put a 1\nput b 2\x04\x04", "the last line was not run", 1),
        ("bogus\nput b 2", "nothing was run from line 2 on", 2),
    ],
)
def test_stop_on_error_names_an_unfinished_line_that_it_drops(
    other: Client, settings: dict[str, str], sent: str, told: str, status: int
) -> None:
    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.send(sent)
        terminal.expect(pexpect.EOF)
        screen = terminal.before.decode()
        assert told in screen and "Enter runs it" not in screen
        assert terminal.wait() == status

    assert other.get("b") is None


@pytest.mark.parametrize(("line_bytes", "status"), [(4_094, 0), (5_000, 2)])
def test_stop_on_error_stores_no_value_that_the_terminal_has_cut(
    other: Client, settings: dict[str, str], line_bytes: int, status: int
) -> None:
    value = "x" * (line_bytes - len("put a "))

    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.expect_exact("Enter commands")
        terminal.setecho(False)
        terminal.sendline(f"put a {value}\nexit")
        terminal.expect(pexpect.EOF)
        assert terminal.wait() == status

    stored = [item.value for item in other.list("a")]
    assert stored == ([] if status else [value.encode()])


@pytest.mark.parametrize(
    ("typed", "stored"), [("\x7f", []), ("\x17", []), ("\x7f\x7f\x7fe", [b"cafe"])]
)
def test_erasing_in_the_waiting_line_keeps_a_byte_that_is_not_utf_8(
    other: Client, settings: dict[str, str], typed: str, stored: list[bytes]
) -> None:
    """The line is refused, as any line with that byte is, unless the user erases the byte."""
    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.send(b"get a\nput a caf\xe9 x")
        terminal.expect_exact("Enter runs it")

        terminal.send(f"{typed}\nexit\n")
        terminal.expect(pexpect.EOF)
        assert (terminal.wait() == 0) is bool(stored)

    assert [item.value for item in other.list()] == stored


def test_the_waiting_line_shows_what_it_stores(other: Client, settings: dict[str, str]) -> None:
    with terminal_with(settings, "shell", "--stop-on-error") as terminal:
        terminal.send("get a\nput a cafe")
        terminal.expect("Enter runs it.*?\n")

        terminal.send(b"\xe9\x7f\xff\x7f" + "ö\n".encode())
        terminal.expect_exact("\r\n")
        shown = terminal.before.decode()
        terminal.expect_exact("done")

    assert shown == "put a cafe\N{REPLACEMENT CHARACTER}\b \bö"
    assert other.get("a").value.decode() == "cafeö"


@pytest.mark.skipif(shutil.which("bash") is None, reason="bash is not installed")
def test_stop_on_error_keeps_the_terminals_modes_after_bg_and_fg(
    other: Client, settings: dict[str, str]
) -> None:
    """While the shell is in the background, the terminal has the modes of bash's line editor."""
    environment = settings | {"TERM": "xterm", "PS1": "bash> ", "HISTFILE": os.devnull}
    command = shlex.join([sys.executable, "-m", "raftudp", "shell", "--stop-on-error"])

    with TerminalProcess("bash", ["--norc", "-ib"], env=environment, timeout=4 * TIMEOUT_S) as bash:
        bash.sendline(command)
        bash.expect_exact("Enter commands")
        bash.sendline("watch go --count 1")
        bash.expect_exact("keys at revision")

        bash.sendcontrol("z")
        bash.expect("Stopped.*bash> ")
        bash.sendline("bg")
        bash.expect("&.*bash> ")
        other.put("go", "1")
        bash.expect_exact("Stopped")  # the shell has tried to use the terminal

        bash.sendline("fg")
        bash.expect_exact("--stop-on-error\r\n")
        bash.sendline("put a 12\x7f3")
        bash.expect_exact("done: a")

        assert other.get("a").value == b"13"
        assert bash.getecho()


def test_a_missing_key_does_not_end_a_script_of_conditional_writes(
    other: Client, settings: dict[str, str]
) -> None:
    script = b"put absent 1 --must-exist\nput b 2\n"

    done = run([sys.executable, "-m", "raftudp", "shell"], input=script, env=settings, check=False)

    assert done.returncode == 1
    assert [item.key for item in other.list()] == [b"b"]


def test_the_prompt_refuses_a_line_that_was_cut_before_it_started(
    other: Client, settings: dict[str, str]
) -> None:
    # The shell starts when the terminal has the whole line.
    waiting = "import select; select.select([0], [], [])"
    script = f'"$1" -c "{waiting}"; exec "$1" -m raftudp shell'
    command = ["-c", script, "sh", sys.executable]

    with TerminalProcess("sh", command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.setecho(False)
        terminal.sendline(f"put a {'x' * 5_000}")
        terminal.expect("4,095|done")
        terminal.sendline("put b 2\nexit")
        terminal.expect(pexpect.EOF)

    assert [item.key for item in other.list()] == [b"b"]


@pytest.mark.parametrize(
    "arguments", [["-m", "raftudp", "shell", "--json"], ["-c", OWN_SHELL]], ids=len
)
@pytest.mark.parametrize("value", ["'{}'", "'{}\ndel b\n'", "'first\n{}\ndel b\n'"], ids=len)
def test_no_line_of_a_cut_value_runs_as_a_command(
    other: Client, settings: dict[str, str], arguments: list[str], value: str
) -> None:
    """The shell does not wait for a closing quote, which may have been cut off."""
    other.put("b", "2")
    command = ["-c", '"$@" | cat', "sh", sys.executable, *arguments]

    with TerminalProcess("sh", command, env=settings, timeout=4 * TIMEOUT_S) as terminal:
        terminal.setecho(False)
        terminal.sendline(f"put a {value.format('x' * 5_000)}")
        terminal.expect_exact("4,095")
        terminal.sendline("put c 3\nexit")
        terminal.expect(pexpect.EOF)

    assert [item.key for item in other.list()] == [b"b", b"c"]
