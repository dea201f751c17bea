"""Runs restic, which encrypts backups and keeps them in a repository.

restic takes the repository's address, password and credentials from the environment. Each restic
snapshot gets the cluster ID as its host name, because the names of pods change, and several
machines may back up one cluster.
"""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from hashlib import file_digest
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple

from raftudp.errors import BackupError

TAG: Final = "raftudp"
FILE_NAME: Final = "raftudp.backup"
"""The name of the backup file in each restic snapshot, which contains nothing else."""
_OURS: Final = ("--tag", TAG, "--path", f"/{FILE_NAME}")
"""The options of restic that select the snapshots with backups of raftudp.
raftudp/docs/guides/operate/recover.md#restore-a-lost-site uses the same options.
"""
TRANSFER_TIMEOUT_S: Final = 6 * 3600.0
"""The default timeout of a restic command. A command that hangs must end before the next nightly
backup starts.
"""
LOCK_WAIT_S: Final = 35 * 60
"""How long an upload waits for a locked repository. The lock of a killed process becomes stale
after 30 minutes.
"""
_PAUSE_S_MAXIMUM: Final = 60
_UNLOCK_TIMEOUT_S: Final = 120
"""The time for reading all locks and removing the stale ones. An append-only repository has a lock
of each earlier run.
"""
_STALE_LOCK_AGE: Final = timedelta(minutes=30)
"""The age at which restic takes any lock for stale. A running restic renews its lock before."""
_ERROR_LINES: Final = 8
_LOCKED: Final = "repository is already locked"
"""restic's error text for a locked repository. Older versions have neither an exit status for this
error nor --retry-lock.
"""
_INCOMPLETE: Final = re.compile(
    rb'^(could not load snapshot|Ignoring "|unable to remove )', re.MULTILINE
)
"""Matches restic's warnings about skipped files. Despite them, `snapshots`, `forget` and `prune`
can end with status 0.
"""
_STACK_FRAME: Final = re.compile(r"^.*\n\t.*\.(go|s):\d+.*\n?", re.MULTILINE)
_REQUIRED: Final = (
    ("RESTIC_REPOSITORY", "RESTIC_REPOSITORY_FILE"),
    ("RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND"),
)


class UploadedBackup(NamedTuple):
    """A restic snapshot that contains a backup of raftudp."""

    made_at: datetime
    short_id: str
    cluster_id: str
    is_empty: bool


def missing_settings(variables: Mapping[str, str]) -> list[str]:
    """The names of the environment variables that restic needs and that `variables` lacks."""
    return [names[0] for names in _REQUIRED if not any(map(variables.get, names))]


def backups(timeout_s: float) -> list[UploadedBackup]:
    """List the backups of all clusters in the restic repository, the latest first. Raises
    BackupError.

    A missing repository is not created. Otherwise, after a typo in its address, backups would
    silently go to the wrong place.
    """
    if missing := missing_settings(os.environ):
        raise BackupError(f"Set {' and '.join(missing)} in restic's Secret or file of settings.")

    output = _run(
        *("snapshots", "--no-lock", "--json", *_OURS),
        timeout_s=timeout_s,
        advice="Check the address, the password, the credentials and the network."
        " A new repository needs `restic init` first. `restic check` finds damaged files.",
    )

    snapshots = json.loads(output) or ()
    return sorted(map(_uploaded_backup, snapshots), reverse=True)


def _uploaded_backup(snapshot: Mapping[str, Any]) -> UploadedBackup:
    return UploadedBackup(
        made_at=datetime.fromisoformat(snapshot["time"]),
        short_id=snapshot["short_id"],
        cluster_id=snapshot.get("hostname", ""),
        is_empty="keys=0" in snapshot["tags"],
    )


def upload(
    backup: Path, cluster_id: str, keys: int | None, made_at: datetime, tell: Callable[[str], None]
) -> None:
    """Upload a backup file to the repository. Retries for about `LOCK_WAIT_S` while the repository
    is locked, as when another machine prunes it. Raises BackupError or OSError.

    `keys` becomes the tag `keys=N`, unless it is None. The tag `keys=0` marks an empty backup.
    """
    tags = TAG if keys is None else f"{TAG},keys={keys}"
    deadline_s = time.monotonic() + LOCK_WAIT_S
    pause_s = 1
    while True:
        with suppress(BackupError):  # the credentials may not allow it
            _remove_stale_locks()

        try:
            # From a pipe, restic would save a part of the file if this process is killed.
            with backup.open("rb") as file:
                _run(
                    *("backup", "--stdin", "--stdin-filename", FILE_NAME),
                    *("--host", cluster_id, "--tag", tags),
                    # An upload that has waited must not hide newer data.
                    *("--time", f"{made_at.astimezone(UTC):%Y-%m-%d %H:%M:%S.%f}"),
                    stdin=file,
                )
        except BackupError as error:
            if _LOCKED not in str(error) or time.monotonic() > deadline_s:
                raise
        else:
            return

        tell(f"The repository is locked. The next attempt is in {pause_s} s.")
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, _PAUSE_S_MAXIMUM)


def _remove_stale_locks() -> None:
    """Run `restic unlock`, unless another user's restic may be running. Raises BackupError.

    restic takes a lock of its own host for stale if it may not signal the lock's process. Without
    that lock, one user's `prune` would delete what the other is uploading.
    """
    deadline_s = time.monotonic() + _UNLOCK_TIMEOUT_S

    def run(*words: str) -> bytes:
        return _run(*words, timeout_s=deadline_s - time.monotonic())

    checked: set[str] = set()
    while time.monotonic() < deadline_s:
        # While locks were read, others may have been taken, or renewed under a new ID.
        listed = run("list", "locks", "--no-lock").decode(errors="replace").split()
        unchecked = sorted(set(listed) - checked)
        if not unchecked:
            run("unlock")
            return

        for lock_id in unchecked:
            if time.monotonic() >= deadline_s:
                return

            # A damaged lock stays for good, so it must not prevent the removal of the others.
            with suppress(BackupError, ValueError, KeyError, TypeError):
                if _is_recent_lock_of_other_user(run("cat", "lock", lock_id, "--no-lock")):
                    return
            checked.add(lock_id)


def _is_recent_lock_of_other_user(text: bytes) -> bool:
    """Whether a lock, as `restic cat lock` prints it, has another user ID and may be in use."""
    lock = json.loads(text)
    age = datetime.now(UTC) - datetime.fromisoformat(lock["time"])
    user_id = lock.get("uid", 0)  # restic leaves out root's ID
    return user_id != os.getuid() and age < _STALE_LOCK_AGE


def is_latest(backup: Path) -> bool:
    """Whether `restic dump latest`, which a restore uses, returns exactly this file's content.

    Raises BackupError or OSError.
    """
    read_end, write_end = os.pipe()  # there may be no room for a second copy
    with os.fdopen(read_end, "rb") as pipe, ThreadPoolExecutor(1) as thread:
        with os.fdopen(write_end, "wb") as output:
            fetched = thread.submit(file_digest, pipe, "sha256")
            _run("dump", "--no-lock", *_OURS, "latest", f"/{FILE_NAME}", stdout=output)
        with backup.open("rb") as file:
            return file_digest(file, "sha256").digest() == fetched.result().digest()


def delete_old(cluster_id: str, keep: int) -> None:
    """Delete this cluster's backups, except the latest `keep` and one for each of the latest `keep`
    days with a backup. Raises BackupError.
    """
    _run(
        *("forget", *_OURS, "--host", cluster_id, "--group-by", "host"),
        *("--keep-last", str(keep), "--keep-daily", str(keep)),
    )
    # `forget --prune` can delete the data of a snapshot that it has failed to remove.
    _run("prune")


def _run(
    *words: str,
    stdin: BinaryIO | int = subprocess.DEVNULL,
    stdout: BinaryIO | int = subprocess.PIPE,
    timeout_s: float = TRANSFER_TIMEOUT_S,
    advice: str = "",
) -> bytes:
    command = ["restic", *words, "--no-cache"]
    if authority := os.environ.get("RESTIC_CACERT"):
        command += ["--cacert", authority]  # Debian 12's restic does not read the variable

    try:
        done = subprocess.run(  # noqa: S603  # no shell
            command,
            stdin=stdin,
            stdout=stdout,
            stderr=subprocess.PIPE,
            # RESTIC_HOST would hide our snapshots. --time takes no time zone.
            env=os.environ | {"RESTIC_HOST": "", "TZ": "UTC"},
            timeout=timeout_s,
            check=True,
        )
    except OSError as error:
        raise BackupError(f"restic can't be started ({error.strerror}). Install it.") from None
    except subprocess.TimeoutExpired as error:
        what = f"did not finish within {timeout_s:g} s"
        errors = error.stderr
    except subprocess.CalledProcessError as error:
        what = f"failed with status {error.returncode}"
        errors = error.stderr
    else:
        if not _INCOMPLETE.search(done.stderr):
            return done.stdout
        what = "has skipped files"
        errors = done.stderr

    error_output = (errors or b"").decode(errors="replace")
    text = "\n".join(map(_plain_text, error_output.splitlines()))
    lines = _STACK_FRAME.sub("", text).splitlines()[-_ERROR_LINES:]
    message = "\n".join([f"`restic {words[0]}` {what}.", *lines, advice])
    raise BackupError(_without_password(message).strip())


def _plain_text(line: str) -> str:
    """The message in a line of restic's error output. With --json, some of restic's errors are JSON
    too.
    """
    try:
        return str(json.loads(line)["message"])
    except ValueError, KeyError, TypeError:
        return line


def _without_password(text: str) -> str:
    """Remove passwords from an error message of restic. If restic can't parse a repository's
    address, it prints the whole address and quotes the invalid part; either may contain a password.
    """
    text = re.sub(r'(invalid (?:port|URL escape)) ".*"', r"\1", text)
    return re.sub(r"(//[^\s:/]*:).*@", r"\1***@", text)
