"""The source of each release, from the history of this repository."""

import subprocess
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
    "0.13.0": "8236f8a5",
    "0.14.0": "ec047ba8",
}
RELEASES = tuple(COMMITS)
"""What any of them has stored opens with this version."""
PREVIOUS = RELEASES[-1]
"""The only release whose clients and members are supported beside this version."""
PREVIOUS_LEVEL = 13
"""The highest feature level of `PREVIOUS`, at which its new clusters begin."""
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
