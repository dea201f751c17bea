"""Sends the commands of a restore. It is for `raftudp restore`, not for applications."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from time import monotonic
from typing import Final

from raftudp.client.calls import value_or_raise
from raftudp.client.results import RestoreResult, Value
from raftudp.client.udp_client import Client
from raftudp.errors import ClientError
from raftudp.store.restores.commands import RestoreBlock, RestoreOperation

BLOCKS_AT_A_TIME: Final = 4
"""While one block is sent, others are replicated, written and applied."""
PROMPT_S: Final = 1.0
"""If a block takes longer, fewer are sent at a time. Renewals of locks wait behind them."""


class RestoreRequests:
    """Methods raise ClientError, like the writes of a client."""

    def __init__(self, client: Client) -> None:
        self._client = client

    def execute(self, command: RestoreOperation, *, timeout: float) -> RestoreResult:
        """Send one command. The first one raises the cluster's feature level."""
        return self._client._call(command, RestoreResult, timeout)

    def send_blocks(
        self, blocks: Iterable[RestoreBlock], *, timeout: float
    ) -> Iterator[tuple[RestoreBlock, RestoreResult]]:
        """Send several blocks at a time. Yields each with its result, in order. `timeout` is for
        each block.
        """
        client, unsent, window = self._client, iter(blocks), 1
        under_way: deque[tuple[RestoreBlock, float, Callable[[], Value | ClientError]]] = deque()
        while True:
            while len(under_way) < window and (block := next(unsent, None)) is not None:
                begun = partial(client._thread.wait, block, timeout, client._begin(block, timeout))
                under_way.append((block, monotonic(), begun))
            if not under_way:
                return
            oldest, sent_s, wait = under_way.popleft()
            result = value_or_raise(wait(), RestoreResult)
            is_prompt = monotonic() - sent_s < PROMPT_S
            window = min(window + 1, BLOCKS_AT_A_TIME) if is_prompt else max(window - 1, 1)
            yield oldest, result
