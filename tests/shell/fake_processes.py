"""Stands in for the processes of `raftudp up`."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field

from raftudp.operations.administration.administrative_command import Confirm
from raftudp.operations.administration.cluster_creation import CreatedCluster
from raftudp.operations.administration.quorum_recovery import Recovered
from raftudp.operations.local.process_failure import ProcessFailure
from tests.in_memory_cluster import CLUSTER


@dataclass
class FakeProcessManager:
    """A `ProcessManager` that records which servers it was told to start."""

    started: list[str] = field(default_factory=list)
    ended: set[str] = field(default_factory=set)
    forgotten: list[Sequence[str]] = field(default_factory=list)
    on_forget: Callable[[], None] = lambda: None
    recovered: list[str] = field(default_factory=list)
    declared_gone: list[list[str]] = field(default_factory=list)
    """For each recovery."""
    created: int = 0
    """How many clusters."""
    has_disks: bool = False
    failures: dict[str, ProcessFailure] = field(default_factory=dict)
    """By name, also of those that were started since then."""
    folders: list[str] = field(default_factory=list)

    def set_aside(self) -> list[str]:
        """The folders with data that was set aside."""
        return self.folders

    def forget(self, names: Sequence[str]) -> None:
        """Record the names."""
        self.forgotten.append(names)
        self.on_forget()

    def recover(
        self,
        survivor: str,
        confirm: Confirm,
        progress: Callable[[str], None],
        *,
        gone: Collection[str] = (),
    ) -> Recovered:
        """Recover, if the user confirms it."""
        confirm(CLUSTER.cluster_id, [f"{survivor} survives"])
        progress("opening")
        self.recovered.append(survivor)
        self.declared_gone.append(list(gone))
        return Recovered(CLUSTER._replace(epoch=2), survivor, is_new=True, notices=("a notice",))

    def init(self, confirm: Confirm, progress: Callable[[str], None]) -> CreatedCluster:
        """Create a cluster, if the user confirms it."""
        confirm(CLUSTER.cluster_id, ["The data of the old cluster is lost.", "A new one follows."])
        progress("creating")
        self.created += 1
        return CreatedCluster(CLUSTER, is_new=True, notices=("a notice",))

    def start(self, name: str) -> None:
        """Record the name."""
        self.started.append(name)
        self.ended.discard(name)

    def is_running(self, name: str) -> bool:
        """Whether the process runs."""
        return name not in self.ended

    def failure(self, name: str) -> ProcessFailure | None:
        """Why the process failed."""
        return self.failures.get(name) if name in self.ended else None

    def wait_until_ended(self, name: str, timeout_s: float) -> bool:
        """Processes end at once."""
        self.ended.add(name)
        return True
