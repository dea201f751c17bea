"""Runs restic, which encrypts backups and keeps them in a repository.

restic takes the address, the password and the credentials from the environment. A snapshot's host
is the cluster ID, because the names of pods change, and several machines back up one cluster.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import BinaryIO, Final

from raftudp.errors import BackupError

TAG: Final = "raftudp"
FILE_NAME: Final = "raftudp.backup"
"""Of the only file in each snapshot."""
TRANSFER_TIMEOUT_S: Final = 6 * 3600.0
"""A run that hangs must end before the next night's."""
_ERROR_LINES: Final = 8
_REQUIRED: Final = (
    ("RESTIC_REPOSITORY", "RESTIC_REPOSITORY_FILE"),
    ("RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND"),
)


def missing_settings(variables: Mapping[str, str]) -> list[str]:
    """The names of the variables that restic needs and does not have."""
    return [names[0] for names in _REQUIRED if not any(map(variables.get, names))]


def latest_cluster(timeout_s: float) -> str | None:
    """The ID of the cluster that made the latest backup, if there is one. Raises BackupError.

    A missing repository is not created: a mistyped address would get the backups unnoticed.
    """
    if missing := missing_settings(os.environ):
        raise BackupError(f"Set {' and '.join(missing)} in restic's Secret or file of settings.")
    output = _run(
        *("snapshots", "--no-lock", "--json", "--tag", TAG),
        timeout_s=timeout_s,
        advice="Check the address, the password, the credentials and the network."
        " A new repository needs `restic init` first.",
    )
    snapshots = json.loads(output)
    if not snapshots:
        return None
    return str(max(snapshots, key=lambda one: datetime.fromisoformat(one["time"]))["hostname"])


def upload(backup: Path, cluster_id: str, keys: int) -> None:
    """Add a complete backup. Raises BackupError or OSError."""
    _run("unlock")  # removes only stale locks
    # restic reads the file itself. From a pipe, it would save a part if this process is killed.
    with backup.open("rb") as file:
        _run(
            *("backup", "--stdin", "--stdin-filename", FILE_NAME),
            *("--host", cluster_id, "--tag", f"{TAG},keys={keys}"),
            stdin=file,
        )


def delete_old(cluster_id: str, keep: int) -> None:
    """Keep this cluster's latest backups, and one for each of as many days. Raises BackupError."""
    _run(
        *("forget", "--prune", "--host", cluster_id, "--tag", TAG, "--group-by", "host"),
        *("--keep-last", str(keep), "--keep-daily", str(keep)),
    )


def _run(
    *words: str,
    stdin: BinaryIO | int = subprocess.DEVNULL,
    timeout_s: float = TRANSFER_TIMEOUT_S,
    advice: str = "",
) -> bytes:
    command = ["restic", *words, "--no-cache"]
    if authority := os.environ.get("RESTIC_CACERT"):
        command += ["--cacert", authority]  # Debian 12's restic does not read the variable
    try:
        return subprocess.run(  # noqa: S603  # no shell
            command, stdin=stdin, capture_output=True, timeout=timeout_s, check=True
        ).stdout
    except OSError as error:
        raise BackupError(f"restic can't be started ({error.strerror}). Install it.") from None
    except subprocess.TimeoutExpired as error:
        what, errors = f"did not finish within {timeout_s:g} s", error.stderr
    except subprocess.CalledProcessError as error:
        what, errors = f"failed with status {error.returncode}", error.stderr
    lines = (errors or b"").decode(errors="replace").splitlines()[-_ERROR_LINES:]
    message = "\n".join([f"`restic {words[0]}` {what}.", *map(_plain_text, lines), advice])
    raise BackupError(_without_password(message).strip())


def _plain_text(line: str) -> str:
    """With --json, some of restic's errors are JSON too."""
    try:
        return str(json.loads(line)["message"])
    except (ValueError, KeyError, TypeError):
        return line


def _without_password(text: str) -> str:
    """restic prints an address that it can't parse in full, and quotes the wrong part of it."""
    text = re.sub(r'(invalid (?:port|URL escape)) ".*"', r"\1", text)
    return re.sub(r"(//[^\s:/]*:).*@", r"\1***@", text)
