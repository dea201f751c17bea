"""`raftudp get a` and its completion in real shells. Shells that are not installed are skipped."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from raftudp import LocalCluster
from raftudp.common.connection import recorded
from tests.child_programs import run_program
from tests.suites.manual import block
from tests.suites.terminal_process import TerminalProcess

DEADLINE_S = 50
ODD_KEY = "user:1 it's $(echo x),*=é!"

pytestmark = pytest.mark.local_cluster(replicas=1, keys={"a": "1", ODD_KEY: "odd-value"})


@pytest.fixture
def up(local: LocalCluster) -> Iterator[None]:
    """The cluster is found like that of `raftudp up`."""
    with recorded(local.addresses["ss-0"], local.key_file, local.marker_file):
        yield


def environment() -> dict[str, str]:
    """An environment in which both programs are found, and the user's own files are not read."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    home = os.environ["XDG_STATE_HOME"]
    return {"PATH": path, "HOME": home, "XDG_STATE_HOME": home, "TERM": "dumb", "LANG": "C.UTF-8"}


def run(line: str) -> subprocess.CompletedProcess[str]:
    return run_program(line, shell=True, env=environment(), input="", timeout=DEADLINE_S)


@pytest.mark.parametrize(
    "line",
    [
        "raftudp {servers} --json get a {key}",
        "RAFTUDP_JSON=1 raftudp submit read {key} a {servers}",
        "raftudp-shell get a --json {servers} {key}",
        "echo get a | raftudp {key} shell --json {servers}",
    ],
)
def test_options_can_be_before_or_behind(local: LocalCluster, line: str) -> None:
    """In both programs."""
    servers = f"--servers ss-0={local.addresses['ss-0']}"
    done = run(line.format(servers=servers, key=f"--key-file={local.key_file}"))
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["value"] == "1"


@pytest.mark.parametrize(
    ("line", "status", "text"),
    [
        ("raftudp put a 2 --new --timeout 30", 1, "run: raftudp --timeout=30 get a\n"),
        ("raftudp put b -- --timeout", 0, "b = --timeout "),
        ("raftudp-shell put b --timeout=5", 0, "b = --timeout=5 "),
        ("raftudp export a | raftudp import - --prefix copy/ --yes", 0, "done: 1 added"),
        ("raftudp shell -c 'get a'", 0, "a = 1"),
        ("RAFTUDP_SERVERS='\r' RAFTUDP_KEY_FILE='\r' raftudp get a", 0, "a = 1"),
        ("raftudp get a --timeout 0", 2, "--timeout"),
        ("raftudp get a --servers", 2, "requires an argument"),
    ],
)
def test_commands_use_a_running_up(up: None, line: str, status: int, text: str) -> None:
    """They have the exit status of the shell."""
    done = run(line)
    assert text in done.stdout + done.stderr
    assert done.returncode == status


@pytest.mark.parametrize(
    ("words", "status", "text"),
    [("get -h", 0, "get KEY"), ("del", 2, "Usage: del KEY"), ("get a", 2, "\nraftudp up")],
)
def test_without_a_cluster(words: str, status: int, text: str) -> None:
    """Help and errors of usage need none. Other commands say how to get one."""
    done = run(f"raftudp {words}")
    assert text in done.stdout + done.stderr
    assert done.returncode == status


def test_help_needs_no_right_to_read_the_key(tmp_path: Path) -> None:
    key = tmp_path / "key"
    key.touch(0o000)

    done = run(f"RAFTUDP_KEY_FILE={key} raftudp help get")

    assert done.returncode == 0, done.stderr
    assert "get KEY" in done.stdout


@pytest.mark.parametrize("program", ["raftudp", "raftudp-shell"])
def test_a_read_loads_only_what_it_needs(up: None, program: str) -> None:
    """Each of these modules would make it noticeably slower."""
    done = run(f"PYTHONPROFILEIMPORTTIME=1 {program} get a")
    loaded = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert done.returncode == 0 and "cbor2" in loaded
    assert not loaded & {"rich", "readline", "raftudp.operations.local"}
    assert not loaded & {"raftudp.operations.administration", "raftudp.core.store.keys.history"}
    assert not loaded & {"asyncio", "raftudp.core.consensus.server"}
    assert not loaded & {"importlib.metadata", "structlog"}


WATCHED_IMPORTS = """
import atexit, sys, threading
from raftudp.__main__ import program

class Watcher:
    def find_spec(self, name, *_):
        if threading.current_thread() is not threading.main_thread():
            print("a thread imports", name, file=sys.stderr)

sys.meta_path.insert(0, Watcher())
atexit.register(lambda: print(sys.get_lazy_imports(), file=sys.stderr))
program()
"""

needs_lazy_imports = pytest.mark.skipif(
    sys.version_info < (3, 15), reason="Python 3.14 has no lazy imports"
)


def watched_imports(arguments: str) -> tuple[str, list[str]]:
    """Run a command. Returns its mode of imports, and the modules that its threads have loaded."""
    done = run(f"python -c {shlex.quote(WATCHED_IMPORTS)} {arguments}")
    assert done.returncode == 0, done.stderr

    *lines, mode = done.stderr.splitlines()
    return mode, [line.split()[-1] for line in lines if line.startswith("a thread imports")]


@needs_lazy_imports
@pytest.mark.parametrize("arguments", ["get a", "put lazy 1 --ttl 600", "status", "export"])
def test_short_commands_import_lazily(up: None, arguments: str) -> None:
    """What the client's thread imports takes a call's time, so it is only a few small modules.
    Others belong in `raftudp.client.preloading`.
    """
    mode, in_threads = watched_imports(arguments)

    assert mode == "all"
    assert len(in_threads) <= 5, in_threads
    assert all(name.startswith("raftudp.") for name in in_threads), in_threads


@needs_lazy_imports
@pytest.mark.parametrize("arguments", ["watch --count 1", "shell -c 'get a'", "lock mine -- true"])
def test_other_commands_import_nothing_in_a_thread(up: None, arguments: str) -> None:
    """A fork would leave the module locked."""
    assert watched_imports(arguments) == ("normal", [])


@needs_lazy_imports
def test_the_commands_for_backups_import_lazily(
    up: None, local: LocalCluster, tmp_path: Path
) -> None:
    file = shlex.quote(str(tmp_path / "backup"))
    cluster = [
        f"--servers=ss-0={local.addresses['ss-0']}",
        f"--key-file={local.key_file}",
        f"--marker={local.marker_file}",
    ]

    for arguments in (f"backup {file}", f"inspect {file}", f"restore {file} {shlex.join(cluster)}"):
        mode, _ = watched_imports(arguments)
        assert mode == "all", arguments


SLOW_IMPORTS = """
import sys, time
from raftudp.__main__ import program

class Delay:
    def find_spec(self, name, *_):
        if name == sys.argv[0]:
            time.sleep(3)

sys.argv.pop(0)
sys.meta_path.insert(0, Delay())
program()
"""


@pytest.mark.parametrize(
    ("module", "arguments"),
    [("cbor2", "get a"), ("raftudp.formats.encoding.snapshots", "backup saved")],
)
def test_a_slow_import_does_not_use_up_the_timeout(
    up: None, tmp_path: Path, module: str, arguments: str
) -> None:
    program = f"python -c {shlex.quote(SLOW_IMPORTS)} {module}"

    done = run(f"cd {shlex.quote(str(tmp_path))}; {program} {arguments} --timeout 2")

    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(
    ("name", "options", "setup"),
    [
        ("bash", ["--norc", "-i"], 'eval "$(raftudp completion bash)"'),
        ("zsh", ["-f", "-i"], 'eval "$(raftudp completion zsh)"'),
        ("fish", ["--no-config", "-i"], "raftudp completion fish | source"),
    ],
)
def test_the_tab_key(up: None, name: str, options: list[str], setup: str) -> None:
    """It completes commands, options, servers and keys. The completed line runs as it is."""
    path = shutil.which(name)
    if path is None:
        pytest.skip(f"{name} is not installed")
    child = TerminalProcess(path, options, env=environment(), encoding="utf-8", timeout=DEADLINE_S)
    try:
        child.sendline(f"{setup}; printf 'is-%s\\n' loaded")
        child.expect("is-loaded")
        for line, expected in [
            ("raftudp ge\tuser:\t", "odd-value"),
            ("raftudp-shell --time\t30 get 'user:1 \t", "odd-value"),
            ("raftudp member add s\t--json", '"name": "ss-0"'),
            ("raftudp serve --data-dir\t", "'--data-directory' requires"),
        ]:
            child.sendline(line)
            child.expect_exact(expected)
    finally:
        child.close(force=True)


def test_bash_completes_a_file_after_a_redirection(up: None, tmp_path: Path) -> None:
    (tmp_path / "saved output").touch()
    options = {"env": environment(), "cwd": tmp_path, "encoding": "utf-8", "timeout": DEADLINE_S}
    child = TerminalProcess("bash", ["--norc", "-i"], **options)
    try:
        child.sendline("eval \"$(raftudp completion bash)\"; printf 'is-%s\\n' loaded")
        child.expect("is-loaded")

        for redirection in ("> sav", ">>sav", "2> 'saved o", "< sav", ">"):
            child.sendline(f"raftudp get a {redirection}\t; printf 'is-%s\\n' done")
            child.expect("is-done")
            assert "utput" in child.before, redirection
    finally:
        child.close(force=True)


@pytest.mark.parametrize("name", ["bash", "zsh", "fish"])
def test_a_new_terminal_needs_no_raftudp_for_the_completion(tmp_path: Path, name: str) -> None:
    """The virtual environment is not active yet. The guide and the help give the same line."""
    path = shutil.which(name)
    if path is None:
        pytest.skip(f"{name} is not installed")
    lines = block("guides/use/shell.md", "raftudp completion").text.splitlines()
    (line,) = (each for each in lines if f"completion {name}" in each)
    assert line in run("raftudp completion --help").stdout

    (tmp_path / ".config/fish").mkdir(parents=True)
    active = environment() | {"HOME": str(tmp_path)}
    subprocess.run(["sh", "-c", line], env=active, check=True)

    defined = "functions __raftudp_completion" if name == "fish" else "type _raftudp_completion"
    command = [path, "-i", "-c", defined]
    inactive = active | {"PATH": os.defpath}
    subprocess.run(command, env=inactive, check=True, start_new_session=True)


def test_the_tab_key_of_fish_is_quiet_without_raftudp() -> None:
    """fish reports an unknown command in spite of `2>/dev/null`."""
    path = shutil.which("fish")
    if path is None:
        pytest.skip("fish is not installed")
    script = run("raftudp completion fish").stdout
    command = [path, "--no-config", "-c", f"{script}\n__raftudp_completion"]
    inactive = environment() | {"PATH": os.defpath}

    done = run_program(command, env=inactive)

    assert done.stderr == ""
