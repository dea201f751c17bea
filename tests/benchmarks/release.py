"""The previous release, from the history of this repository, for comparisons in one run."""

from __future__ import annotations

import subprocess
import sysconfig
from pathlib import Path

from raftudp import native
from tests.benchmarks.figures import ROOT
from tests.benchmarks.measuring import AbsentError

RELEASE = "0.5.0"
COMMIT = "52df5067"
COMPILER = ("cc", "-std=c11", "-O2", "-fPIC", "-shared", "-fvisibility=hidden")


def build_release(directory: Path) -> Path:
    """A folder with the released package. It has its native module if this checkout has one.

    Python takes the package from there if it is started in this folder. Raises AbsentError.
    """
    source = directory / "release"
    source.mkdir()
    folder = source / "raftudp" / "native"
    try:
        archive = ["git", "-C", str(ROOT), "archive", COMMIT, "raftudp", "shell"]
        packed = subprocess.run(archive, capture_output=True, check=True).stdout
        subprocess.run(["tar", "-x", "-C", source], input=packed, check=True)
        (source / "shell" / "raftudp_shell").rename(source / "raftudp_shell")
        if native.IS_ACTIVE:
            headers, built = f"-I{sysconfig.get_path('include')}", folder / "_native.abi3.so"
            subprocess.run([*COMPILER, headers, *folder.glob("*.c"), "-o", built], check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise AbsentError(f"the release needs git, the whole history, and cc: {error}") from None
    return source
