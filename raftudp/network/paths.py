"""Measures how large a datagram the path to each peer carries without IP fragments.

This is packetization layer path MTU discovery (RFC 8899): a size is used when a datagram of that
size, with fragments forbidden, was acknowledged. It does not need ICMP, so a firewall that drops
ICMP does no harm. This module has no I/O: the caller sends the probes and reports the
acknowledgements.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from raftudp.limits import DATAGRAM_BYTES_MINIMUM

PAYLOAD_BYTES_MINIMUM: Final = 512
"""Every path carries this much (RFC 791: 576 bytes with their headers). No probe is smaller."""
HEARD_WITHIN_US: Final = 5_000_000
"""Peers that were silent for longer are not probed, because nothing large is sent to them."""
ANSWER_TIMEOUT_US: Final = 400_000
ATTEMPTS_MAXIMUM: Final = 6
"""If this many probes of one size are lost while small ones arrive, the size counts as too large.
Random losses alone rarely cause that.
"""
PRECISION_BYTES: Final = 16
"""The search ends when the largest size that passed and the smallest that did not are this
close.
"""
CHECK_INTERVAL_US: Final = 5_000_000
"""How often the size in use is checked."""
RAISE_INTERVAL_US: Final = 60_000_000
"""How often a size that did not pass is tried again."""


class Probe(NamedTuple):
    """A datagram that must be sent with fragments forbidden. The peer acknowledges it."""

    peer: str
    datagram_bytes: int


class PathChange(NamedTuple):
    """The largest size for a path has changed."""

    peer: str
    datagram_bytes: int


class _Path:
    """The path to one peer. Invariant: `carried_bytes < refused_bytes`."""

    def __init__(self, maximum_bytes: int) -> None:
        self.carried_bytes = min(DATAGRAM_BYTES_MINIMUM, maximum_bytes)
        """The largest size that is known or assumed to pass."""
        self.is_confirmed = False
        """Whether `carried_bytes` is known, and not only assumed."""
        self.refused_bytes = maximum_bytes + 1
        """The smallest size that is known not to pass, or one more than the maximum."""
        self.probed_bytes = maximum_bytes
        """The size of the current or next probe."""
        self.sent_us: int | None = None
        """When the current probe was sent; None if there is none."""
        self.is_small_one_answered = False
        self.attempts = 0
        self.next_us = 0
        self.raised_us = 0
        """When a size that did not pass was last tried again."""
        self.reported_bytes = maximum_bytes


class PathWatch:
    """The paths to all peers. Only for one thread."""

    def __init__(self, maximum_bytes: int) -> None:
        """`maximum_bytes`: the largest datagram that is ever sent."""
        self._maximum_bytes = maximum_bytes
        self._paths: dict[str, _Path] = {}
        self._changes: list[PathChange] = []

    def datagram_bytes(self, peer: str) -> int:
        """The largest datagram that may be sent to this peer."""
        path = self._paths.get(peer)
        if path is None:
            return min(DATAGRAM_BYTES_MINIMUM, self._maximum_bytes)
        return path.carried_bytes

    def take_changes(self) -> list[PathChange]:
        """The changes since the last call. A search reports its result only at its end."""
        changes, self._changes = self._changes, []
        return changes

    def probes(self, heard_us: Iterable[tuple[str, int]], now_us: int) -> list[Probe]:
        """The probes to send now. `heard_us` has the time when each peer was last heard. Call this
        several times a second.

        A small probe is sent with each one. If that is lost too, the peer or the network has a
        problem that does not depend on the size.
        """
        probes: list[Probe] = []
        for peer, when_us in heard_us:
            if now_us - when_us > HEARD_WITHIN_US:
                continue
            path = self._paths.setdefault(peer, _Path(self._maximum_bytes))
            if path.sent_us is not None and now_us - path.sent_us >= ANSWER_TIMEOUT_US:
                self._take_silence(path, peer, now_us)
            if path.sent_us is None and now_us >= path.next_us:
                path.sent_us, path.is_small_one_answered = now_us, False
                probes.append(Probe(peer, path.probed_bytes))
                if path.probed_bytes > PAYLOAD_BYTES_MINIMUM:
                    probes.append(Probe(peer, PAYLOAD_BYTES_MINIMUM))
        return probes

    def acknowledged(self, probe: Probe, now_us: int) -> None:
        """The peer has acknowledged a probe."""
        path = self._paths.get(probe.peer)
        if path is None or path.sent_us is None:
            return
        if probe.datagram_bytes == path.probed_bytes:
            if path.probed_bytes >= path.refused_bytes:  # a size that did not pass before
                path.refused_bytes = self._maximum_bytes + 1
            path.carried_bytes, path.is_confirmed = path.probed_bytes, True
            self._continue_search(path, probe.peer, now_us)
        elif probe.datagram_bytes == PAYLOAD_BYTES_MINIMUM:
            path.is_small_one_answered = True

    def refused(self, probe: Probe, now_us: int) -> None:
        """This machine can't send a datagram of this size to the peer without fragments."""
        path = self._paths.get(probe.peer)
        if path is not None and path.sent_us is not None:
            if probe.datagram_bytes == path.probed_bytes > PAYLOAD_BYTES_MINIMUM:
                self._take_refusal(path, probe.peer, now_us)

    def _take_silence(self, path: _Path, peer: str, now_us: int) -> None:
        path.sent_us = None
        path.attempts += path.is_small_one_answered
        if path.attempts >= ATTEMPTS_MAXIMUM:
            self._take_refusal(path, peer, now_us)

    def _take_refusal(self, path: _Path, peer: str, now_us: int) -> None:
        """The probed size does not pass."""
        path.refused_bytes = min(path.refused_bytes, path.probed_bytes)
        if path.carried_bytes >= path.refused_bytes:  # the path has changed, or was never measured
            is_above = path.refused_bytes > DATAGRAM_BYTES_MINIMUM
            path.carried_bytes = DATAGRAM_BYTES_MINIMUM if is_above else PAYLOAD_BYTES_MINIMUM
            path.is_confirmed = False
        self._continue_search(path, peer, now_us)

    def _continue_search(self, path: _Path, peer: str, now_us: int) -> None:
        """The probed size is decided: try the next one, or end the search."""
        path.sent_us, path.attempts = None, 0
        if not path.is_confirmed:  # it is already used, so check it next
            path.probed_bytes, path.next_us = path.carried_bytes, now_us
            return
        if path.refused_bytes - path.carried_bytes > PRECISION_BYTES:
            is_open = path.refused_bytes > self._maximum_bytes
            middle = (path.carried_bytes + path.refused_bytes) // 2
            path.probed_bytes = self._maximum_bytes if is_open else middle
            path.next_us = now_us
            return
        if path.reported_bytes != path.carried_bytes:
            path.reported_bytes = path.carried_bytes
            self._changes.append(PathChange(peer, path.carried_bytes))
        path.next_us = now_us + CHECK_INTERVAL_US
        path.probed_bytes = path.carried_bytes
        is_narrow = path.refused_bytes <= self._maximum_bytes
        if is_narrow and now_us - path.raised_us >= RAISE_INTERVAL_US:
            path.raised_us = now_us
            path.probed_bytes = path.refused_bytes
