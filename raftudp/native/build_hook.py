"""Compiles the native module while hatchling builds a wheel or an editable installation.

Without a working compiler the installation succeeds without the module.

Wheels for other machines: `RAFTUDP_WHEEL_MACHINE=aarch64 python -m hatchling build -t wheel` needs
the package ziglang, and gives a wheel that works with glibc 2.17 and later.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

MACHINE_VARIABLE = "RAFTUDP_WHEEL_MACHINE"
FOLDER = "raftudp/native"
LIBRARY = "_native.abi3.so"
REASON_FILE = "not_built.txt"
OPTIONS = ("-std=c11", "-O2", "-fPIC", "-shared", "-s", "-fvisibility=hidden", "-Wall", "-Wextra")
NOT_ON_WINDOWS = (
    "raftudp does not run on Windows: install it in WSL, or use a gateway that runs on Linux."
)
PYTHON_MINIMUM = (3, 11)
PYTHON_TOO_OLD = (
    "raftudp needs Python 3.11 or later, but this is Python {}.{}. Install a newer Python, and"
    " create the virtual environment with it, for example:\npython3.11 -m venv --clear .venv"
)
GLIBC = "2.17"
ADVICE = (
    "raftudp is installed without its native module: {}. It works, but needs more processor time."
    " For the module, install a C compiler and Python's headers (apt install gcc python3-dev), then"
    " install raftudp again."
)


class NativeModule(BuildHookInterface[Any]):
    """The hatchling build hook that compiles the native module. `pyproject.toml` configures it."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile the module and add it to the wheel. If that fails, add the reason instead."""
        if sys.platform == "win32":
            sys.exit(NOT_ON_WINDOWS)
        # An old pip would try version after version of the dependencies before it says this.
        if sys.version_info < PYTHON_MINIMUM:
            sys.exit(PYTHON_TOO_OLD.format(*sys.version_info))

        folder = Path(self.root, FOLDER)
        machine = os.environ.get(MACHINE_VARIABLE, "")
        self._directory = tempfile.TemporaryDirectory()
        if not machine and os.uname().sysname != "Linux":
            return  # the module uses system calls of Linux
        if not machine and "t" in sys.abiflags:
            return  # a free-threaded Python does not have the stable ABI that the module uses

        built = Path(self._directory.name, LIBRARY)
        try:
            compile_module(folder, built, machine)
        except (OSError, subprocess.CalledProcessError) as error:
            if machine:
                raise
            why = reason(error)
            self.app.display_warning(ADVICE.format(why))
            built = built.with_name(REASON_FILE)
            built.write_text(why, "utf-8")

        if version == "editable":  # Python imports from this folder
            # Writing into a module that is loaded would crash the running processes.
            (folder / built.name).unlink(missing_ok=True)
            shutil.copy(built, folder)

        build_data["force_include"][str(built)] = f"{FOLDER}/{built.name}"
        if built.name == REASON_FILE:
            return
        build_data["pure_python"] = False
        build_data["tag"] = f"cp311-abi3-{platform_tag(machine)}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        """Remove the temporary files."""
        self._directory.cleanup()


def compile_module(folder: Path, built: Path, machine: str) -> None:
    """Compile all C files of `folder`. Raises OSError or CalledProcessError."""
    sources = sorted(str(path) for path in folder.glob("*.c"))
    headers = f"-I{sysconfig.get_path('include')}"
    command = [*compiler(machine), *OPTIONS, headers, *sources, "-o", str(built)]
    subprocess.run(command, check=True, capture_output=True, text=True)


def compiler(machine: str) -> list[str]:
    """Return the command that runs the C compiler. Raises FileNotFoundError if there is none.

    The package ziglang provides a compiler that can build for any processor architecture.
    """
    zig = [sys.executable, "-m", "ziglang", "cc"]
    if machine:
        return [*zig, "-target", f"{machine}-linux-gnu.{GLIBC}"]
    if os.environ.get("CC"):
        return shlex.split(os.environ["CC"])
    for name in ("cc", "gcc", "clang"):
        if shutil.which(name):
            return [name]
    if find_spec("ziglang"):
        return [*zig, "-mcpu=baseline"]
    raise FileNotFoundError("cc, gcc and clang are missing")


def reason(error: OSError | subprocess.CalledProcessError) -> str:
    """Describe in one line why the compilation failed."""
    if isinstance(error, OSError):
        return f"{error.filename}: {error.strerror}" if error.filename else str(error)
    lines = [line.partition("error: ")[2] for line in error.stderr.splitlines()]
    return next(filter(None, lines), f"`{error.cmd[0]}` failed with exit status {error.returncode}")


def platform_tag(machine: str) -> str:
    """The platform in the name of the wheel."""
    if machine:
        return f"manylinux_{GLIBC.replace('.', '_')}_{machine}.manylinux2014_{machine}"
    return sysconfig.get_platform().replace("-", "_").replace(".", "_")
