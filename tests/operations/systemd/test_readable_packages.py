"""`raftudp setup` refuses an installation that the services can't read."""

import os
import subprocess
import sys
import sysconfig
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from raftudp.errors import ConfigurationError
from raftudp.operations.systemd import installation
from raftudp.version import __version__

FILES = [
    "bin/raftudp",
    "pyvenv.cfg",
    "site packages/raftudp/cli/main.py",
    "site packages/raftudp/cli/__pycache__/main.pyc",
    "site packages/cbor2/_cbor2.so",
    "site packages/notes.txt",
    "site packages/google/protobuf/message.py",
    "site packages/google/mine.py",
    "site packages/mdurl.py",
    "site packages/mine/secrets.py",
]
DISTRIBUTIONS = {
    "raftudp": (
        ["raftudp/cli/main.py", "raftudp/cli/__pycache__/main.pyc"],
        [
            "cbor2>=6",
            *(f"{name}; extra == 'etcd'" for name in ("raftudp[http]", "protobuf", "hpack")),
        ],
    ),
    "cbor2": (["cbor2/_cbor2.so"], ["mdurl~=0.1", "mine; extra == 'docs'"]),
    "protobuf": (["google/protobuf/message.py"], []),
    "mdurl": (["mdurl.py"], []),
    "mine": (["mine/secrets.py", "google/mine.py"], ["raftudp"]),
}
"""The files and the requirements of each installed distribution."""


@pytest.fixture
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A virtual environment that all can read, on a machine that has no user for the services."""
    for name in FILES:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()

    for name, (files, requirements) in DISTRIBUTIONS.items():
        metadata = tmp_path / f"site packages/{name}-1.dist-info"
        metadata.mkdir()
        lines = [f"Name: {name}", *(f"Requires-Dist: {each}" for each in requirements)]
        (metadata / "METADATA").write_text("\n".join(lines))
        (metadata / "RECORD").write_text("".join(f"{file},,\n" for file in files))

    for path in (tmp_path, *tmp_path.rglob("*")):
        path.chmod(0o755)

    monkeypatch.setattr(sysconfig, "get_path", lambda _: str(tmp_path / "site packages"))
    monkeypatch.setattr(installation, "pwd", SimpleNamespace(getpwnam={}.__getitem__))
    return tmp_path


@pytest.mark.parametrize(
    ("name", "mode"),
    [
        ("bin", 0o750),
        ("bin/raftudp", 0o751),
        ("pyvenv.cfg", 0o640),
        ("site packages", 0o750),
        ("site packages/raftudp", 0o750),
        ("site packages/raftudp/cli", 0o754),
        ("site packages/raftudp/cli/main.py", 0o640),
        ("site packages/cbor2/_cbor2.so", 0o750),
        ("site packages/google/protobuf/message.py", 0o640),
        ("site packages/mdurl.py", 0o640),
    ],
)
def test_the_printed_command_ends_the_refusal(environment: Path, name: str, mode: int) -> None:
    (environment / name).chmod(mode)

    with pytest.raises(ConfigurationError, match=f"can't read .*/{name},") as refusal:
        installation.require_readable_packages(environment / "bin")

    subprocess.run(["sh", "-c", str(refusal.value).splitlines()[-1]], check=True)
    installation.require_readable_packages(environment / "bin")


def test_one_command_mends_an_environment_made_under_a_strict_umask(environment: Path) -> None:
    for path in (environment, *environment.rglob("*")):
        path.chmod(0o750 if path.is_dir() or path.parent.name == "bin" else 0o640)
    with pytest.raises(ConfigurationError) as refusal:
        installation.require_readable_packages(environment / "bin")

    subprocess.run(["sh", "-c", str(refusal.value).splitlines()[-1]], check=True, umask=0o027)

    installation.require_readable_packages(environment / "bin")
    modes = [(environment / name).stat().st_mode & 0o777 for name in ("", "bin", "pyvenv.cfg")]
    assert modes == [0o755, 0o755, 0o644]


def test_files_that_python_does_not_need_may_be_private(environment: Path) -> None:
    """Under a strict umask, any command of root can create a private `__pycache__`."""
    (environment / "site packages/raftudp/cli/__pycache__").chmod(0o750)
    (environment / "site packages/notes.txt").chmod(0o600)
    (environment / "site packages/mine/secrets.py").chmod(0o640)
    (environment / "site packages/dangling.py").symlink_to("gone")

    installation.require_readable_packages(environment / "bin")


@pytest.mark.parametrize(("owner", "mode"), [("pw_uid", 0o700), ("pw_gid", 0o750)])
def test_a_package_may_belong_to_the_services(
    environment: Path, monkeypatch: pytest.MonkeyPatch, owner: str, mode: int
) -> None:
    package = environment / "site packages/raftudp"
    package.chmod(mode)
    ids = {"pw_uid": package.stat().st_uid, "pw_gid": package.stat().st_gid}
    user = SimpleNamespace(**{"pw_uid": -1, "pw_gid": -1, owner: ids[owner]})
    monkeypatch.setattr(installation, "pwd", SimpleNamespace(getpwnam=lambda _: user))

    installation.require_readable_packages(environment / "bin")


@pytest.fixture
def program(environment: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The program of the environment, on a machine with systemd. It is run as the tests' user."""
    is_dir = Path.is_dir
    systemd = Path("/run/systemd/system")
    monkeypatch.setattr(Path, "is_dir", lambda path: path == systemd or is_dir(path))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(installation, "HIDDEN", ())
    monkeypatch.setattr(installation, "_service_identity", dict)

    path = environment / "bin/raftudp"
    path.write_text("#!/bin/sh\n")
    return path


def test_the_check_of_the_machine_prints_the_command(environment: Path, program: Path) -> None:
    """`setup` makes that check before it changes anything."""
    environment.chmod(0o750)
    with pytest.raises(ConfigurationError) as refusal:
        installation.require_suitable_machine(program.parent)

    assert str(refusal.value).splitlines()[-1] == f"chmod go+rX {environment}"
    environment.chmod(0o755)
    installation.require_suitable_machine(program.parent)


@pytest.mark.parametrize(
    ("script", "why"),
    [
        ("#!/bin/sh\necho Traceback >&2; echo no module >&2; exit 1", "no module"),
        ("#!/bin/sh\nexit 3", "status 3"),
        ("#!/no/python\n", "No such file or directory"),
    ],
)
def test_a_program_that_does_not_run_is_refused(program: Path, script: str, why: str) -> None:
    """The modes of its own files are right."""
    program.write_text(script)

    with pytest.raises(ConfigurationError, match=rf"can't run .*/bin/raftudp \({why}\)") as refusal:
        installation.require_suitable_machine(program.parent)

    assert "mv " not in str(refusal.value)  # the usual environment may work


def test_the_program_is_tried_as_another_user(
    program: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Root could run a program that the services can't."""
    run = Mock(return_value=Mock(returncode=0))
    monkeypatch.setattr(subprocess, "run", run)
    monkeypatch.setattr(installation, "_service_identity", lambda: {"user": 4711})

    installation.require_suitable_machine(program.parent)

    assert [call.kwargs.get("user") for call in run.call_args_list] == [4711, 4711]


def test_an_unusable_environment_is_moved_before_it_is_made_again(
    environment: Path, program: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`venv` would keep its link to a Python that the services can't run."""
    monkeypatch.setattr(installation, "USUAL_ENVIRONMENT", environment)
    monkeypatch.setattr(sys, "executable", "/no/python")

    with pytest.raises(ConfigurationError, match="can't run /no/python") as refusal:
        installation.require_suitable_machine(program.parent)

    advice = f"-T {environment} {environment}.old && {installation.USUAL_PYTHON} -m venv"
    assert advice in str(refusal.value)


def test_the_advice_leaves_the_environment_of_running_services_alone(
    environment: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This is an upgrade with a raftudp in a home directory."""
    monkeypatch.setattr(installation, "USUAL_ENVIRONMENT", environment)
    monkeypatch.setattr(installation, "HIDDEN", ("/home",))

    with pytest.raises(ConfigurationError, match="can't run a program in /home") as refusal:
        installation.require_usable_installation(Path("/home/me/bin"))

    assert f"-m venv {environment}-{__version__} && " in str(refusal.value)
    assert "mv " not in str(refusal.value)


def test_the_printed_command_exposes_no_other_file(environment: Path) -> None:
    library = environment / "site packages"
    for path in (library, *library.rglob("*")):
        path.chmod(0o750 if path.is_dir() else 0o640)
    with pytest.raises(ConfigurationError) as refusal:
        installation.require_readable_packages(environment / "bin")

    command = str(refusal.value).splitlines()[-1]
    subprocess.run(["sh", "-c", command], check=True)

    installation.require_readable_packages(environment / "bin")
    assert "main.py" not in command  # a real installation has too many files to name each
    for name in ("mine", "mine/secrets.py", "google/mine.py", "notes.txt"):
        assert not (library / name).stat().st_mode & 0o007
