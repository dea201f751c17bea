"""The types with which a service describes how to answer a call, without waiting itself. See
raftudp/gateways/etcd/README.md#batches.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import TypeAlias

from raftudp.client.requests import ClientOperation
from raftudp.client.results import Value
from raftudp.gateways.etcd.protocol.messages import Proto

AuditedChange: TypeAlias = tuple[str, tuple[bytes, ...], int]
"""For the audit log: the operation, its keys, and the size of what it writes."""


class Later(partial[Awaitable[Proto]]):
    """A coroutine function with its arguments. It makes a response that has to wait."""


@dataclass(slots=True)
class Plan:
    """How to answer a call with a single request to the cluster."""

    operation: ClientOperation
    respond: Callable[[Value], Proto | Later]
    """Makes the response from the result. Raises ClientError."""
    change: AuditedChange | None = None
    """The change for the audit log. None if the call only reads."""
