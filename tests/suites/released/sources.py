"""The source of each release, from the history of this repository."""

import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

COMMITS = {
    "0.1.0": "0b0a47d",
    "0.2.0": "a15e8c4",
    "0.3.0": "5b16923",
    "0.4.0": "085c376",
    "0.5.0": "52df506",
    "0.6.0": "d7a7ac58",
    "0.7.0": "8415dc2a",
    "0.8.0": "c7c28925",
    "0.9.0": "8eacce50",
    "0.10.0": "796795cf",
    "0.11.0": "ec826568",
    "0.11.1": "135dedaa",
    "0.11.2": "40c6b808",
    "0.11.3": "4b936215",
    "0.11.4": "1c190fd0",
    "0.11.5": "eee5c7bd",
    "0.11.6": "fe5c14f7",
    "0.11.7": "eb1c4c36",
    "0.11.8": "a7a2af96",
    "0.11.9": "70c480a6",
    "0.11.10": "76f9e72c",
    "0.11.11": "2e8995e5",
    "0.11.12": "927152fe",
    "0.11.13": "c7d79f3f",
    "0.12.0": "128de4dd",
}
RELEASES = tuple(COMMITS)
"""What any of them has stored opens with this version."""
PREVIOUS = RELEASES[-1]
"""The release from which a running cluster is upgraded."""
PREVIOUS_LEVEL = 11
"""The highest feature level of `PREVIOUS`, at which its new clusters begin."""
LAST_AT_FLOOR = "0.11.13"
"""The last release whose highest feature level is the floor."""
TOO_OLD = "0.10.0"
"""The last release whose replicas and clients don't work with this version."""
COMPATIBLE = RELEASES[RELEASES.index("0.11.13") :]
"""The releases whose clients and members are supported beside this version."""
COMPILER = ("cc", "-std=c11", "-fPIC", "-shared", "-fvisibility=hidden")
FILES = Path(__file__).parent / "files"


def unpack(release: str, directory: Path, *paths: str) -> None:
    """Write these files of a release, or all of them."""
    command = ["git", "-C", str(Path(__file__).parents[3]), "archive", COMMITS[release], *paths]
    archive = subprocess.run(command, capture_output=True, check=True).stdout
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)


def unpack_package(release: str, directory: Path) -> None:
    """Python takes raftudp and its shell from this directory if it is started there."""
    unpack(release, directory, "raftudp", "shell")
    if (shell := next(directory.glob("shell/**/raftudp_shell"), None)) is not None:
        shell.rename(directory / shell.name)
    # The first releases read their version here.
    metadata = directory / f"raftudp-{release}.dist-info" / "METADATA"
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: raftudp\nVersion: {release}\n")


def can_build_native_module(release: str) -> bool:
    """Whether this is a release 0.11.x, which has a C module, and this machine can compile it."""
    if not release.startswith("0.11."):
        return False

    has_headers = Path(sysconfig.get_path("include"), "Python.h").exists()
    is_supported = sys.platform == "linux" and "t" not in sys.abiflags
    return is_supported and has_headers and shutil.which(COMPILER[0]) is not None


def build_native_module(directory: Path) -> None:
    """Compile the C module of a release that was unpacked."""
    folder = directory / "raftudp" / "native"
    headers = f"-I{sysconfig.get_path('include')}"
    files = [*folder.glob("*.c"), "-o", folder / "_native.abi3.so"]
    subprocess.run([*COMPILER, "-O0", headers, *files], check=True)
