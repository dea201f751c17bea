"""A program waits for standard streams that another process has made non-blocking."""

import fcntl
import os
import pty
import struct
import subprocess
import sys
import termios
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from tests.operations.administration.backup_source import ITEMS, Source, backed_up

ROOT = Path(__file__).parents[3]
PAUSE_S = 0.2
"""Time for a faulty program to go wrong. A correct one passes with any pause."""
IMPORTS = """
import os, sys
from raftudp.common.standard_streams import run_guarded
from raftudp.common.waiting_files import without_waiting
"""


def guarded(*lines: str) -> list[str]:
    """The arguments with which Python runs these lines as one of raftudp's programs."""
    body = "".join(f"    {line}\n" for line in lines)
    return ["-c", f"{IMPORTS}\ndef main():\n{body}    sys.exit(0)\nrun_guarded(main, 'test')"]


def start(arguments: list[str], **streams: int) -> subprocess.Popen[bytes]:
    environment = {name: text for name, text in os.environ.items() if "RAFTUDP" not in name}
    environment["PYTHONPATH"] = f"{ROOT}:{ROOT / 'shell'}"
    return subprocess.Popen(
        [sys.executable, *arguments],
        env=environment,
        stdin=streams.get("stdin", subprocess.DEVNULL),
        stdout=streams.get("stdout", subprocess.PIPE),
        stderr=streams.get("stderr"),
    )


def waiting_bytes(descriptor: int) -> int:
    (count,) = struct.unpack("i", fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)))
    return int(count)


def pause_after(process: subprocess.Popen[bytes], condition: Callable[[], object]) -> None:
    while process.poll() is None and not condition():
        time.sleep(0.01)
    with suppress(subprocess.TimeoutExpired):
        process.wait(PAUSE_S)


def output_for(arguments: list[str], first: bytes, second: bytes) -> bytes:
    """Run Python with a non-blocking input that pauses between two parts."""
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    os.write(writer, first)

    with start(arguments, stdin=reader) as process:
        pause_after(process, lambda: not waiting_bytes(reader))
        was_blocking = os.get_blocking(reader)
        os.write(writer, second)
        os.close(writer)
        output, _ = process.communicate()

    os.close(reader)
    assert not was_blocking
    assert process.returncode == 0
    return output


@pytest.mark.parametrize(
    "lines",
    [
        ["print(sys.stdin.read())"],
        ["print(sys.stdin.readline())"],
        ["print(sys.stdin.buffer.read(100).decode())"],
        [
            "from raftudp.common.user_text import read_lines",
            "print(*read_lines(sys.stdin.buffer))",
        ],
        [
            "from contextlib import nullcontext",
            "from raftudp_shell.running.value_files import input_once, read_value",
            "print(read_value('-', input_once(), print, nullcontext, nullcontext).decode())",
        ],
        [
            "from raftudp.common.user_files import read_limited",
            "print(read_limited('/dev/stdin', 100).decode())",
        ],
        ["from raftudp.cli.access import _read_password", "print(_read_password())"],
        ["from raftudp.cli.logs import _open", "print(_open('-').read().decode())"],
    ],
    ids=["all", "answer", "bytes", "script", "value", "/dev/stdin", "password", "logs"],
)
def test_a_pause_is_not_the_end_of_the_input(lines: list[str]) -> None:
    output = output_for(guarded(*lines), b"del --prefix app/", b"old/")

    assert output == b"del --prefix app/old/\n"


def own_shell(preparation: str) -> list[str]:
    """The arguments with which Python runs a user's shell, after that has read one line itself."""
    program = f"""
import sys
from unittest.mock import MagicMock
from raftudp import InvalidRequest
from raftudp_shell.shell import Shell

class MyShell(Shell):
    prompt = intro = ""
    def do_echo(self, text):
        print(text)
    def do_fail(self, text):
        raise InvalidRequest('no')

{preparation}
input()
MyShell(MagicMock(epoch=None)).cmdloop()
"""
    return ["-c", program]


def test_a_shell_in_a_users_program_waits_for_the_whole_line() -> None:
    assert output_for(own_shell(""), b"first\necho app/", b"old/\n") == b"app/old/\n"


@pytest.mark.parametrize(
    "preparation",
    [
        "sys.stdin.reconfigure(errors='strict')",
        "sys.stdin.reconfigure(errors='surrogateescape')",
        "sys.stdin = open(0, errors='replace', closefd=False)",
    ],
)
def test_a_shell_in_a_users_program_waits_inside_a_character(preparation: str) -> None:
    arguments = own_shell(f"{preparation}\nsys.stdout.reconfigure(errors='strict')")

    output = output_for(arguments, b"first\necho 5\xe2\x82", b"\xac\necho last")

    assert output == "5€\nlast\n".encode()


def test_a_failed_script_is_reported_although_half_a_character_waits() -> None:
    reader, writer = os.pipe()
    os.write(writer, b"first\nfail\necho 5\xe2\x82")
    arguments = own_shell("sys.stdin.reconfigure(errors='strict')")

    _, errors = start(arguments, stdin=reader, stderr=subprocess.PIPE).communicate()

    os.close(reader)
    os.close(writer)
    assert b"nothing was run after line 1" in errors


def test_a_question_in_a_users_program_waits_for_the_whole_answer() -> None:
    program = """
import sys
from raftudp_shell.printing.output import Output
from raftudp_shell.printing.questions import Question

print(Output().ask(sys.stdin, Question("continue? ", "y")))
"""
    assert output_for(["-c", program], b"y", b"ikes\n") == b"yikes\n"


def test_a_backup_with_a_pause_is_read_whole(tmp_path: Path) -> None:
    backed_up(Source(), tmp_path / "saved")
    data = (tmp_path / "saved").read_bytes()

    output = output_for(["-m", "raftudp", "inspect", "-", "--json"], data[:100], data[100:])

    assert f'"keys": {len(ITEMS)}'.encode() in output


def test_looking_ahead_neither_waits_nor_changes_the_flag() -> None:
    reader, writer = os.pipe()
    os.write(writer, b"arrived")
    arguments = guarded(
        "with without_waiting(sys.stdin):",
        "    print(sys.stdin.buffer.read1(), sys.stdin.buffer.read1(), os.get_blocking(0))",
    )

    output, _ = start(arguments, stdin=reader).communicate()

    os.close(reader)
    os.close(writer)
    assert output == b"b'arrived' b'' True\n"


def test_a_script_at_a_terminal_waits_for_its_next_line() -> None:
    keyboard, terminal = pty.openpty()
    os.set_blocking(terminal, False)
    arguments = guarded(
        "from raftudp_shell.printing.output import Output",
        "from raftudp_shell.reading.terminal_script import TerminalScript",
        "script = TerminalScript(sys.stdin, Output())",
        "print(script.read1(), flush=True)",
        "print(script.read1())",
    )
    os.write(keyboard, b"first\n")

    with start(arguments, stdin=terminal) as process:
        assert process.stdout is not None
        first = process.stdout.readline()
        pause_after(process, lambda: True)
        os.write(keyboard, b"second\n")
        second = process.stdout.read()

    os.close(keyboard)
    os.close(terminal)
    assert (first, second) == (b"b'first\\n'\n", b"b'second\\n'\n")


@pytest.mark.parametrize("name", ["stdout", "stderr"])
@pytest.mark.parametrize("piece_bytes", [100, 300_000])
def test_a_slow_reader_gets_all_output(name: str, piece_bytes: int) -> None:
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    arguments = guarded(
        "text = ''.join(f'{number:06}' for number in range(50_000))",
        f"for at in range(0, len(text), {piece_bytes}):",
        f"    print(text[at : at + {piece_bytes}], end='', file=sys.{name}, flush=True)",
    )

    with start(arguments, **{name: writer}) as process, os.fdopen(reader, "rb") as pipe:
        pause_after(process, lambda: waiting_bytes(reader))
        was_blocking = os.get_blocking(writer)
        os.close(writer)
        output = pipe.read()

    assert not was_blocking
    assert process.returncode == 0
    assert output == b"".join(b"%06d" % number for number in range(50_000))
