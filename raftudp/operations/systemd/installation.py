"""Changes a machine: creates the user, writes the files, and starts the services."""

import grp
import os
import pwd
import re
import shlex
import shutil
import stat
import subprocess
import sys
import sysconfig
from collections.abc import Iterator, Mapping
from importlib import metadata
from pathlib import Path
from typing import Any, Final

from raftudp.errors import ConfigurationError, RaftudpError
from raftudp.operations.systemd.machine_files import (
    GATEWAY_UNITS,
    UNITS,
    USER,
    MachineFile,
    MachineSettings,
)
from raftudp.system.disk.durability import whole_file
from raftudp.version import __version__

HIDDEN: Final = ("/home", "/root", "/run/user", "/tmp", "/var/tmp")  # noqa: S108  # nothing is put there
"""The directories that raftudp's systemd units hide from their services, so raftudp and Python must
not be installed there.
"""
SERVICE_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
"""The PATH in which a systemd service looks for programs."""
USUAL_ENVIRONMENT: Final = Path("/opt/raftudp")
"""The virtual environment into which the manual installs raftudp."""
USUAL_PYTHON: Final = Path("/opt/python3.15/bin/python3")
"""The Python that the manual installs for the services."""
NOBODY: Final = 65_534
"""The ID of the user and of the group that have no rights of their own."""


def require_suitable_machine(programs: Path) -> None:
    """Raises ConfigurationError if the services could not be set up, or could not start."""
    if not Path("/run/systemd/system").is_dir():
        raise ConfigurationError(
            "this machine does not run systemd. Start `raftudp serve` with its service manager, or"
            " see the files with --root DIR"
        )
    if os.geteuid() != 0:
        raise ConfigurationError("only root can set up services. Run this command with sudo")

    require_usable_installation(programs)


def require_usable_installation(programs: Path) -> None:
    """Raises ConfigurationError if the services could not run the raftudp in `programs`."""
    python = Path(sys.executable).resolve()
    for path in (programs, python):
        is_hidden = any(path.is_relative_to(hidden) for hidden in HIDDEN)
        if is_hidden or not re.fullmatch(r"[\w./+-]+", str(path)):
            raise _unusable(programs, f"a program in {path}")

    # Python is tried first, because no change of raftudp's own files helps if it fails.
    _try_as_service(programs, python, "-c", "")
    # One run does not load every module, and does not show all files that need another mode.
    require_readable_packages(programs)
    _try_as_service(programs, programs / "raftudp", "serve", "--help")


def _try_as_service(programs: Path, program: Path, *arguments: str) -> None:
    """Run a program as the services' user. Raises ConfigurationError if it fails."""
    try:
        done = subprocess.run(  # noqa: S603  # no shell
            [program, *arguments],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            errors="replace",
            check=False,
            cwd="/",
            env={"PATH": SERVICE_PATH},
            **_service_identity(),
        )
    except OSError as error:
        raise _unusable(programs, f"{program} ({error.strerror})") from None

    if done.returncode:
        last_line = done.stderr.strip().rpartition("\n")[2] or f"status {done.returncode}"
        raise _unusable(programs, f"{program} ({last_line})")


def _service_identity() -> dict[str, Any]:
    """The arguments of `subprocess.run` for the services' user, or for one without any rights if
    that user does not exist yet.
    """
    try:
        user = pwd.getpwnam(USER)
    except KeyError:
        return {"user": NOBODY, "group": NOBODY, "extra_groups": []}

    groups = os.getgrouplist(USER, user.pw_gid)
    return {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": groups}


def _unusable(programs: Path, what: str) -> ConfigurationError:
    """The error that advises a new installation, because a service can't run `what`."""
    place = USUAL_ENVIRONMENT
    if place.exists() and programs.parent != place:
        # Services may be running from it, and load more of its files later.
        place = place.with_name(f"{place.name}-{__version__}")

    steps = ["umask 022", f"{USUAL_PYTHON} -m venv {place}", f"{place}/bin/pip install '.[etcd]'"]
    if programs.parent == place:
        # In an existing environment, `venv` keeps the modes and the link to the old Python.
        steps.insert(1, f"mv --backup=numbered -T {place} {place}.old")

    return ConfigurationError(
        f"a service can't run {what}. Python and raftudp must be outside of the home directories,"
        " where all users can read them. Install such a Python (see"
        " raftudp/docs/guides/hosts/systemd.md#install-python). Then run this in a clone of"
        f" raftudp's repository, and repeat `setup` with {place}/bin/raftudp:\n"
        f"({' && '.join(steps)})"
    )


def require_readable_packages(programs: Path) -> None:
    """Raises ConfigurationError if the services could not read the program, its environment,
    raftudp's files, or those of its requirements. Other files may be private.
    """
    libraries = list({sysconfig.get_path(name) for name in ("purelib", "platlib")})
    environment = programs.parent
    needed = {
        environment: os.X_OK,
        environment / "pyvenv.cfg": os.R_OK,
        programs: os.X_OK,
        programs / "raftudp": os.R_OK | os.X_OK,
    }
    for library in map(Path, libraries):
        # A directory above the environment may be private on purpose, so it is never opened.
        needed |= dict.fromkeys(set(library.parents) - set(programs.parents), os.X_OK)

    for library, file in _installed_files(libraries):
        needed[library / file] = os.R_OK
        needed |= {library / parent: os.R_OK | os.X_OK for parent in file.parents}

    closed = [path for path in sorted(needed) if not _services_have_access(path, needed[path])]
    if closed:
        raise ConfigurationError(
            f"the services can't read {closed[0]}, probably because pip ran with a strict umask."
            f" Run this, and then the same command again:\n{_chmod_command(closed, set(needed))}"
        )


def _installed_files(libraries: list[str]) -> Iterator[tuple[Path, Path]]:
    """The files of raftudp, of its installed extras and of all that they require, each as a
    directory of packages and a path in it.
    """
    names = ["raftudp"]
    for name in names:  # the list grows in this loop
        for distribution in metadata.distributions(name=name, path=libraries):
            library = Path(str(distribution.locate_file("")))
            for file in distribution.files or ():
                # Python can do without compiled files, and the services run no other scripts.
                if file.suffix != ".pyc" and ".." not in file.parts:
                    yield library, Path(file)

            for requirement in distribution.requires or ():
                required = re.split(r"[^\w.-]", requirement)[0]
                is_used = name == "raftudp" or not re.search(r"\bextra *==", requirement)
                if is_used and required not in names:
                    names.append(required)


def _chmod_command(closed: list[Path], needed: set[Path]) -> str:
    """The command that lets everybody read the `closed` paths. To stay short, it uses -R for each
    directory that has only `needed` files and compiled ones.
    """
    trees = {path for path in needed if path.is_dir() and _has_only_needed(path, needed)}
    # The outermost tree that contains a path stands for it.
    named = {min(trees.intersection(path.parents), default=path) for path in closed}

    commands = []
    for options, paths in (([], named - trees), (["-R"], named & trees)):
        if paths:
            names = sorted(map(str, paths))
            commands.append(shlex.join(["chmod", *options, "go+rX", *names]))
    return " && ".join(commands)


def _has_only_needed(directory: Path, needed: set[Path]) -> bool:
    return all(path in needed or "__pycache__" in path.parts for path in directory.rglob("*"))


def _services_have_access(path: Path, access: int) -> bool:
    """Whether the mode of `path` gives `access` to everybody, or to the services' user or group."""
    try:
        status = path.stat()
    except FileNotFoundError:  # root can't use a missing file either
        return True
    if status.st_mode & access == access:
        return True

    try:
        user = pwd.getpwnam(USER)
    except KeyError:
        return False
    if status.st_uid == user.pw_uid:
        return (status.st_mode >> 6) & access == access
    return status.st_gid == user.pw_gid and (status.st_mode >> 3) & access == access


def require_restic() -> None:
    """Raises ConfigurationError if the service for backups would not find restic."""
    if shutil.which("restic", path=SERVICE_PATH) is None:
        raise ConfigurationError(
            "--restic needs the program restic in /usr/bin or /usr/local/bin. Install it, for"
            " example with:\napt install restic"
        )


def create_user() -> int:
    """Create the user of the services, unless it exists. Returns the ID of its group."""
    try:
        pwd.getpwnam(USER)
    except KeyError:
        _run("useradd", "--system", "--user-group", "--shell", "/usr/sbin/nologin", USER)
    try:
        return grp.getgrnam(USER).gr_gid
    except KeyError:
        raise RaftudpError(
            f"the user {USER} exists without a group of that name. Create it:\n"
            f"groupadd --system {USER}"
        ) from None


def write_files(root: Path, files: Mapping[str, MachineFile], group: int = -1) -> None:
    """Write `files` below `root`, replacing each atomically. Group and mode are set before the
    content is written, so that a secret is never readable by other users.
    """
    for name, file in files.items():
        path = (root / name).resolve()
        for directory in reversed(path.parents):
            if not directory.exists():
                directory.mkdir()
                directory.chmod(0o755)  # whatever the umask is: the services must get in

        is_public = file.mode & stat.S_IROTH
        file_group = -1 if is_public else group
        with whole_file(path) as aside:
            os.fchown(aside.fileno(), -1, file_group)
            os.fchmod(aside.fileno(), file.mode)
            aside.write(file.text.encode())


def start_services(wanted: MachineSettings, files: Mapping[str, MachineFile]) -> list[str]:
    """Start the services now and at each boot, and return their names. Services that are already
    running are restarted.
    """
    services = [f"raftudp@{wanted.name}.service"]
    services += [GATEWAY_UNITS[name] for name, is_wanted in wanted.gateways.items() if is_wanted]
    if wanted.has_backups:
        services.append("raftudp-backup.timer")

    _run("systemctl", "daemon-reload")
    _run("systemctl", "enable", *services)
    # systemd refuses to start a service that has failed too often. It fails for one that it has
    # not loaded yet, which needs no reset.
    _run("systemctl", "reset-failed", *services, may_fail=True)
    _run("systemctl", "restart", *services)

    for unit in GATEWAY_UNITS.values():
        if f"{UNITS}/{unit}" in files and unit not in services:
            _run("systemctl", "try-restart", unit)
    return services


def is_running(unit: str) -> bool:
    """Whether systemd reports the unit as active."""
    return _run("systemctl", "is-active", "--quiet", unit, may_fail=True)


def _run(*words: str, may_fail: bool = False) -> bool:
    """Run a program, and return whether it has succeeded."""
    done = subprocess.run(words, capture_output=True, text=True, check=False)  # noqa: S603  # no shell
    if done.returncode and not may_fail:
        raise RaftudpError(
            f"`{shlex.join(words)}` failed: {done.stderr.strip()}\nCorrect that, and run the same"
            " command again."
        )
    return not done.returncode
