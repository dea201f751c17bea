"""Everything released must still exist: exports, signatures, options, metrics, log events.

`released/names.py` writes the records. Names are added with each release, and never removed.
"""

from __future__ import annotations

import json
from importlib import import_module

import pytest

import raftudp
from tests.suites.released.names import CURRENT, RECORD, SIGNATURES, signatures

RELEASED: dict[str, list[str]] = json.loads(RECORD.read_text())
BELOW_THE_FLOOR = {"InstallSnapshotResponse"}
"""The labels of messages that were only exchanged with replicas before the previous release."""


def test_every_kind_of_name_is_compared() -> None:
    """Each kind of name is compared, and no list is empty."""
    assert CURRENT.keys() == RELEASED.keys()
    assert all(RELEASED.values())


@pytest.mark.parametrize("kind", RELEASED)
def test_released_names_still_exist(kind: str) -> None:
    """Users' scripts, dashboards and log searches depend on these names."""
    assert set(RELEASED[kind]) - CURRENT[kind] - BELOW_THE_FLOOR == set()


def test_the_client_has_its_earlier_module() -> None:
    """Editors write this import into programs."""
    assert import_module("raftudp.client.udp_client").Client is raftudp.Client


def test_released_calls_still_work() -> None:
    """Each parameter keeps its name, position and default. A new one has a default."""
    current = signatures()
    changed = {}
    for name, released in json.loads(SIGNATURES.read_text()).items():
        now = set(current.get(name, ()))
        required = {one for one in now if "=" not in one}
        if not required <= set(released) <= now:
            changed[name] = now ^ set(released)
    assert changed == {}
