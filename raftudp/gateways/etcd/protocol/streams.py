"""A call as the services see it, whether it came by gRPC or as JSON."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from raftudp.gateways.etcd.protocol.messages import Proto

NO_CHANGE: Final = 2**63
"""A number above all revisions."""


class Encoded(NamedTuple):
    """A response that is already encoded in protobuf, as a list of byte strings. Several responses
    can share a byte string.
    """

    kind: Proto
    """The class of the message."""
    parts: list[bytes]
    """The encoded message in pieces. Sending empties the list, to free each part early."""


class JsonParts(NamedTuple):
    """A response that is already encoded as JSON. Together the parts are the text of one object."""

    parts: list[bytes]


type Response = Encoded | JsonParts


@dataclass(slots=True, eq=False)
class Arrival:
    """What a connection has written since one of its requests arrived."""

    first_change: int = NO_CHANGE
    """The lowest revision of the connection's changes that the cluster has answered since."""


class MessageStream(Protocol):
    """The messages of one call, in both directions."""

    @property
    def token_name(self) -> str | None:
        """The name of the caller's token or user, for log lines and per-token accounting. None
        before the token check, and if the call needs no token.
        """

    def note_caller(self, token_name: str) -> None:
        """Record that the caller has passed the token check, so that it may send large requests."""

    async def receive(self) -> list[Proto]:
        """Wait for requests. The list is empty when the caller has sent its last one."""

    def take_arrival(self) -> Arrival:
        """Return the arrival of the next request from `receive`. Only a stream of watches has
        arrivals, and it must take one for each request.
        """

    def release_requests(self) -> None:
        """Release the memory and the flow-control window that the received requests occupy."""

    async def send(self, *responses: Proto | Encoded | JsonParts) -> None:
        """Send responses. This waits while the caller does not read. Only one task may send."""


class UnaryStream(MessageStream, Protocol):
    """The stream of a call with one request and one response. It adds methods that receive and send
    without waiting, where that is possible.
    """

    def receive_now(self) -> Proto | None:
        """The request, if it is small and has arrived. Otherwise use `receive`."""

    def send_now(self, response: Proto | Response, /) -> Callable[[], Awaitable[None]] | None:
        """Send the response. If that has to wait, return a coroutine function that finishes it."""

    def end(self, error: Exception | None) -> None:
        """End the call with `error`, or with success if that is None. A cancelled call passes
        ClientDisconnect.
        """
