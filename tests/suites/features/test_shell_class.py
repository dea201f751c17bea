"""What Python's manual says about `cmd.Cmd` holds for `Shell`."""

import io
import sys
from contextlib import redirect_stderr
from pathlib import Path

import pexpect
import pytest

from raftudp import Client, OutcomeUnknown
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.words import words_of
from raftudp_shell.running.signals import Ended
from raftudp_shell.shell import Shell
from tests.suites.integration.replicas import TIMEOUT_S, RealCluster, clean_environment
from tests.suites.manual import block
from tests.suites.terminal_process import TerminalProcess

pytestmark = pytest.mark.every_python


class MyShell(Shell):
    prompt = "> "

    def do_greet(self, name: str) -> None:
        """Say hello."""
        print("hello", name, file=self.stdout)

    def do_stop(self, arguments: str) -> None:
        """Never."""
        print("not", arguments, file=self.stdout)

    def do_get(self, arguments: str) -> None:
        super().do_get(f"app/{arguments}")

    def do_list(self, _: str) -> None:
        self.client.get("")

    def do_shell(self, command: str) -> None:
        print("would run", command, file=self.stdout)

    def help_rules(self) -> None:
        print("none", file=self.stdout)


def printed(shell: Shell, line: str) -> str:
    shell.stdout = io.StringIO()
    assert not shell.onecmd(line)
    return shell.stdout.getvalue()


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("greet  it's 'A'  --json ? ", "hello it's 'A'  --json ?\n"),
        ("GRE Ada", "hello Ada\n"),
        ("g a --raw", "1"),
        ("read a --raw", "1"),
        ("--json stop ss-0", "not --json ss-0\n"),
        ("!date", "would run date\n"),
        ("help rules", "none\n"),
        *((line, "Say hello.\n") for line in ("help greet", "?greet", "greet ?", "greet --help")),
        ("# greet", ""),
    ],
)
def test_a_line_reaches_its_method(other: Client, line: str, text: str) -> None:
    other.put("app/a", "1")
    shell = MyShell(other)
    assert printed(shell, line) == text
    assert printed(shell, "") == "" and shell.exit_status == 0


def test_each_command_has_a_method() -> None:
    methods = [name.removeprefix("do_") for name in vars(Shell) if name.startswith("do_")]
    assert methods[:4] == ["status", "store", "stop", "submit"]
    assert set(command_tree(with_start=True).children) <= set(methods)


def test_results_and_help_go_to_stdout(other: Client) -> None:
    buffer = io.StringIO()
    Shell(other, stdout=buffer).onecmd("status")
    assert "leader" in buffer.getvalue()
    assert "Say hello." in printed(MyShell(other), "help")
    assert "rules" in printed(MyShell(other), "help")
    assert "Never." in printed(MyShell(other), "help stop")
    assert "greet" not in (plain := printed(Shell(other), "help")) and "kill" not in plain
    for line in ("stop --help", "stop ?", "?stop"):
        assert "stop NAME" in printed(MyShell(other), line)
    assert MyShell(other).complete_help("r", "help r", 5, 6) == ["revert", "rules"]


def test_an_error_of_the_client_is_reported(
    other: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    shell = MyShell(other)
    assert printed(shell, "list") == "" and shell.exit_status == 1
    assert capsys.readouterr().err.startswith("Error: ")


@pytest.mark.parametrize("error", [OutcomeUnknown("late", "7"), KeyboardInterrupt(), Ended()])
def test_an_unfinished_method_has_an_unknown_outcome(other: Client, error: BaseException) -> None:
    class Failing(Shell):
        def do_fail(self, _: str) -> None:
            raise error

    shell = Failing(other)
    assert shell.onecmd("fail") == isinstance(error, Ended) and shell.exit_status == 3


def test_a_script_runs_queued_lines_and_goes_on_after_eof(other: Client) -> None:
    class Playing(MyShell):
        def do_play(self, line: str) -> None:
            self.cmdqueue.append(line)

    buffer = io.StringIO()
    shell = Playing(other, stdout=buffer)
    shell.keep_going = True
    shell.run_all(["play greet Ada", "EOF", "greet Grace"])
    assert buffer.getvalue() == "hello Ada\nhello Grace\n" and shell.exit_status == 2


def test_the_loop_calls_its_hooks(other: Client) -> None:
    class Hooked(MyShell):
        def preloop(self) -> None:
            self.cmdqueue.append("greet Queue")

        def precmd(self, line: str) -> str:
            return line.lower()

        def postcmd(self, stop: bool, line: str) -> bool:
            seen.append((line, stop))
            return stop or line == "greet last"

        def postloop(self) -> None:
            self.stdout.write("bye")

    seen = []
    buffer = io.StringIO()
    shell = Hooked(other, stdin=io.StringIO("greet Ada\r\n"), stdout=buffer)
    shell.cmdloop("welcome")
    assert buffer.getvalue() == "welcome\nhello queue\n> hello ada\n> bye"
    assert seen == [("greet queue", False), ("greet ada", False), ("eof", True)]
    shell.run_all([words_of(["put", "A", "B C"]), "greet last", "del a"])
    assert other.get("a").value == b"b c"


def test_the_example_of_the_guide_at_a_terminal(
    real: RealCluster, other: Client, tmp_path: Path
) -> None:
    other.put("colour", "red")
    asking = "    def do_name(self, _):\n        print(input('name? ').upper())\n\n    def do_greet"
    program = block("guides/use/shell.md", "class MyShell").text.replace("    def do_greet", asking)
    settings = clean_environment() | {
        "RAFTUDP_SERVERS": real.servers,
        "RAFTUDP_KEY_FILE": str(real.key_file),
        "HOME": str(tmp_path),
        "TERM": "xterm",
    }
    with TerminalProcess(
        sys.executable, ["-c", program], env=settings, encoding="utf-8", timeout=4 * TIMEOUT_S
    ) as terminal:
        for prompt, keys, answer in (
            ("raftudp> ", "gre\tA\t\r", "hello Ada .*red"),
            ("raftudp> ", "help\r", "Say hello."),
            ("raftudp> ", "name\r", "\n"),
            ("name? ", "grace\r", "GRACE"),
            ("raftudp> ", "sta\r", "leader"),
            ("raftudp> ", "\x04", pexpect.EOF),
        ):
            terminal.expect_exact(prompt)
            terminal.send(keys)
            terminal.expect(answer)
        assert terminal.wait() == 0


def test_commands_use_the_client_that_the_shell_names(other: Client, tmp_path: Path) -> None:
    with RealCluster(tmp_path, 1) as cluster, cluster.client(timeout=TIMEOUT_S) as second:
        shell = Shell(other)
        for client in (other, second):
            client.put("a", "1")
        first_servers = printed(shell, "servers")
        shell.client = None
        assert printed(shell, "del a") == "" and shell.exit_status == 1
        shell.client = second
        printed(shell, "del a")
        assert other.get("a") and not second.get("a")
        assert first_servers != printed(shell, "servers") == printed(Shell(second), "servers")


def test_ctrl_c_ends_the_queued_lines_and_the_script(other: Client) -> None:
    class Queueing(Shell):
        def do_play(self, _: str) -> None:
            self.cmdqueue += ["wait", "put a 1"]

        def do_wait(self, _: str) -> None:
            raise KeyboardInterrupt

    shell = Queueing(other)
    shell.run_all(["play", "put a 2"])
    assert other.get("a") is None and not shell.cmdqueue and shell.exit_status


def test_errors_follow_standard_error(other: Client) -> None:
    shell = Shell(other)
    with redirect_stderr(io.StringIO()) as errors:
        shell.onecmd("nonsense")
    assert "nonsense" in errors.getvalue()


def test_parseline_names_each_spelling_of_a_write(other: Client) -> None:
    names = {Shell(other).parseline(f"{word} a 1")[0] for word in ("PUT", "pu", "write")}
    assert names == {"put"}


def test_typed_lines_continue_in_spite_of_stop_on_error(other: Client) -> None:
    Shell(other).run_all(["statsu", "put a 1"], is_typed=True, stop_on_error=True)

    assert other.get("a")
