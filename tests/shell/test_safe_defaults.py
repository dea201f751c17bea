"""Empty input, a failed command of a script and a line that a terminal has cut lose no data."""

import codecs
import io
import json
import os
import socket
import termios
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread
from unittest import mock

import pytest
from click.testing import CliRunner

from raftudp import Client
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.program.shell_program import main
from raftudp_shell.shell import Shell
from tests.in_memory_blocking_client import connect
from tests.in_memory_cluster import one_replica
from tests.shell.clusters import values_of, with_keys
from tests.shell.running import Captured, context_for, printed, run, run_commands, run_piped

CTRL_D = "\x04"
LONG = "x" * 5_000


@pytest.fixture
def server() -> Iterator[str]:
    """The address of a server that never answers."""
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{silent.getsockname()[1]}"


def errors_of(capsys: Captured) -> str:
    return " ".join(capsys.readouterr().err.split())


# ---- empty input


@pytest.mark.parametrize("data", [b"", codecs.BOM_UTF8, codecs.BOM_UTF16_LE])
@pytest.mark.parametrize("file", ["-", "empty"])
@pytest.mark.parametrize("command", ["put a", "set a", "submit write a", "call", "ask"])
def test_empty_input_is_refused(
    capsys: Captured,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    command: str,
    file: str,
    data: bytes,
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("empty").write_bytes(data)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
    cluster = with_keys({b"a": b"old"})

    status = run_commands(cluster, f"{command} --file {file}")

    assert (status, cluster.value(b"a")) == (ExitStatus.FAILED, b"old")
    assert "add --allow-empty" in errors_of(capsys)


@pytest.mark.parametrize("line", ["put a ''", f"put a --file {os.devnull} --allow-empty"])
def test_an_empty_value_can_be_asked_for(capsys: Captured, line: str) -> None:
    cluster = with_keys({b"a": b"old"})

    assert run(cluster, line) is ExitStatus.DONE
    assert values_of(cluster) == {b"a": b""}
    assert errors_of(capsys) == ""


# ---- errors in scripts


@pytest.mark.parametrize(
    ("line", "status"),
    [
        (f"export --file {os.devnull}/keys", ExitStatus.FAILED),
        ("get absent --raw", ExitStatus.FAILED),
        ("statsu", ExitStatus.WRONG_USAGE),
    ],
)
def test_a_script_ends_at_its_first_error(capsys: Captured, line: str, status: ExitStatus) -> None:
    """An unmet condition before it has the status 1 too, and does not hide the error."""
    script = f"put a 2 --new\n{line}\n\ndel a\n"

    assert run_piped(script.encode(), a=b"1") == (status, {b"a": b"1"})
    errors = errors_of(capsys)
    assert "nothing was run from line 4 on" in errors and "add --keep-going" in errors


@pytest.mark.parametrize(
    "line",
    [
        "put a 2 --new",
        "submit compare a 0 2",
        "submit transaction 'absent a' 'write a 2'",
    ],
)
def test_an_unmet_condition_does_not_end_a_script(line: str) -> None:
    script = f"{line}\nput b 2\n"

    assert run_piped(script.encode(), a=b"1") == (ExitStatus.FAILED, {b"a": b"1", b"b": b"2"})


@pytest.mark.parametrize("options", [[], ["--keep-going"]])
def test_only_keep_going_runs_a_command_after_an_error(server: str, options: list[str]) -> None:
    arguments = ["--servers", server, *options, "-c", "statsu", "-c", "help exit"]

    result = CliRunner().invoke(main, arguments)

    assert result.exit_code == ExitStatus.WRONG_USAGE
    assert ("leave the shell" in result.stdout) == bool(options)
    assert ("--keep-going" in result.stderr) != bool(options)


def test_keep_going_contradicts_stop_on_error(server: str) -> None:
    options = ["--servers", server, "--keep-going", "--stop-on-error"]

    result = CliRunner().invoke(main, [*options, "help"])

    assert (result.exit_code, result.stdout) == (ExitStatus.WRONG_USAGE, "")
    assert "leave out one of them" in result.stderr


def test_an_error_of_the_last_command_needs_no_advice(capsys: Captured) -> None:
    run_commands(one_replica(), "put a 1", "statsu")

    assert "nothing was run" not in errors_of(capsys)


@pytest.mark.parametrize("is_open", [False, True])
def test_a_pipe_needs_the_advice_only_if_more_can_arrive(capsys: Captured, is_open: bool) -> None:
    reader, writer = os.pipe()
    os.write(writer, b"statsu\n")

    with os.fdopen(reader) as pipe, os.fdopen(writer, "w") as end, mock.patch("sys.stdin", pipe):
        if not is_open:
            end.close()
        run_commands(one_replica())

    assert ("add --keep-going" in errors_of(capsys)) == is_open


@pytest.mark.parametrize("keep_going", [False, True])
@pytest.mark.parametrize("script", ["statsu\nput a 1\n", "play\n"])
def test_the_script_of_a_subclass_ends_at_an_error(
    client: Client, capsys: Captured, script: str, keep_going: bool
) -> None:
    class Playing(Shell):
        def do_play(self, _arguments: str) -> None:
            self.cmdqueue += ["statsu", "put a 1"]

    output = Output()
    shell = Playing.with_context(context_for(client, output=output), output)
    shell.stdin = io.StringIO(script)
    shell.keep_going = keep_going

    shell.cmdloop()

    assert (client.get("a") is not None) == keep_going
    assert ("stopped at the first failure" in errors_of(capsys)) != keep_going


# ---- lines that a terminal cuts


@contextmanager
def pasted(text: str, *, is_line_mode: bool = True) -> Iterator[None]:
    """Make standard input a terminal into which `text` is pasted."""
    keyboard, descriptor = os.openpty()
    settings = termios.tcgetattr(descriptor)
    settings[tty.LFLAG] &= ~termios.ECHO
    if not is_line_mode:
        settings[tty.LFLAG] &= ~termios.ICANON
    termios.tcsetattr(descriptor, termios.TCSANOW, settings)

    def paste() -> None:
        with suppress(OSError):  # the shell has ended
            os.write(keyboard, text.encode())

    writer = Thread(target=paste)
    writer.start()
    try:
        with os.fdopen(descriptor, encoding="utf-8") as terminal, mock.patch("sys.stdin", terminal):
            yield
    finally:
        writer.join()
        os.close(keyboard)


@pytest.mark.parametrize("value", ["x" * 4_089, LONG, "ä" * 3_000], ids=len)
def test_a_cut_line_fails_as_one_command(capsys: Captured, value: str) -> None:
    cluster = one_replica()

    with pasted(f"put a {value}\nput b 2\nexit\n"):
        status = run_commands(cluster, as_json=True)

    first, second = map(json.loads, capsys.readouterr().out.splitlines())
    assert (status, values_of(cluster)) == (ExitStatus.WRONG_USAGE, {b"b": b"2"})
    assert "4,095 bytes" in first["error"] and second["outcome"] == "done"


@pytest.mark.parametrize(("length", "is_line_mode"), [(4_088, True), (5_000, False)])
def test_a_line_that_is_not_cut_runs(length: int, is_line_mode: bool) -> None:
    cluster = one_replica()

    with pasted(f"put a {'x' * length}\nexit\n", is_line_mode=is_line_mode):
        status = run_commands(cluster)

    assert (status, values_of(cluster)) == (ExitStatus.DONE, {b"a": b"x" * length})


@pytest.mark.parametrize("command", ["put a --file -", "import - --format env --yes"])
def test_a_cut_line_of_a_file_is_refused(capsys: Captured, command: str) -> None:
    cluster = one_replica()

    with pasted(f"a=1\nb={LONG}\nc=3\n{CTRL_D}"):
        status = run_commands(cluster, command)

    assert (status, values_of(cluster)) == (ExitStatus.FAILED, {})
    assert "4,095 bytes" in errors_of(capsys)


def test_an_import_leaves_a_worker_its_claim(capsys: Captured, tmp_path: Path) -> None:
    """Without its lease, another worker would delete the claim and run the job at the same time."""
    keys = {"q/claims/1": "same", "q/claims/2": "older", "insurance/claims/3": "same"}
    path = tmp_path / "f"
    path.write_text(json.dumps(keys))
    with connect(one_replica()) as client:
        client.transact(put={"q/running/1": "", "q/running/2": ""})
        lease = client.grant_lease(60)
        for key in keys:
            client.put(key, "same", lease=lease)

        printed(capsys, client, f"import '{path}' --yes --permanent")
        assert [client.lifetime(key) is not None for key in keys] == [True, True, False]
