"""The prompt in a terminal emulator, with a real replica."""

import fcntl
import os
import re
import shlex
import signal
import socket
import stat
import subprocess
import sys
import termios
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from raftudp import Client
from raftudp.testing import LocalCluster
from tests.suites.integration.emulator import PROMPT, Emulator, marked, unmarked
from tests.suites.integration.prompt_picture import PICTURE, picture
from tests.suites.integration.up_process import environment, wait_until_gone

pytestmark = pytest.mark.local_cluster(replicas=1)
OF_REVERT = " [--keep-lease] [--permanent] [--ttl TIME] ..."
UP = "\x1b[A"
DOWN = "\x1b[B"
LEFT = "\x1b[D"
BACKSPACE = "\x7f"
CTRL_A, CTRL_C, CTRL_D, CTRL_R, CTRL_U, CTRL_Z = "\x01\x03\x04\x12\x15\x1a"
SHELL = (sys.executable, "-m", "raftudp_shell")
LARGEST_VALUE = 1536 * 1024
Open = Callable[..., Emulator]
Paste = Callable[[str], str]


@pytest.fixture(scope="module")
def client(local: LocalCluster) -> Iterator[Client]:
    with local.client() as client:
        client.put("fruit/apple", "1")
        client.put("fruit/pear", "2")
        yield client


@pytest.fixture
def settings(local: LocalCluster, client: Client, tmp_path: Path) -> dict[str, str]:
    return environment(tmp_path) | {
        "HOME": str(tmp_path),
        "INPUTRC": "",
        "NO_COLOR": "",
        "RAFTUDP_SERVERS": ",".join(map("=".join, local.addresses.items())),
        "RAFTUDP_KEY_FILE": str(local.key_file),
    }


@pytest.fixture
def shell(settings: dict[str, str]) -> Iterator[Open]:
    """Opens a window, and waits for the first prompt."""

    def opened(variables: dict[str, str] | None = None, **options: Any) -> Emulator:
        window = Emulator(SHELL, settings | (variables or {}), **options)
        stack.callback(window.close)
        window.run("")
        return window

    with ExitStack() as stack:
        yield opened


def stored(client: Client, key: str) -> str | None:
    item = client.get(key)
    return item and item.value.decode(errors="surrogateescape")


def with_crlf(text: str) -> str:
    return text.replace("\n", "\r\n")


@pytest.mark.parametrize("paste", [marked, unmarked, with_crlf])
def test_pasted_values_are_stored_exactly(shell: Open, client: Client, paste: Paste) -> None:
    """Tabs, lines, wide characters and invalid bytes, in short values and in the largest one."""
    window = shell()
    largest = ("a\tline of 20 bytes \n" * 40_000).ljust(LARGEST_VALUE, "x")
    for value in ("a\tb\t", "\tall:\t\n\n\tdel x \n", "日本\té \udcff?", largest):
        window.run(paste(f'put pasted "{value}"\n'))
        is_equal = stored(client, "pasted") == value  # a diff would take minutes
        assert is_equal, value[:30]
    window.run(paste(f"put 'fruit/a\tb' {paste.__name__}\n"))
    assert stored(client, "fruit/a\tb") == paste.__name__
    client.delete("fruit/a\tb")
    window.run(paste("submit transaction \"write pasted 'a\t\nb'\"\n"))
    assert stored(client, "pasted") == "a\t\nb"
    assert "unexpected argument" in window.run(paste("put pasted a\tb\n"))


def test_a_paste_between_quotes(shell: Open, client: Client) -> None:
    """Its control characters are no keys. A value that is larger than the screen can be edited."""
    window = shell()
    value = "a\x03\x04\x13\x1a\x1b[A\x7f\n" + "line\n" * 50
    window.expect(f"put edited ''{LEFT}{marked(value)}", "    ...> line", "    ...> '")
    window.expect(f"ab{BACKSPACE}c", "    ...> line", "    ...> ac'")
    window.run("\r")
    assert stored(client, "edited") == f"{value}ac"


@pytest.mark.parametrize("paste", [marked, with_crlf])
def test_pasted_commands_run_in_order(shell: Open, client: Client, paste: Paste) -> None:
    """Each needs the result of the previous one. A question takes its answer from the paste."""
    lines = ["put gone/a 1", "del --prefix gone/\nyes", "put count 0", f"put long {'x' * 9000}"]
    lines += [f"submit compare count {number} {number + 1}" for number in range(200)]
    window = shell()
    output = window.run(paste("\n".join([*lines, ""])), len(lines))
    assert [stored(client, key) for key in ("count", "gone/a", "long")] == ["200", None, "x" * 9000]
    assert output.count("submit compare") == 200
    assert window.end(CTRL_D) == 0


def test_a_pasted_byte_order_mark(shell: Open, client: Client) -> None:
    """Before a command it is ignored, as in a pipe. In a value it is kept."""
    shell().run(marked("\ufeffput mark '\ufeff'\n"))
    assert stored(client, "mark") == "\ufeff"


def test_ctrl_c_drops_the_rest_of_a_paste(shell: Open, client: Client) -> None:
    """The commands after the interrupted one do not run. It works also directly after Enter."""
    window = shell()
    window.type_until(marked("watch fruit/\nput late 1\n"), lambda: b"pear" in window.output)
    window.run(CTRL_C)
    window.run(f"watch\r{CTRL_C}")
    assert window.end("exit\r") == 0
    assert stored(client, "late") is None


@pytest.mark.parametrize(("term", "echo"), [("xterm", True), ("dumb", True), ("xterm", False)])
def test_scripts_get_plain_text(shell: Open, term: str, echo: bool) -> None:
    """The echo, the result and one prompt, as with readline. Also if the line is long."""

    def without_spinner() -> None:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 2)

    window = shell({"TERM": term}, echo=echo, preexec_fn=without_spinner)
    for line in ("get fruit/pear --raw", f"get {' ' * 100} fruit/pear --raw"):
        echoed = f"{line}\r\n" if echo else ""
        assert window.run(f"{line}\n") == f"{echoed}2\r\n{PROMPT}"
    assert window.run("ge\tfruit/pear --ra\t\n").endswith(f"2\r\n{PROMPT}")
    assert window.output.count(b"raftudp>") == 4


@pytest.mark.parametrize(
    ("line", "value"),
    [("put typed --file /dev/stdin", "typed=b\n"), ("import /dev/tty --format env --yes", "b")],
)
def test_the_terminal_as_a_file(shell: Open, client: Client, line: str, value: str) -> None:
    """Backspace, Enter and Ctrl-D work as for `cat`."""
    window = shell()
    window.type_until(f"{line}\r", lambda: b"\x1b[?2004l" in window.output)
    window.run(f"typed=a{BACKSPACE}b\r{CTRL_D}")
    assert stored(client, "typed") == value


def test_a_dumb_terminal(shell: Open) -> None:
    """Editing, Tab and the history work without escape sequences."""
    window = shell({"TERM": "dumb"})
    window.expect("get fruit/xx", f"{PROMPT}get fruit/xx")
    window.expect(BACKSPACE * 2, f"{PROMPT}get fruit/")
    window.complete("  fruit/apple", "  fruit/pear", f"{PROMPT}get fruit/")
    window.run("pear\r")
    window.expect(UP, f"{PROMPT}get fruit/pear")
    assert window.end(CTRL_U + CTRL_D) == 0
    assert b"\x1b" not in window.output


def test_hints_and_the_menu(shell: Open) -> None:
    """They disappear after Enter. The arrow keys select from the menu."""
    window = shell()
    window.expect("revert", f"{PROMPT}revert KEY REVISION{OF_REVERT}")
    window.expect(" a ", f"{PROMPT}revert a REVISION{OF_REVERT}")
    window.expect(
        f"{CTRL_U}w\t",
        f"{PROMPT}w",
        "  watch  keys and their changes, until Ctrl-C",
        "  why    why the cluster fails, and what to do",
    )
    window.expect(
        f"{CTRL_U}get a --r\t",
        "  --raw         print the value only, byte for byte",
        "  --revision N  as it was at this revision",
    )
    window.expect(f"{CTRL_U}status s\t", f"{PROMPT}status ss-0 [--live]")
    window.expect(f"{CTRL_U}history fr", f"{PROMPT}history fr")
    window.complete("  fruit/apple", "  fruit/pear")
    window.expect(
        f"{DOWN}{DOWN}\r--raw{CTRL_A}\x1bdget\r", f"{PROMPT}get fruit/pear --raw", "2", "raftudp>"
    )
    window.type_until("\t", lambda: window.rows[-1].startswith("  1-12 of"))
    window.type_until("\t", lambda: window.rows[-1].startswith("  13-24 of"))


def test_escape_closes_the_menu_and_the_search(shell: Open) -> None:
    """The next letter is text, and not a key with Alt."""
    window = shell()
    window.type_until("w\t", lambda: window.rows[-1].startswith("  why"))
    window.expect("\x1b", f"{PROMPT}w")
    window.expect(f"d{CTRL_R}", "(reverse-i-search)`': wd")
    window.expect("\x1b", f"{PROMPT}wd")
    window.expect("b", f"{PROMPT}wdb")


def test_typing_goes_on_without_a_cluster(shell: Open) -> None:
    """Tab gets no answer. The keys after it are shown, and commands are still completed."""
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        window = shell({"RAFTUDP_SERVERS": f"ss-0=127.0.0.1:{silent.getsockname()[1]}"})
        window.expect("history a\t", f"{PROMPT}history a")
        window.expect("bc", f"{PROMPT}history abc")
        assert window.end(f"{CTRL_U}exi\t\r") == 0


def test_size_zero_then_a_narrow_window_without_colours(shell: Open) -> None:
    """Lines wrap, also at a wide character. Hints and help are shortened."""
    window = shell({"NO_COLOR": "1"}, size=(0, 0))
    window.expect("revert", f"{PROMPT}revert KEY REVISION{OF_REVERT}")
    window.run(f"{CTRL_U}clear\r")
    window.expect("", "raftudp>")
    window.process.setwinsize(24, 20)
    window.screen.resize(24, 20)
    window.expect("w\t", f"{PROMPT}w", "  watch  keys ...", "  why    why ...")
    window.expect(f"{CTRL_U}history abc", f"{PROMPT}history abc")
    window.expect("日本", f"{PROMPT}history abc", "日本")
    window.expect(f"{CTRL_A}  ", f"{PROMPT}  history a", "bc日本")
    assert len(window.rows) == 2
    assert not re.search(rb"\x1b\[[349]\dm", window.output)


def test_the_prompt_survives_a_wrong_cursor_position(shell: Open) -> None:
    """Terminals differ in the width of emoji, and in what a resize does to the line."""
    window = shell()
    window.expect("revert ab", f"{PROMPT}revert ab REVISION{OF_REVERT}")
    window.screen.cursor_back(4)
    window.expect(BACKSPACE, f"{PROMPT}revert a REVISION{OF_REVERT}")
    window.screen.erase_in_line(2)
    window.process.setwinsize(24, 75)
    window.expect("c", f"{PROMPT}revert ac REVISION{OF_REVERT}")


def test_search_and_entries_of_several_lines(shell: Open, client: Client) -> None:
    """Enter runs what Ctrl-R has found, also in the next session."""
    shell().run("history first\rput poem 'one\rtwo'\rhistory last\r", 3)
    client.delete("poem")
    window = shell()
    window.expect(UP * 3, f"{PROMPT}history first")
    window.run(CTRL_C)
    window.expect(f"{CTRL_R}two", "(reverse-i-search)`two': put poem 'one", "    ...> two'")
    window.run("\r")
    assert stored(client, "poem") == "one\ntwo"
    window.expect(f"{CTRL_R}hist{CTRL_R}", "(reverse-i-search)`hist': history first")
    window.run(CTRL_C)
    assert "fruit/pear = 2" in window.run("get fruit/pear\r")


def test_two_shells_share_the_history(shell: Open, tmp_path: Path) -> None:
    """Each line is saved at once, unless it begins with a space."""
    first = shell()
    second = shell()
    for window, line in ((first, "get a"), (second, "get b"), (first, " get x"), (first, "get c")):
        window.run(f"{line}\r")
    first.close()
    second.end(CTRL_D)
    assert (tmp_path / "raftudp" / "history").read_text() == "get a\nget b\nget c\n"


@pytest.mark.parametrize("kind", [stat.S_IFCHR, stat.S_IFIFO], ids=["device", "fifo"])
def test_a_history_that_is_linked_to_a_device(shell: Open, tmp_path: Path, kind: int) -> None:
    """The device keeps its mode, and the arrow keys work in the session."""
    device = tmp_path / "null"
    link = tmp_path / "raftudp" / "history"
    try:
        os.mknod(device, kind, os.makedev(1, 3))
    except PermissionError:
        pytest.skip("only root can make a device")
    device.chmod(0o666)
    link.parent.mkdir()
    link.symlink_to(device)
    window = shell()
    assert window.run(f"get fruit/pear\r{UP}\r", 2).count("pear = 2") == 2
    assert window.end(CTRL_D) == 0
    assert link.is_symlink() and device.stat().st_mode == kind | 0o666


def test_a_history_that_stays_locked(shell: Open, tmp_path: Path) -> None:
    """Another shell may have been suspended while it had the lock."""
    path = tmp_path / "lines"
    path.write_text("get fruit/pear\n")
    with path.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        window = shell({"RAFTUDP_HISTORY_FILE": str(path)})
        output = window.run(f"{UP} \r")
    assert "fruit/pear = 2" in output and "the history is not saved" in output
    window.run("get a\r")
    assert path.read_text() == "get fruit/pear\nget a\n"


def test_the_keys_of_vi(shell: Open, tmp_path: Path) -> None:
    """`~/.inputrc` chooses them. Ctrl-R works there too."""
    (tmp_path / ".inputrc").write_text("set editing-mode vi\n")
    window = shell({"INPUTRC": str(tmp_path / ".inputrc")})
    for keys in ("del fruit/pear\x1b0cwget\r", "\x1bk\r", f"{CTRL_R}pear\r"):
        assert "fruit/pear = 2" in window.run(keys)
    for cut in (CTRL_U, "\x17"):
        assert "fruit/pear = 2" in window.run(f"fruit/pear{cut}get \x19\r")


@pytest.mark.parametrize("paste", [marked, unmarked])
def test_a_pasted_script_may_have_comments(shell: Open, paste: Paste) -> None:
    window = shell()
    script = "#!/usr/bin/env raftudp-shell\n  # what's this?\n\n\tget fruit/pear\nexit\n"
    assert window.end(paste(script)) == 0
    assert b"fruit/pear = 2" in window.output


def test_a_silent_pod_need_not_be_started(shell: Open) -> None:
    """`stop` has just said that Kubernetes does this."""
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        servers = f"ss-0=127.0.0.1:{silent.getsockname()[1]}"
        window = shell({"RAFTUDP_SERVERS": servers, "KUBERNETES_SERVICE_HOST": "127.0.0.1"})
        assert "Kubernetes starts" in window.run("status ss-0\r")


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_signals(shell: Open, number: int) -> None:
    """SIGINT clears the line. The others end the shell, which restores the terminal."""
    window = shell()
    window.expect("revert", f"{PROMPT}revert KEY REVISION{OF_REVERT}")
    window.process.kill(signal.SIGINT)
    window.expect("", f"{PROMPT}revert", "raftudp>")
    window.process.kill(number)
    assert window.end() == 0
    assert window.output.endswith(b"\x1b[?2004l")
    assert termios.tcgetattr(window.process.child_fd)[3] & termios.ICANON


def test_a_closed_terminal_without_a_signal(settings: dict[str, str], client: Client) -> None:
    """The shell ends quietly, and does not run the unfinished line."""
    ours, theirs = os.openpty()
    with subprocess.Popen(
        SHELL, env=settings, stdin=theirs, stdout=theirs, stderr=subprocess.PIPE
    ) as process:
        os.close(theirs)
        try:
            with os.fdopen(ours, "r+b", buffering=0) as terminal:
                output = b""
                for keys, text in ((b"", b"raftudp> "), (b"put half 1", b"half 1")):
                    terminal.write(keys)
                    while text not in output:
                        output += terminal.read(1000)
            assert wait_until_gone([process.pid]) == []
        finally:
            process.kill()
        assert process.communicate()[1] == b""
    assert stored(client, "half") is None


def test_in_a_shell_with_job_control(settings: dict[str, str]) -> None:
    """Ctrl-Z and `fg` work at the prompt and in a command. The line after `exit` goes to bash."""
    with closing(Emulator(["bash", "--norc"], settings | {"PS1": "$ "})) as window:
        window.expect("", "$")
        window.run(f"{shlex.join(SHELL)}\r")
        window.expect("watch fruit/", f"{PROMPT}watch fruit/ [--count N] [--changes]")
        window.expect(CTRL_Z, "$")
        window.expect("fg\r", f"{PROMPT}watch fruit/ [--count N] [--changes]")
        window.type_until("\r", lambda: b"pear" in window.output)
        window.expect(CTRL_Z, "$")
        start = len(window.output)
        window.type_until("fg\r", lambda: b"\x1b[?2004h" in window.output[start:])
        window.run(CTRL_C)
        window.expect("exit\recho $((6 * 7))\r", "42", "$")


@pytest.mark.parametrize("words", ["del --prefix fruit/", "-c 'get a'", "< /dev/null"])
def test_only_the_prompt_loads_the_library(settings: dict[str, str], words: str) -> None:
    """A single command does not, also if it asks a question."""
    line = f"PYTHONPROFILEIMPORTTIME=1 {shlex.join(SHELL)} {words}"
    with closing(Emulator(["sh", "-c", line], settings)) as window:
        window.end("no\r")
    assert (b"nothing was changed" in window.output) is words.startswith("del")
    assert b"cbor2" in window.output
    assert not re.search(rb"prompt_toolkit|readline", window.output)


def test_the_picture_is_up_to_date(tmp_path: Path) -> None:
    """If not, run `python -m tests.suites.integration.prompt_picture`. Revisions may differ."""
    made, kept = (re.sub(r"[\d ]+", " ", text) for text in (picture(tmp_path), PICTURE.read_text()))
    assert made == kept
