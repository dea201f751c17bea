"""Implements `restore --dry-run`, which runs a restore but stops before the first change."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, NoReturn

from raftudp.client.results import Reported
from raftudp.diagnosis.commands import NamedAddresses
from raftudp.errors import BackupError, ClientError
from raftudp.formats.wire.admin_messages import DiagnosisAnswer
from raftudp.operations.administration.administrative_command import CommandSettings, Replicas
from raftudp.operations.administration.cluster_creation import CreatedCluster
from raftudp.operations.administration.replacement import PresentData
from raftudp.operations.administration.restore_steps import AskToReplace, FetchPresent, RestoreSteps
from raftudp.system.marker.content import Marker, MarkerContent, MarkerState

type Create = Callable[[NamedAddresses, Marker, Replicas, CommandSettings], CreatedCluster]


def find_cluster(
    create: Create,
    expected: NamedAddresses,
    marker: Marker,
    replicas: Replicas,
    settings: CommandSettings,
) -> CreatedCluster:
    """Run the function `create` read-only, stopping it before it would change anything. Returns the
    cluster that it would find or create.
    """
    reader = _ReadOnlyReplicas(replicas)
    try:
        return create(expected, _ReadOnlyMarker(marker), reader, settings._replace(opener=reader))
    except _WouldChange as change:
        content = change.content or marker.read()
    if content is None:
        raise BackupError(f"The marker file {marker} was removed. Run the same command again.")

    is_new = content.state is MarkerState.CREATING
    return CreatedCluster(content.cluster, is_new, notices=())


def would_change(
    steps: RestoreSteps, present: PresentData, *, is_new: bool, is_pending: bool
) -> bool:
    """Return whether the restore would change anything. Only its read-only steps are run; they
    leave the restore's plan in `steps`. Raises ClientError.
    """
    procedure = steps.run(is_new=is_new, is_pending=is_pending)
    with suppress(StopIteration):
        step = next(procedure)
        while isinstance(step, FetchPresent):
            fetched = present.fetch()
            if fetched is not None:
                steps.check_machine(fetched)
            step = procedure.send(fetched)

        if isinstance(step, AskToReplace):
            present.check_place(step.present, is_resumed=is_pending)
        return True
    return False


class _WouldChange(Exception):
    def __init__(self, content: MarkerContent | None = None) -> None:
        self.content = content
        """The content that the command would write to the marker file. None if the existing marker
        file describes the cluster.
        """


class _ReadOnlyMarker:
    def __init__(self, marker: Marker) -> None:
        self._marker = marker

    def __str__(self) -> str:
        return str(self._marker)

    def read(self) -> MarkerContent | None:
        return self._marker.read()

    def create(self, content: MarkerContent) -> NoReturn:
        raise _WouldChange(content)

    def replace(self, expected: MarkerContent, content: MarkerContent) -> NoReturn:
        if content.cluster == expected.cluster:
            raise _WouldChange(expected)
        raise _WouldChange(content)


class _ReadOnlyReplicas:
    def __init__(self, replicas: Replicas) -> None:
        self._replicas = replicas

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        return self._replicas.ask_status(servers, timeout=timeout)

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float
    ) -> Mapping[str, DiagnosisAnswer]:
        return self._replicas.ask_diagnosis(servers, timeout=timeout)

    def _stop(self, *_: Any, **__: Any) -> NoReturn:
        raise _WouldChange

    create_cluster = open_cluster = recover_epoch = _stop
