"""The types with which a service describes how to answer a call, without waiting itself. See
raftudp/gateways/etcd/README.md#batches.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from raftudp.client.requests import ClientOperation
from raftudp.client.results import Value
from raftudp.gateways.etcd.protocol.messages import Proto
from raftudp.gateways.shared.audit_words import Operation

type AuditedChange = tuple[Operation, tuple[bytes, ...], int, tuple[int, ...]]
"""A write as the audit log records it: the operation, its keys, the size in bytes of the
keys and values that it puts, and the lease of each key (0 for none).
"""


class Later(partial[Awaitable[Proto]]):
    """A coroutine function with its arguments. A service returns one in place of a response that it
    can't make without waiting.
    """


@dataclass(slots=True)
class Plan:
    """How to answer a call with a single request to the cluster."""

    operation: ClientOperation
    respond: Callable[[Value], Proto | Later]
    """The function that builds the response from the result of `operation`. It returns a `Later` if
    it would have to wait, and may raise ClientError.
    """
    change: AuditedChange | None = None
    """What the audit line of the call's write will record. None if the call only reads."""
