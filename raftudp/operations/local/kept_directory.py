"""The directory of `raftudp up --data-directory`, which is kept after the run.

cluster              the number of replicas, their first port, and the user's own state machine;
                     marks the directory as one of `up`
key, marker          the shared key and the marker file of the cluster
ss-0/, ss-1/, ...    the data directories of the replicas
ss-0.log, ...        the logs of this run; ss-0.log.before: of the previous run
lock                 locked by the `raftudp up` that uses the directory
"""

import json
import os
import shutil
from pathlib import Path
from typing import Final, NamedTuple

from raftudp.common.user_files import read_limited
from raftudp.diagnosis.commands import shell_command
from raftudp.diagnosis.places import Places
from raftudp.errors import ConfigurationError
from raftudp.limits import KIB, VOTERS_MAXIMUM
from raftudp.operations.local.ports import HOST, consecutive
from raftudp.server.runtime.key_files.key_creation import new_key_text
from raftudp.system.disk.directory_lock import prevent_cleaning, take_lock
from raftudp.system.disk.disk_log import SET_ASIDE
from raftudp.system.disk.durability import BrokenLink, make_directory, sync, whole_file

FORMAT: Final = 1
REPLICAS: Final = 3
BASE_PORT: Final = 6000
_CLUSTER: Final = "cluster"
_LOCK: Final = "lock"
_KEY: Final = "key"
_NEW: Final = ".new"
_BEGUN: Final = {_LOCK, _KEY, _KEY + _NEW, _CLUSTER + _NEW}
"""The files that an interrupted first run of `raftudp up` may have left in its directory. A
directory with only these files counts as unused.
"""
_OF_A_NEW_VOLUME: Final = {"lost+found", ".snapshot"}
"""Entries that file systems create in the root of an empty volume."""
_FILE_BYTES_MAXIMUM: Final = 4 * KIB


class Layout(NamedTuple):
    """The settings of `raftudp up` that are stored in its directory, and reused by later runs."""

    replicas: int = REPLICAS
    base_port: int = BASE_PORT
    """The port of the first replica."""
    machine: str | None = None
    """The user's own state machine, as MODULE:CLASS; None if the cluster has none."""


class KeptDirectory:
    """The directory of `raftudp up --data-directory`. It is locked against other runs until
    `remove` or `leave` is called.
    """

    def __init__(
        self,
        path: Path,
        *,
        replicas: int | None,
        base_port: int | None,
        machine: str | None = None,
    ) -> None:
        """Create the directory if it is missing, or continue with its content.

        `replicas`, `base_port` and `machine`: None keeps the stored value. Other values are stored
        by `settle`. Raises ConfigurationError before anything is changed.
        """
        self.path = path.absolute()
        try:
            make_directory(self.path)
            _read(self.path)
            self._lock = os.open(self.path / _LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                self._take_lock()
                held = _read(self.path)
                self.layout = _merged(held, replicas, base_port, machine)
                self._require_key(is_new=held is None)
                self._cleaning_lock = prevent_cleaning(self.path)
            except BaseException:
                os.close(self._lock)
                raise
        except OSError as error:
            advice = "give a directory that can be written to"
            if isinstance(error, BrokenLink):
                advice = error.ADVICE
            raise ConfigurationError(
                f"--data-directory: {path} can't be used ({error.strerror}); {advice}"
            ) from error
        except ConfigurationError as error:
            raise ConfigurationError(f"--data-directory: {path}: {error}") from None

    def _take_lock(self) -> None:
        try:
            take_lock(self._lock, "`raftudp up`")
        except ConfigurationError as error:
            layout = _read(self.path)
            if layout is None:
                raise

            ports = consecutive(layout.base_port, layout.replicas)
            servers = [(f"ss-{number}", f"{HOST}:{port}") for number, port in enumerate(ports)]
            places = Places(str(self.path / "marker"), str(self.path / _KEY))
            command = shell_command(servers, places)
            raise ConfigurationError(
                f"{error}. To open a shell on the running cluster:\n{command}"
            ) from None

    def _require_key(self, *, is_new: bool) -> None:
        """Create the key file if the directory is new. Raises ConfigurationError if a used
        directory has lost its key file.

        The key is created before the `cluster` file, so an interrupted first run can't leave a
        cluster without a key.
        """
        key = self.path / _KEY
        if is_new and not key.exists():
            _write(key, new_key_text(), 0o600)
        if not key.exists():
            raise ConfigurationError(
                f"its key is missing: restore {key}; if no client uses that key, you can create a"
                f" new one with `raftudp keygen {key}`, because the data does not depend on it"
            )

    def settle(self) -> None:
        """Store the cluster's settings (`layout`) in the directory, and rename the logs of the
        previous run. May raise OSError.

        Call this only after all start-up checks have passed, because a refused run must change
        nothing.
        """
        facts = {"format": FORMAT, **self.layout._asdict()}
        _write(self.path / _CLUSTER, json.dumps(facts) + "\n", 0o666)
        for log in self.path.glob("ss-*.log"):
            log.replace(log.with_name(log.name + ".before"))

    def delete_all_data(self) -> None:
        """Delete the marker file and the data of all replicas. Folders in which a replica has set
        aside unusable data are kept. All replicas must be stopped.
        """
        (self.path / "marker").unlink(missing_ok=True)
        for number in range(self.layout.replicas):
            delete_data(self.path / f"ss-{number}")

    def remove(self) -> None:
        """Release the directory's locks at the end of a run. No file is deleted."""
        os.close(self._cleaning_lock)
        os.close(self._lock)

    def leave(self, *_unwanted: Path) -> None:
        """Release the directory's locks after a failed run. No file is deleted."""
        self.remove()


def delete_data(data: Path) -> None:
    """Delete the data directory of a stopped replica, atomically with respect to a crash. Folders
    in which the replica has set aside unusable data are kept, in a new directory at the same path.
    """
    aside = data.with_name(f"{data.name}.forgotten")
    _delete_moved(aside, data)
    if data.exists():
        data.rename(aside)
        _delete_moved(aside, data)


def set_aside_folders(data: Path) -> list[Path]:
    """The folders in a data directory to which the replica has moved files that it could no longer
    use, oldest first.
    """
    folders = [path for path in data.glob(f"{SET_ASIDE}*") if path.is_dir()]
    return sorted(path for path in folders if path.name.removeprefix(SET_ASIDE).isdecimal())


def _delete_moved(aside: Path, data: Path) -> None:
    """Delete `aside`, a data directory that was renamed for deletion, after moving its
    `set_aside_folders` back to the original path `data`. This also finishes an interrupted
    deletion, even if `data` is in use again.
    """
    for folder in set_aside_folders(aside):
        make_directory(data)
        place = data / folder.name
        number = 0
        while place.exists():
            number += 1
            place = data / f"{SET_ASIDE}{number:06}"
        folder.rename(place)
        sync(data)

    if aside.exists():
        shutil.rmtree(aside)


def _read(path: Path) -> Layout | None:
    """Read the `cluster` file; None if the directory is unused."""
    try:
        text = read_limited(path / _CLUSTER, _FILE_BYTES_MAXIMUM)
    except FileNotFoundError:
        others = sorted({entry.name for entry in path.iterdir()} - _BEGUN - _OF_A_NEW_VOLUME)
        if others:
            raise ConfigurationError(
                f"it has other files ({others[0]}), and no cluster of `raftudp up`; give a new or"
                " empty directory"
            ) from None
        return None

    try:
        facts = json.loads(text)
        written = facts["format"]
        layout = Layout(facts["replicas"], facts["base_port"], facts.get("machine"))
    except ValueError, KeyError, TypeError:
        raise ConfigurationError(
            f"its file {_CLUSTER} is damaged; write"
            f' {{"format": {FORMAT}, "replicas": {REPLICAS}, "base_port": {BASE_PORT}}} into it,'
            " with the numbers that it had"
        ) from None

    if type(written) is int and written > FORMAT:
        raise ConfigurationError(
            f"it has format {written}, and this version of raftudp reads formats up to {FORMAT};"
            " run the version that wrote it, or a later one"
        )
    if not (type(layout.replicas) is int and 1 <= layout.replicas <= VOTERS_MAXIMUM):
        raise ConfigurationError(f"its file {_CLUSTER} has no valid number of replicas")
    if not (type(layout.base_port) is int and 1 <= layout.base_port <= 65_535):
        raise ConfigurationError(f"its file {_CLUSTER} has no valid port")
    if not (layout.machine is None or type(layout.machine) is str):
        raise ConfigurationError(f"its file {_CLUSTER} has no valid name of a state machine")
    return layout


def _merged(
    held: Layout | None, replicas: int | None, base_port: int | None, machine: str | None
) -> Layout:
    """The settings of this run: the given values, otherwise the stored ones."""
    found = Layout() if held is None else held
    if held is not None and replicas is not None and replicas < held.replicas:
        raise ConfigurationError(
            f"it has {held.replicas} replicas: omit --replicas, or give at least as many; to remove"
            " one from the cluster, use 'member remove NAME' in the shell"
        )
    return Layout(
        found.replicas if replicas is None else replicas,
        found.base_port if base_port is None else base_port,
        found.machine if machine is None else machine,
    )


def _write(path: Path, text: str, mode: int) -> None:
    """Write a file durably. Its temporary name is fixed, so that `_BEGUN` can list it."""
    aside = path.with_name(path.name + _NEW)
    aside.unlink(missing_ok=True)

    with whole_file(path, mode=mode, aside=aside) as file:
        file.write(text.encode("ascii"))
