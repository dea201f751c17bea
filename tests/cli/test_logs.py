"""`raftudp logs`, with files and with a pipe."""

import gzip
import json
import os
import pty
import shlex
import shutil
import signal
import sys
import termios
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen, run

import pytest
from click.testing import CliRunner

from raftudp.cli import log_places
from raftudp.cli.log_places import has_up_moved
from raftudp.cli.main import main
from raftudp.common.connection import recorded
from raftudp.server.runtime.log.loggers import new_logger
from raftudp.server.runtime.setting import LogFormat
from tests.timeline.example_logs import line


@pytest.mark.parametrize("log_format", [LogFormat.JSON, LogFormat.TEXT])
def test_files_are_merged(tmp_path: Path, log_format: LogFormat) -> None:
    new = tmp_path / "new"
    old = tmp_path / "old.gz"
    with new.open("wb") as file:
        new_logger(log_format, "info", file.fileno()).info("a", server="ss-0", message="Now.", b=1)
    old.write_bytes(gzip.compress(line(1, server="ss-1").encode()))
    done = CliRunner().invoke(main, ["logs", str(new), str(old)])
    assert [row[14:] for row in done.stdout.splitlines()[1::2]] == ["ss-1  At 1.", "ss-0  Now."]


@pytest.mark.parametrize(
    ("content", "error"),
    [
        (None, "`raftudp log NAME`"),
        (None, "`raftudp logs` alone shows all replicas"),
        (b"", "needs -i"),
        (b"\x1f\x8b\x08", "be read to its end"),
    ],
)
def test_errors(tmp_path: Path, content: bytes | None, error: str) -> None:
    if content is not None:
        (tmp_path / "log").write_bytes(content)
    done = CliRunner().invoke(main, ["logs", str(tmp_path / "log")])
    assert done.exit_code == 1 and error in done.stderr


def test_a_pipe_is_followed_until_ctrl_c() -> None:
    command = [sys.executable, "-m", "raftudp", "logs"]
    with Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as process:
        assert process.stdin and process.stdout and process.stderr
        print(line(1, timestamp="2999-01-01T00:00:00Z"), file=process.stdin, flush=True)
        assert "2999-01-01" in process.stdout.readline()
        process.send_signal(signal.SIGINT)
        assert (process.wait(), process.stderr.read()) == (130, "")


def test_a_log_with_only_routine_is_no_error(tmp_path: Path) -> None:
    (tmp_path / "log").write_text(line(1, event="membership"))
    done = CliRunner().invoke(main, ["logs", str(tmp_path / "log")])
    assert (done.exit_code, done.stdout) == (0, "")


def test_time_and_level_select_lines(tmp_path: Path) -> None:
    lines = (line(1, level="error"), line(2, level="info"), line(3, level="warning"), "Traceback")
    (tmp_path / "log").write_text("\n".join(lines))
    words = ["logs", str(tmp_path / "log"), "--level=warning", "--since=2026-01-02T03:04:02"]
    rows = CliRunner().invoke(main, words).stdout.splitlines()
    assert [row.split()[-1] for row in rows[1:]] == ["3.", "Traceback"]
    for wrong in ("nan", "25:00", "1801010100000", "9" * 18):
        assert "such as 10m" in CliRunner().invoke(main, [*words, f"--since={wrong}"]).stderr


@pytest.mark.parametrize("form", ["{0:%H:%M}", "{0.hour}:{0:%M:%S}.000", "{1}", "@{1}", "82800"])
def test_forms_of_since(tmp_path: Path, form: str) -> None:
    at = datetime.now(UTC) - timedelta(hours=23)
    lines = (line(hours, timestamp=str(at + timedelta(hours=hours))) for hours in (-1, 1))
    (tmp_path / "log").write_text("\n".join(lines))
    words = ["logs", str(tmp_path / "log"), "--since", form.format(at, int(at.timestamp()))]
    rows = CliRunner().invoke(main, words).stdout.splitlines()
    assert [row.split()[-1] for row in rows[1:]] == ["1."]


def test_the_input_of_nohup_is_like_a_terminal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    (tmp_path / "ss-0.log").write_text(line(1))
    (tmp_path / "key").touch()
    command = [sys.executable, "-m", "raftudp", "logs"]
    with (
        recorded("ss-0=127.0.0.1:1", tmp_path / "key", tmp_path / "marker"),
        Path(os.devnull).open("wb") as unreadable,
    ):
        assert b"At 1." in run(command, stdin=unreadable, stdout=PIPE, check=True).stdout


@pytest.mark.parametrize("name", ["logs", "timeline"])
def test_a_script_gets_the_logs_of_up_or_of_a_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    assert "no files ss-*.log" in CliRunner().invoke(main, [name, "."]).stderr
    (tmp_path / "ss-0.log").write_text(
        line(1, event="become_leader", term=1, server="ss-0", incarnation="c935f4bd", index=1)
    )
    (tmp_path / "key").touch()
    assert CliRunner().invoke(main, [name, "."]).exit_code == 0
    with recorded("ss-0=127.0.0.1:1", tmp_path / "key", tmp_path / "marker"):
        command = [sys.executable, "-m", "raftudp", name]
        done = run(command, stdin=DEVNULL, capture_output=True, text=True, check=True)
    assert f"`raftudp up` in {tmp_path}" in done.stderr


@pytest.mark.parametrize("place", ["cron", "terminal", "beside up"])
def test_a_silent_pipe_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], place: str
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(log_places, "SILENCE_S", 0)
    monkeypatch.setattr(os, "isatty", lambda descriptor: (descriptor, place) == (2, "terminal"))
    (tmp_path / "key").touch()
    with ExitStack() as stack:
        before = os.dup(0)
        pipe = os.pipe()
        for descriptor in (before, *pipe):
            stack.callback(os.close, descriptor)
        stack.callback(os.dup2, before, 0)
        os.dup2(pipe[0], 0)
        if place == "beside up":
            stack.enter_context(recorded("ss-0=127.0.0.1:1", tmp_path / "key", tmp_path / "marker"))
        assert log_places.default_source("logs", "") == "-"
    said = capsys.readouterr().err
    assert said == "" if place == "cron" else "raftudp logs </dev/null" in said


@pytest.mark.parametrize("words", ["logs", "timeline -"])
def test_only_an_empty_pipe_gets_the_advice_to_use_dev_null(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    command = [sys.executable, "-m", "raftudp", *words.split()]
    for source in (DEVNULL, PIPE):
        done = run(command, stdin=source, capture_output=True, text=True, check=False)
        assert (done.returncode, "</dev/null" in done.stderr) == (1, source == PIPE)


@pytest.fixture
def kubectl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "kubectl").touch(0o700)
    return tmp_path / "kubectl"


def test_a_login_plugin_can_ask_and_say_why_it_fails(kubectl: Path) -> None:
    kubectl.write_text(
        '#!/bin/sh\nexec >&2; printf "Code: "; read code; echo "$code is wrong";'
        " echo no login; exit 1"
    )
    command = [sys.executable, "-m", "raftudp", "logs", "--kubernetes"]
    with Popen(command, stdin=PIPE, stderr=PIPE, bufsize=0) as process:
        assert process.stderr and process.stderr.read(6) == b"Code: "
        said = process.communicate(b"7\n")[1]
    assert said.startswith(b"7 is wrong\n") and said.endswith(b"failed: no login\n")


def test_under_nohup_kubectl_leaves_the_session_of_the_terminal(kubectl: Path) -> None:
    command = [sys.executable, "-c", "import os; exit(str(os.getsid(0) == os.getpid()))"]
    kubectl.write_text(f"#!/bin/sh\nexec {shlex.join(command)}")
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        assert "failed: True" in CliRunner().invoke(main, ["logs", "--kubernetes"]).stderr
    finally:
        signal.signal(signal.SIGHUP, before)


def test_pending_pods_are_named_with_a_service_account(kubectl: Path) -> None:
    """With --request-timeout, kubectl would not use the account."""
    no_node = {"type": "PodScheduled", "status": "False", "message": "Insufficient cpu."}
    items = [
        {
            "metadata": {"name": name, "uid": name},
            "spec": {"containers": [{"name": "servidor", "args": ["serve"]}]},
            "status": {"phase": "Pending", "conditions": conditions},
        }
        for name, conditions in (("ss-0", [no_node]), ("ss-1", []))
    ]
    pods = json.dumps({"items": items})
    kubectl.write_text(f"#!/bin/sh\ncase $* in *--request-timeout*) exit 1; esac; echo '{pods}'")
    shown = CliRunner().invoke(main, ["logs", "--kubernetes", "--level=warning"]).stdout
    assert "ss-0  Kubernetes: The pod is Pending: Insufficient cpu." in shown
    assert "ss-1  Kubernetes: The pod is Pending, and has no log yet." in shown


@pytest.mark.parametrize("content", ["#!/missing/interpreter\n", "<html>Not found</html>"])
def test_a_kubectl_that_cannot_start_is_named(kubectl: Path, content: str) -> None:
    kubectl.write_text(content)
    done = CliRunner().invoke(main, ["logs", "--kubernetes"])
    assert done.exit_code == 1 and f"{kubectl} can't be started (" in done.stderr


def test_kubernetes_needs_kubectl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    done = CliRunner().invoke(main, ["logs", "--namespace=a"])
    assert done.exit_code == 1 and "kubectl is not on the PATH" in done.stderr


def test_a_terminal_follows_the_logs_of_up_through_rotation_and_truncation(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in {"XDG_STATE_HOME": str(tmp_path), "NO_COLOR": "", "TERM": "xterm"}.items():
        monkeypatch.setenv(name, value)
    log = tmp_path / "ss-0.log"

    def write(second: int) -> None:
        log.write_text(line(second, timestamp=f"2999-01-01T00:00:0{second}Z", level="error") + "\n")

    write(1)
    (tmp_path / "key").touch()
    outer, inner = pty.openpty()
    command = [sys.executable, "-m", "raftudp", "logs", "--follow"]
    with (
        recorded("ss-0=127.0.0.1:1", tmp_path / "key", tmp_path / "marker"),
        os.fdopen(outer) as screen,
        Popen(command, stdin=inner, stdout=inner) as process,
    ):
        os.close(inner)
        try:
            assert "2999" in screen.readline()
            assert "\x1b[31mERROR: At 1." in screen.readline()
            log.rename(tmp_path / "old")
            write(2)
            assert "At 2." in screen.readline()
            write(3)
            assert "At 3." in screen.readline()
        finally:
            process.terminate()


def test_a_terminal_gets_whole_words_and_whole_commands(tmp_path: Path) -> None:
    sentence = "Planned handover to ss-1. " * 4
    advised = "kubectl delete pod " + "ss-0 " * 12
    log = tmp_path / "ss-0.log"
    advice = f"{sentence}\n{advised}"
    log.write_text(line(1, level="error", message=sentence, what_to_do=advice))
    command = [sys.executable, "-m", "raftudp", "logs", str(log)]
    outer, inner = pty.openpty()
    termios.tcsetwinsize(inner, (24, 60))
    with os.fdopen(outer) as screen, os.fdopen(inner, "w") as terminal:
        run(command, stdout=terminal, env=os.environ | {"NO_COLOR": "1"}, check=True)
        print("end", file=terminal, flush=True)
        *rows, last = (row.rstrip() for row in iter(screen.readline, "end\n"))
    assert max(map(len, rows)) <= 60 and last.strip() == advised.strip()
    piped = run(command, stdout=PIPE, check=True, text=True).stdout
    assert sentence in piped and piped.split() == " ".join([*rows, last]).split()


def test_following_ends_after_the_last_lines_of_a_removed_folder(tmp_path: Path) -> None:
    folder = tmp_path / "up"
    folder.mkdir()
    future = "2999-01-01T00:00:00Z"  # lines of the past are printed later
    (folder / "ss-0.log").write_text(line(1, timestamp=future) + "\n")
    (folder / "ss-1.log").touch()
    command = [sys.executable, "-m", "raftudp", "logs", "--follow", str(folder)]

    with Popen(command, stdout=PIPE, stderr=PIPE, text=True) as process:
        try:
            assert process.stdout and process.stdout.readline()
            (folder / "ss-1.log").write_text(line(2, server="ss-1", timestamp=future) + "\n")
            shutil.rmtree(folder)
            output, errors = process.communicate(timeout=30)
        finally:
            process.kill()

    assert process.returncode == 1
    assert "At 2." in output
    assert errors.count(f"the folder {folder} was removed") == 1


FUTURE = "2999-01-01T00:00:00Z"
"""A time at which lines are printed at once."""


def folder_with_log(folder: Path) -> Path:
    folder.mkdir()
    (folder / "key").touch()
    (folder / "ss-0.log").write_text(line(1, timestamp=FUTURE) + "\n")
    return folder


@contextmanager
def following(*names: Path, cwd: Path | None = None) -> Iterator[Popen[str]]:
    """Run `raftudp logs --follow`, and wait for its first line."""
    command = [sys.executable, "-m", "raftudp", "logs", "--follow", *map(str, names)]
    with Popen(command, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, text=True, cwd=cwd) as process:
        try:
            assert process.stdout and process.stdout.readline()
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize("is_relative", [False, True])
def test_following_goes_on_until_all_folders_are_removed(tmp_path: Path, is_relative: bool) -> None:
    first = folder_with_log(tmp_path / "first")
    second = folder_with_log(tmp_path / "second")
    names = (Path(), Path("../second")) if is_relative else (first, second)

    with following(*names, cwd=first) as process:
        shutil.rmtree(first)
        notice = process.stderr.readline()
        assert f"the folder {first} was removed" in notice and "still followed" in notice

        (second / "ss-0.log").write_text(line(2, server="ss-1", timestamp=FUTURE) + "\n")
        assert any("At 2." in row for row in process.stdout)
        shutil.rmtree(second)
        errors = process.stderr.read()

        assert process.wait(30) == 1
    assert f"the folder {second} was removed" in errors and str(first) not in errors


def test_a_folder_behind_a_link_and_two_dots_is_followed(tmp_path: Path) -> None:
    outer = folder_with_log(tmp_path / "outer")
    data = folder_with_log(outer / "data")
    (tmp_path / "link").symlink_to(data)

    with following(tmp_path / "link/../data") as process:
        shutil.rmtree(data)
        assert f"the folder {data} was removed" in process.stderr.read()


@pytest.mark.parametrize("is_named", [False, True])
def test_following_up_ends_when_it_runs_in_another_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_named: bool
) -> None:
    """A folder that the user has named is still followed."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    old = folder_with_log(tmp_path / "old")
    new = folder_with_log(tmp_path / "new")
    names = [old] if is_named else []

    with ExitStack() as stack:
        with recorded("127.0.0.1:1", old / "key", old / "marker"):
            process = stack.enter_context(following(*names))
        stack.enter_context(recorded("127.0.0.1:1", new / "key", new / "marker"))
        if is_named:
            (old / "ss-0.log").write_text(line(2, timestamp=FUTURE) + "\n")
            assert any("At 2." in row for row in process.stdout)
            shutil.rmtree(old)
        _, errors = process.communicate(timeout=30)

    assert process.returncode == 1 and errors.endswith("raftudp logs --follow\n")
    assert ("is no longer used" in errors) is not is_named


@pytest.mark.parametrize("spelling", ["other/../data", "link"])
def test_another_spelling_of_the_folder_of_up_is_no_move(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, spelling: str
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    data = folder_with_log(tmp_path / "data")
    other = folder_with_log(tmp_path / "other")
    (tmp_path / "link").symlink_to(data)

    with recorded("127.0.0.1:1", tmp_path / spelling / "key", data / "marker"):
        assert not has_up_moved(str(data))
        assert has_up_moved(str(other))


@pytest.mark.parametrize("servers", ["", "127.0.0.1:1"])
def test_an_up_that_has_ended_has_not_moved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, servers: str
) -> None:
    """It may start again with the same data directory."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("RAFTUDP_SERVERS", servers)

    assert not log_places.has_up_moved(str(tmp_path / "old"))


def test_a_replica_name_in_a_pod_leads_to_kubectl(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "kubernetes.invalid")
    monkeypatch.setenv("RAFTUDP_SERVERS", "ss-0.invalid:6000")

    told = CliRunner().invoke(main, ["logs", "ss-0"]).stderr

    assert "kubectl logs NAME" in told and "raftudp up" not in told
