"""The log line and the metric for connections that the gateway ends for a limit or an error."""

import asyncio
from collections.abc import Iterator
from enum import StrEnum, auto

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily
from prometheus_client.registry import Collector

from raftudp.gateways.shared.gateway_log import GatewayLog


class CloseReason(StrEnum):
    """Why the gateway has closed a connection. The value is a field of the log, and a label."""

    PROTOCOL = auto()
    FLOOD = auto()
    STALLED = auto()
    MEMORY = auto()
    CONNECTIONS = auto()


class ClosedConnections(Collector):
    """Counts and logs the connections that the gateway closes. Any caller can cause this, so at
    most one line per second is logged for each reason. The metric counts every connection.
    """

    def __init__(self, log: GatewayLog) -> None:
        self._log = log
        self._counts: dict[CloseReason, int] = dict.fromkeys(CloseReason, 0)
        self._next_line_s: dict[CloseReason, float] = {}

    def report(self, reason: CloseReason, address: str, error: str) -> None:
        """Count a closed connection, and log it unless the same reason was logged in the last
        second.
        """
        self._counts[reason] += 1
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._next_line_s.get(reason, now_s):
            self._next_line_s[reason] = now_s + 1
            message = "The gateway has closed a connection."
            self._log.warning(
                "connection_closed",
                message=message,
                reason=reason.value,
                address=address,
                error=error,
            )

    def collect(self) -> Iterator[Metric]:
        # Each reason has a series from the start, so that its first increase is seen.
        family = CounterMetricFamily(
            "raftudp_http_closed_connections",
            "Connections that were closed for a limit, or for an error of the caller.",
            labels=("reason",),
        )
        for reason, count in self._counts.items():
            family.add_metric((reason.value,), count)
        yield family
