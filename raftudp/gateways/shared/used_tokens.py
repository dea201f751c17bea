"""Tracks when the tokens that callers use will expire."""

from collections.abc import Iterator
from typing import Final

from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from raftudp.common.clock import boot_us
from raftudp.formats.encoding.stored_tokens import TokenHash

IN_USE_US: Final = 300_000_000
"""How long a token counts as in use after a caller has sent it. Prometheus scrapes more often."""


class UsedTokens(Collector):
    """Collects the earliest expiry of the tokens in use. The metric has no names of tokens, because
    anyone can read it.
    """

    def __init__(self) -> None:
        self._used_us: dict[int, int] = {}
        """The time of the latest use, by expiry time in seconds since 1970."""

    def note_use(self, token: TokenHash) -> None:
        """Record that a caller has sent this token, even if it has expired."""
        if token.expires_s is None:
            return
        if token.expires_s not in self._used_us:
            self._drop_unused()  # the metric may never be collected
        self._used_us[token.expires_s] = boot_us()

    def collect(self) -> Iterator[Metric]:
        """Yield the metric, unless no token in use has an expiry."""
        self._drop_unused()
        if self._used_us:
            yield GaugeMetricFamily(
                "raftudp_http_token_expiry_timestamp_seconds",
                "When the first token expires that was used in the last five minutes.",
                value=min(self._used_us),
            )

    def _drop_unused(self) -> None:
        since_us = boot_us() - IN_USE_US
        self._used_us = {
            expires_s: used_us for expires_s, used_us in self._used_us.items() if used_us > since_us
        }
