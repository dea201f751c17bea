"""The previous release, from the history of this repository, for comparisons in one run."""

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.suites.performance.measuring import AbsentError, write_bytecode
from tests.suites.released.sources import PREVIOUS, unpack_package


@contextmanager
def released_source() -> Iterator[Path]:
    """A temporary folder with the released package. Raises AbsentError.

    Python takes the package from there if it is started in this folder.
    """
    with tempfile.TemporaryDirectory(prefix="raftudp-benchmark-") as directory:
        source = Path(directory)
        try:
            unpack_package(PREVIOUS, source)
        except (OSError, subprocess.CalledProcessError) as error:
            raise AbsentError(f"the release needs git and the whole history: {error}") from None

        write_bytecode(source)
        yield source
