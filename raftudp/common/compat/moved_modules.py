"""An import hook that keeps the module paths of version 0.9.0 working for exported classes and
their result types.

Old paths remain in pickles, and in imports that editors have generated. Python tries this finder
last, so other imports don't get slower.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

MOVED: Final = {
    "raftudp.administration.cluster_creation": "raftudp.operations.administration.cluster_creation",
    "raftudp.client.udp_client": "raftudp.client.blocking_client",
    "raftudp.consensus.vocabulary": "raftudp.core.consensus.vocabulary",
    "raftudp.local.local_cluster": "raftudp.operations.local.local_cluster",
    "raftudp.machines.protocol": "raftudp.core.state_machines.protocol",
    "raftudp.store.commands": "raftudp.core.store.commands",
    "raftudp.store.keys.items": "raftudp.core.store.keys.items",
    "raftudp.store.keys.records": "raftudp.core.store.keys.records",
    "raftudp.wire.client_messages": "raftudp.formats.wire.client_messages",
}
_ADMIN_MESSAGES: Final = """
    AddMember Admin AdminAction AdminAnswer ChallengeAnswer ChallengeRequest CreateCluster
    DiagnosisAnswer DiagnosisRequest DigestAnswer DigestRequest Figure ForceLevel ForceSkip Heard
    HistoryAnswer HistoryRequest LogEntry OpenCluster OpenForRestore PastEvent RaiseLevel
    RecoverEpoch RemoveMember RestoreAnswer RestoreRequest SkipCommand StartMachine Stop
    SummarisedEntry Transfer
"""
MOVED_CLASSES: Final = {
    **{
        f"raftudp.formats.wire.client_messages.{name}": "raftudp.formats.wire.admin_messages"
        for name in _ADMIN_MESSAGES.split()
    },
    "raftudp.client.locks.held_lock.AsyncLock": "raftudp.client.locks.async_lock",
}


class MovedModules:
    """A finder and loader for `sys.meta_path`. Importing a module by its old name returns the
    module from its new location.
    """

    def __init__(self, moved: dict[str, str] = MOVED) -> None:
        self._moved = moved
        self._packages = {name.rpartition(".")[0] for name in moved}

    def find_spec(self, name: str, _path: object, _target: object = None) -> ModuleSpec | None:
        if name not in self._moved and name not in self._packages:
            return None
        return ModuleSpec(name, self, is_package=name in self._packages)  # type: ignore[arg-type]  # `importlib.abc` is slow to load

    def create_module(self, _spec: ModuleSpec) -> None:
        """Let Python create an empty module."""

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ in self._moved:
            sys.modules[module.__name__] = import_module(self._moved[module.__name__])


def moved_class(module: str, name: str) -> object:
    """Import an exported class that has moved out of `module`. The old module's `__getattr__` calls
    this function.
    """
    if (home := MOVED_CLASSES.get(f"{module}.{name}")) is None:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    return getattr(import_module(home), name)
