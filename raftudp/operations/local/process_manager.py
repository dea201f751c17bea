"""The administration of a `LocalCluster`, for the shell and the live page of `raftudp up`."""

from collections.abc import Callable, Collection, Sequence

from raftudp.client.blocking_client import Client
from raftudp.client.steps import AdminSteps
from raftudp.diagnosis.places import Prompt
from raftudp.operations.administration import quorum_recovery as recovery
from raftudp.operations.administration.administrative_command import CommandSettings, Confirm
from raftudp.operations.administration.cluster_creation import (
    CreatedCluster,
    create_cluster,
    replace_lost_cluster,
)
from raftudp.operations.administration.quorum_recovery import Recovered
from raftudp.operations.local.local_cluster import LocalCluster, processes_of
from raftudp.system.marker.file_marker import FileMarker

CREATION_TIMEOUT_S = 30.0


class ProcessManager:
    """Starts, wipes and recovers replicas whose processes belong to this program."""

    def __init__(self, cluster: LocalCluster, client: Client) -> None:
        self._cluster = cluster
        self._client = client

        processes = processes_of(cluster)
        self.has_disks = processes.has_disks
        self.set_aside = processes.set_aside
        self.is_running = processes.is_running
        self.failure = processes.failure
        self.wait_until_ended = processes.wait_until_ended
        self.start = cluster.start

    def forget(self, names: Sequence[str]) -> None:
        """Wipe these replicas, start them again, and wait until they answer."""
        self._cluster.wipe(*names)

    def recover(
        self,
        survivor: str,
        confirm: Confirm,
        progress: Callable[[str], None],
        *,
        gone: Collection[str] = (),
    ) -> Recovered:
        """Like `raftudp recover`, for these replicas."""
        return recovery.recover(
            list(self._cluster.addresses.items()),
            FileMarker(self._cluster.marker_file),
            AdminSteps(self._client),
            self._settings(progress),
            survivor=survivor,
            gone={*gone, *self._gone()},
            confirm=confirm,
        )

    def init(self, confirm: Confirm, progress: Callable[[str], None]) -> CreatedCluster:
        """Create the cluster as `raftudp init` does. If the marker file exists but no replica
        reports any data, replace the lost cluster as `--after-total-loss` does.
        """
        servers = list(self._cluster.addresses.items())
        marker = FileMarker(self._cluster.marker_file)
        settings = self._settings(progress)

        with self._cluster.client() as client:  # `self._client` expects the lost cluster
            before = marker.read()
            answers = [report.answer for report in client.status()]
            has_data = any(answer and answer.cluster for answer in answers)
            if before is None or has_data:
                return create_cluster(servers, marker, AdminSteps(client), settings)

            lost = before.cluster.cluster_id
            return replace_lost_cluster(
                servers, marker, AdminSteps(client), settings, lost=lost, confirm=confirm
            )

    def _settings(self, progress: Callable[[str], None]) -> CommandSettings:
        return CommandSettings(
            CREATION_TIMEOUT_S,
            progress,
            str(self._cluster.key_file),
            prompt=Prompt.SHELL_OF_UP,
            in_memory=not self.has_disks,
        )

    def _gone(self) -> list[str]:
        """The replicas that have lost their data, because they have no disks and are not
        running.
        """
        if self.has_disks:
            return []
        return [name for name in self._cluster.addresses if not self.is_running(name)]
