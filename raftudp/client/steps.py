"""The individual requests that make up the commands `init`, `recover`, `skip` and `backup`.

Sending them in the wrong order can lose data. `raftudp.operations.administration` sends them in the
safe order.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from raftudp.client import calls
from raftudp.client.blocking_client import Client
from raftudp.client.calls import run
from raftudp.client.client_base import state_of
from raftudp.client.coroutines import run_blocking
from raftudp.client.methods import AsyncMethods, wait_for_answer
from raftudp.client.requests import Administer, ClientOperation, Question
from raftudp.client.results import Administered, Fetched, Reported, ServerReport, Value
from raftudp.core.consensus.vocabulary import Cluster, Membership
from raftudp.errors import ClientError
from raftudp.formats.wire.admin_messages import (
    CreateCluster,
    DiagnosisAnswer,
    ForceSkip,
    OpenCluster,
    RecoverEpoch,
    SkipCommand,
)
from raftudp.formats.wire.client_messages import Backup, BackupNoted, BackupSaved, MemberBackup


class AdminSteps:
    """The requests that the administrative commands send. Methods raise ClientError, like those of
    the client.
    """

    def __init__(self, client: Client, *, backup_from: str | None = None) -> None:
        """Send the requests through `client`. If `backup_from`, the `HOST:PORT` of a member, is
        given, backups are made from that member's own copy of the data.
        """
        self._client = client
        self._backup_from = backup_from

    def _block_question(self, token: bytes, number: int, server: str | None) -> Question:
        if self._backup_from is None:
            return Question(Backup(0, token, number), server)
        return Question(MemberBackup(0, token, number), self._backup_from)

    def _call[ValueT: Value](
        self, operation: ClientOperation, kind: type[ValueT], timeout: float
    ) -> ValueT:
        return run_blocking(run, state_of(self._client), operation, kind, timeout)

    def ask_status(
        self, servers: Sequence[str], *, timeout: float
    ) -> Mapping[str, Reported | ClientError]:
        """The status of these servers, or an error for each."""
        return self._client.ask_status(servers, timeout=timeout)

    def ask_diagnosis(
        self, servers: Iterable[str], *, timeout: float
    ) -> Mapping[str, DiagnosisAnswer]:
        """What these servers know about their machines and connections, as far as they answer."""
        return run_blocking(AsyncMethods.ask_diagnosis, self._client, servers, timeout=timeout)

    def wait_for_answer(self, server: str | None = None, *, timeout: float) -> list[ServerReport]:
        """Return the status of all servers once `server` has answered (any server if it is None),
        or when the timeout is over.
        """
        return run_blocking(wait_for_answer, self._client, timeout, server)

    def create_cluster(
        self, server: str, cluster: Cluster, membership: Membership, *, timeout: float
    ) -> Administered:
        """Tell an empty server, by `HOST:PORT`, to join a new cluster."""
        operation = Administer(server, CreateCluster(cluster, membership))
        return self._call(operation, Administered, timeout)

    def recover_epoch(self, server: str, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell one server, by `HOST:PORT`, to continue alone in a new recovery epoch."""
        return self._call(Administer(server, RecoverEpoch(cluster)), Administered, timeout)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        """Tell the leader to accept clients: the last step of creating or recovering a cluster."""
        return self._call(Administer(None, OpenCluster(cluster)), Administered, timeout)

    def skip_command(self, index: int, *, timeout: float, force: bool = False) -> Administered:
        """Tell the leader to skip the command at the log index `index`, for which the user's state
        machine lacks memory.
        """
        skip = ForceSkip(index) if force else SkipCommand(index)
        return self._call(Administer(None, skip), Administered, timeout)

    def fetch_backup(
        self, token: bytes, number: int, server: str | None, *, timeout: float
    ) -> Fetched:
        """Return a block of a backup, from the leader or from the server that has it."""
        return self._call(self._block_question(token, number, server), Fetched, timeout)

    def report_backup(self, token: bytes, server: str | None, *, timeout: float) -> None:
        """Tell the server that its backup is saved, for its metrics."""
        self._call(Question(BackupSaved(0, token), server), BackupNoted, timeout)

    def ask_for_block(
        self, token: bytes, number: int, server: str, *, timeout: float
    ) -> Callable[[], Fetched]:
        """Like `fetch_backup`, but returns at once, with the function that waits for the block."""
        question = self._block_question(token, number, server)
        state = state_of(self._client)
        wait = partial(state.thread.wait, question, timeout, state.begin(question, timeout))
        return lambda: calls.value_or_raise(wait(), Fetched)
