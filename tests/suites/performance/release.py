"""The previous release, from the history of this repository, for comparisons in one run."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.suites.performance.comparison.group import Pair, pair_of
from tests.suites.performance.measuring import AbsentError, write_bytecode
from tests.suites.performance.sides import Raftudp
from tests.suites.released.sources import PREVIOUS, unpack_package

RELEASE = PREVIOUS


def build_release(directory: Path) -> Path:
    """A folder with the released package.

    Python takes the package from there if it is started in this folder. Raises AbsentError.
    """
    source = directory / "release"
    source.mkdir()
    try:
        unpack_package(RELEASE, source)
    except (OSError, subprocess.CalledProcessError) as error:
        raise AbsentError(f"the release needs git and the whole history: {error}") from None
    write_bytecode(source)
    return source


@contextmanager
def released_source() -> Iterator[Path]:
    """The folder of `build_release`, which is deleted afterwards."""
    with tempfile.TemporaryDirectory(prefix="raftudp-benchmark-") as directory:
        yield build_release(Path(directory))


@contextmanager
def with_release(_scale: float) -> Iterator[Pair]:
    """A cluster of this checkout, and one of the release."""
    with (
        released_source() as source,
        pair_of(Raftudp(on_disk=True), Raftudp(on_disk=True, source=source)) as pair,
    ):
        yield pair
