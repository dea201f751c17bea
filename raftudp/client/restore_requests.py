"""Sends the commands of a restore. It is for `raftudp restore`, not for applications."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Final

from raftudp.client.blocking_client import Client
from raftudp.client.calls import run, value_or_raise
from raftudp.client.client_base import state_of
from raftudp.client.coroutines import run_blocking
from raftudp.client.requests import Administer, Question
from raftudp.client.results import Administered, RestoreResult, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.restores.commands import RestoreBlock, RestoreOperation
from raftudp.errors import ClientError
from raftudp.formats.wire.admin_messages import (
    OpenForRestore,
    RestoreAnswer,
    RestoreRequest,
)

BLOCKS_AT_A_TIME: Final = 4
"""Maximum number of a backup's data blocks that a restore has in flight. While one block is sent,
others are replicated, written and applied.
"""


class RestoreRequests:
    """Sends the requests of a restore. Methods raise ClientError, like the writes of a client."""

    def __init__(self, client: Client) -> None:
        self._state = state_of(client)

    def open_cluster(self, cluster: Cluster, *, timeout: float) -> Administered:
        """Open a new cluster for a restore only. It refuses reads and writes until the restore
        ends.
        """
        request = Administer(server=None, action=OpenForRestore(cluster))
        return run_blocking(run, self._state, request, Administered, timeout)

    def pending(self, *, timeout: float) -> RestoreAnswer:
        """Ask the leader for the options of the pending restore; `restore_id` is 0 if there is
        none.
        """
        question = Question(RestoreRequest(0), None)
        return run_blocking(run, self._state, question, RestoreAnswer, timeout)

    def execute(self, command: RestoreOperation, *, timeout: float) -> RestoreResult:
        """Send one command of a restore, and return its result."""
        return run_blocking(run, self._state, command, RestoreResult, timeout)

    def send_blocks(
        self, blocks: Iterable[RestoreBlock], *, timeout: float
    ) -> Iterator[tuple[RestoreBlock, RestoreResult]]:
        """Send several blocks at a time. Yields each with its result, in order. `timeout` is for
        each block.
        """
        state = self._state
        unsent = iter(blocks)
        under_way: deque[tuple[RestoreBlock, Callable[[], Value | ClientError]]] = deque()

        while True:
            for block in islice(unsent, BLOCKS_AT_A_TIME - len(under_way)):
                begun = state.begin(block, timeout)
                wait = partial(state.thread.wait, block, timeout, begun)
                under_way.append((block, wait))
            if not under_way:
                return

            oldest, wait_for_oldest = under_way.popleft()
            yield oldest, value_or_raise(wait_for_oldest(), RestoreResult)
