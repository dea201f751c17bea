"""Limits the calls that may stay open for ever."""

from collections.abc import Iterator
from contextlib import contextmanager

from raftudp.gateways.etcd.calls.methods import Method
from raftudp.gateways.etcd.protocol.messages import pb
from raftudp.gateways.shared.quota import Quota
from raftudp.limits import ETCD_STREAMS_MAXIMUM, HTTP_CONNECTIONS_MAXIMUM


class StreamLimits:
    """Limits the number of open streams. Each kind of stream has its own limit, so that too many
    watches can't block lease renewals or waits for locks.
    """

    def __init__(self) -> None:
        self._watches = _quota(ETCD_STREAMS_MAXIMUM, "streams of watches and observers")
        self._renewals = _quota(ETCD_STREAMS_MAXIMUM, "streams of renewals")
        self._waits = _quota(ETCD_STREAMS_MAXIMUM, "calls that wait for a lock or an election")
        self._open = Quota(
            ETCD_STREAMS_MAXIMUM * 5 // 16,
            "streams without a token",
            token_maximum=ETCD_STREAMS_MAXIMUM // 4,
            holder="address",
        )
        self._connections = Quota(
            HTTP_CONNECTIONS_MAXIMUM * 31 // 32,
            "watches and waits in HTTP/1.1",
            token_maximum=HTTP_CONNECTIONS_MAXIMUM * 15 // 16,
        )

    @contextmanager
    def use(self, method: Method, caller_name: str, *, takes_connection: bool) -> Iterator[None]:
        """Count a call against the limits on open streams during a `with` block. `caller_name` is
        the name of the caller's token, or else its address. Raises HttpError at a limit.
        """
        if not method.needs_token:
            quota = self._open
        elif method.request is pb.LeaseKeepAliveRequest:
            quota = self._renewals
            takes_connection = False
        else:
            quota = self._waits if method.waits else self._watches
        with quota.use(1, caller_name), self._connections.use(takes_connection, caller_name):
            yield


def _quota(maximum: int, what: str) -> Quota:
    return Quota(maximum, what, token_maximum=maximum * 3 // 4)
