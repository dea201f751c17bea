"""An administrator who saves and restores a cluster while programs use it."""

from collections.abc import Callable
from pathlib import Path

from raftudp import LocalCluster
from raftudp.client.steps import AdminSteps
from raftudp.operations.administration.administrative_command import CommandSettings
from raftudp.operations.administration.backup import back_up
from raftudp.operations.administration.replacement import Replacement, new_name
from raftudp.operations.administration.restore import restore
from raftudp.operations.administration.restore_plan import RestoreOptions
from raftudp.system.marker.file_marker import FileMarker
from tests.suites.integration.http_gateway.callers import TIMEOUT_S


class Administrator:
    def __init__(self, cluster: LocalCluster, file: Path) -> None:
        self.cluster = cluster
        self.client = cluster.client(timeout=TIMEOUT_S)
        self._file = file

    def back_up(self) -> None:
        """The key `a` changes afterwards."""
        self.client.put("a", "saved")
        back_up(AdminSteps(self.client), self._file, CommandSettings(TIMEOUT_S))
        self.client.put("a", "later")

    def restore(
        self, before_switch: Callable[[], object] = tuple, keep: tuple[bytes, ...] = ()
    ) -> None:
        def show_work(work: str, _share: float | None) -> None:
            if work.startswith("switching"):
                before_switch()

        restore(
            self._file,
            list(self.cluster.addresses.items()),
            FileMarker(self.cluster.marker_file),
            self.client,
            CommandSettings(TIMEOUT_S, show_work=show_work),
            replacement=Replacement(lambda *_: None, new_name(self._file)),
            options=RestoreOptions(kept_prefixes=keep),
        )
        assert self.client.get("a").value == b"saved"
