"""A log means the same as in the release that wrote it. `create_logs.py` has recorded these."""

from __future__ import annotations

import json
import lzma
from pathlib import Path

import pytest

from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from tests.marks import thorough
from tests.suites.released.entries import apply
from tests.suites.released.sources import LATEST, RELEASES

LOGS = Path(__file__).parent / "files" / "logs"


@pytest.mark.parametrize(
    "version", [LATEST, *thorough(*(one for one in RELEASES if one != LATEST))]
)
def test_each_entry_has_the_same_result_and_digest(version: str) -> None:
    """Also those that the release could not decode."""
    for log in json.loads(lzma.decompress((LOGS / f"{version}.json.xz").read_bytes())):
        machine = ReplicatedState(decode_command)
        for entry, expected in log:
            assert apply(machine, entry, version not in ("0.1.0", "0.2.0")) == expected, entry
