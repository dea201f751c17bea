"""Pickles and imports that name the modules of earlier releases still work."""

from __future__ import annotations

import subprocess
import sys
from importlib import import_module

import pytest

from tests.suites.integration.released_version import in_tiers, released_source
from tests.suites.released.sources import RELEASES

DUMP = """
import pickle, sys, raftudp
exports = {name: getattr(raftudp, name) for name in raftudp.__all__ if name != "__version__"}
from raftudp.administration.cluster_creation import CreatedCluster
from raftudp.store.keys.records import KeyValue
from raftudp.wire.client_messages import Figure, Heard, LogEntry, PastEvent
in_results = CreatedCluster, KeyValue, Figure, Heard, LogEntry, PastEvent
objects = exports, in_results, raftudp.Item(b"k", b"v", 9), raftudp.Rejected("no")
pickle.dump(objects, sys.stdout.buffer)
"""
LOAD = """
import pickle, sys
exports, _, item, error = pickle.load(sys.stdin.buffer)
import raftudp
assert all(kind is getattr(raftudp, name) for name, kind in exports.items())
assert item.revision == 9 and error.args == ("no",)
"""


@pytest.mark.thorough
@pytest.mark.parametrize("release", in_tiers(RELEASES[RELEASES.index("0.8.0") :], "0.8.0"))
def test_pickles_find_each_exported_class(release: str) -> None:
    """Also in a process that has not imported raftudp yet."""
    pickled = subprocess.check_output([sys.executable, "-c", DUMP], cwd=released_source(release))
    subprocess.run([sys.executable, "-c", LOAD], input=pickled, check=True)


def test_an_internal_module_has_only_its_new_name() -> None:
    """A second copy of a module would have other classes."""
    with pytest.raises(ModuleNotFoundError):
        import_module("raftudp.consensus.server")
