"""Observes the simulator's disk, and crashes a copy of it at a chosen point."""

from collections.abc import Callable
from functools import partial

import pytest

from raftudp.limits import SECTOR_BYTES
from raftudp.simulation.environment.disk import SimulatedFile, SimulatedFiles

_OPERATIONS = "open create rename remove sync_names make_folder move remove_folder"


def put_file(files: SimulatedFiles, name: str, data: bytes | bytearray) -> None:
    """Create or replace a file. Its content is durable."""
    files.files[name] = SimulatedFile(files, bytes(data))


def after_crash(
    files: SimulatedFiles, survives: Callable[[int], bool] = lambda _: True
) -> SimulatedFiles:
    """A copy of the directory after a crash at this moment. All names are kept.

    `survives` chooses among the unsynced sectors of each file, which are numbered from 0. Sectors
    after the durable end are always lost, so a file that was never synced is empty.
    """
    after = SimulatedFiles()
    after.aside = dict(files.aside)
    for name, file in files.files.items():
        copy = after.files[name] = SimulatedFile(after, bytes(file.durable))
        copy.data = file.data.copy()
        copy.dirty = file.dirty.copy()
        survivors = {
            sector
            for number, sector in enumerate(sorted(copy.dirty))
            if survives(number) and sector * SECTOR_BYTES < len(copy.durable)
        }
        copy.lose(survivors.__contains__)
    return after


def before_operation(files: SimulatedFiles, observe: Callable[[str, str], None]) -> None:
    """Call `observe(operation, name)` before each operation of the directory. It may raise."""

    def observed(operation: str, *names: str) -> object:
        observe(operation, names[0] if names else "")
        return getattr(SimulatedFiles, operation)(files, *names)

    for operation in _OPERATIONS.split():
        setattr(files, operation, partial(observed, operation))


def before_sync(patch: pytest.MonkeyPatch, observe: Callable[[], None]) -> None:
    """Call `observe` before each sync of a file."""
    original = SimulatedFile.sync

    def sync(file: SimulatedFile) -> None:
        observe()
        original(file)

    patch.setattr(SimulatedFile, "sync", sync)
