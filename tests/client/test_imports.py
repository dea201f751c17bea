"""A program loads only what it uses, and still finds every released name."""

import subprocess
import sys
from pkgutil import iter_modules

import raftudp
from raftudp import client

PROGRAM = """
import sys
before = set(sys.modules)
from raftudp import Client, Item, NotDone, Written
assert "raftudp.client.connection.link" not in sys.modules
Client(sys.argv[1]).close()
print(*set(sys.modules) - before)
"""
SLOW = {"asyncio", "click", "importlib.metadata", "ssl", "structlog"}


def test_a_client_loads_no_slow_module(silent_server: str) -> None:
    """They would slow down a script that reads one key."""
    loaded = subprocess.check_output([sys.executable, "-c", PROGRAM, silent_server], text=True)
    assert "raftudp.client.connection.link" in loaded
    assert not SLOW.intersection(loaded.split())


def test_no_package_of_the_client_loads_its_own_modules() -> None:
    """Python locks a module before its package. So two threads that load such a package and one of
    its modules at the same time would wait for each other, and one would get an error.
    """
    packages = [one.name for one in iter_modules(client.__path__, "raftudp.client.") if one.ispkg]
    program = f"import sys, {', '.join(packages)}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert [name for name in loaded if name.rpartition(".")[0] in packages] == []


def test_each_name_that_can_be_imported_is_exported() -> None:
    classes = {name for name in dir(raftudp) if name[0].isupper()} - {"TYPE_CHECKING"}
    assert classes == set(raftudp.__all__) - {"__version__"}


def test_each_export_is_found() -> None:
    """Two classes of one name would be confused."""
    assert all(getattr(raftudp, name) for name in raftudp.__all__)
    assert raftudp.StateMachine.__module__ == "raftudp.core.state_machines.protocol"
    assert raftudp.Lock.__module__.startswith("raftudp.client")
