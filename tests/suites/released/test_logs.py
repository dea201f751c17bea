"""A log means the same as in the release that wrote it. `create_logs.py` has recorded these."""

import json
import lzma
from pathlib import Path

import pytest

from raftudp.core.store.state_machine import ReplicatedState
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.records import decode_command
from raftudp.version import __version__
from tests.marks import thorough
from tests.suites.released.entries import apply
from tests.suites.released.sources import PREVIOUS_LEVEL, RELEASES

LOGS = Path(__file__).parent / "files" / "logs"
VERSIONS = (*RELEASES, __version__) if LEVEL_SUPPORTED > PREVIOUS_LEVEL else RELEASES
RECORDED = [version for version in VERSIONS if version.endswith(".0") and version != "0.9.0"]
"""The versions with logs of their own, also this one if it has a new feature level. Those of a
patch release and of 0.9.0 equal the logs of the release before it.
"""


@pytest.mark.parametrize("version", [*RECORDED[-2:], *thorough(*RECORDED[:-2])])
def test_each_entry_has_the_same_result_and_digest(version: str) -> None:
    """Also those that the release could not decode."""
    for log in json.loads(lzma.decompress((LOGS / f"{version}.json.xz").read_bytes())):
        machine = ReplicatedState(decode_command)
        for entry, expected in log:
            assert apply(machine, entry, version not in ("0.1.0", "0.2.0")) == expected, entry
