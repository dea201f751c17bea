"""Finds out which version each peer's process runs, before its messages are passed to the Raft
core.

The replica sends the peer a `Status` request, as a client would, because every release answers that
request. The version is remembered per process, so a peer may restart with another version. See
raftudp/core/consensus/README.md#versions-of-peers.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Final

from raftudp.common.compat import releases
from raftudp.core.congestion.runs import message_of
from raftudp.core.consensus.messages import AddressedMessage
from raftudp.diagnosis.finding import Finding
from raftudp.errors import DecodeError
from raftudp.formats.wire.client_messages import PROBE, Part, Request, Status, StatusAnswer
from raftudp.formats.wire.codec import decode_answer
from raftudp.formats.wire.parts import PartReceiver
from raftudp.formats.wire.replica_states import PEERS_TOO_OLD
from raftudp.system.network.udp import SocketAddress

ASK_INTERVAL_US: Final = 40_000
"""The shortest time between two requests for a peer's version. If one is lost, the peer's next
heartbeat causes another.
"""
WATCH_INTERVAL_US: Final = 500_000
"""The interval at which a peer's process is asked for its version again, if that version is too old
or still unknown.
"""
WATCH_US: Final = 600_000_000
"""How long a peer's process whose version is too old or unknown is still asked for its version
after it was last heard, unless another process replaces it.
"""
RUNNING_US: Final = 3_000_000
"""How long a peer's process counts as running after its last message."""
PROCESSES_MAXIMUM: Final = 128
"""The most processes whose versions are remembered. A process that was forgotten is asked again."""
HELD_MAXIMUM: Final = 8
"""The most messages of one process that wait until its version is known. Earlier ones are lost."""


@dataclass(slots=True)
class _Process:
    name: str
    address: SocketAddress
    heard_us: int
    asked_us: int
    is_too_old: bool = False
    held: deque[AddressedMessage] = field(default_factory=lambda: deque(maxlen=HELD_MAXIMUM))


class PeerVersions:
    """The versions of the processes that have sent messages to this replica."""

    def __init__(self, send: Callable[[str, SocketAddress, Request], None]) -> None:
        """`send` sends a request to the replica with this name and address."""
        self._send = send
        self._processes: dict[bytes, _Process] = {}
        self._parts = PartReceiver()
        self._numbers = count(1)
        self.accepted: Final[set[bytes]] = set()
        """The IDs of the peers' processes whose version is recent enough, so that the core gets
        their messages.
        """
        self.too_old: frozenset[str] = frozenset()
        """The names of the running replicas whose messages are ignored because their version is too
        old.
        """

    def hold(
        self,
        process: bytes,
        name: str,
        waiting: list[AddressedMessage],
        address: SocketAddress,
        now_us: int,
    ) -> None:
        """Keep the messages `waiting` from a process that is not `accepted`, and ask for its
        version. If the version is known to be too old, the messages are dropped.
        """
        known = self._processes.get(process)
        if known is None:
            if len(self._processes) == PROCESSES_MAXIMUM:
                oldest = next(iter(self._processes))
                del self._processes[oldest]
                self.accepted.discard(oldest)
            known = _Process(name, address, now_us, now_us - ASK_INTERVAL_US)
            self._processes[process] = known

        known.address = address
        known.heard_us = now_us

        if known.is_too_old:
            self.watch(now_us)
        else:
            known.held.extend(waiting)
            self._ask(known, ASK_INTERVAL_US, now_us)

    def handle_answer(self, process: bytes, answer: Any, now_us: int) -> list[AddressedMessage]:
        """Handle a peer's answer to the request for its version. If the peer is now `accepted`,
        return its messages that were held back.
        """
        known = self._processes.get(process)
        if known is None:
            return []

        part = message_of(answer)
        if type(part) is Part and part.transfer < PROBE:  # the status of a large cluster
            with suppress(DecodeError):
                body = self._parts.receive(process, answer, now_us)
                for acknowledgement in self._parts.acknowledgements(process, [part.transfer]):
                    self._send(known.name, known.address, acknowledgement)
                answer = body and decode_answer(body)
        if not isinstance(answer, StatusAnswer):
            return []

        held = list(known.held)
        known.held.clear()
        known.is_too_old = releases.is_too_old(answer.version)
        known.heard_us = now_us
        if not known.is_too_old:
            self.accepted.add(process)

        for earlier, other in list(self._processes.items()):
            if other is not known and earlier not in self.accepted:
                # Only one process has an address, but two may run with one name.
                is_silent = now_us - other.heard_us >= RUNNING_US
                if other.address == known.address or (other.name == known.name and is_silent):
                    del self._processes[earlier]

        self.watch(now_us)
        return [] if known.is_too_old else held

    def watch(self, now_us: int) -> None:
        """Update `too_old`, and ask the peers that are not `accepted` for their versions again.

        Call this several times a second. A follower sends no messages on its own, so after a lost
        request or a broken link nothing else would trigger a new request.
        """
        running = set()
        for process, known in self._processes.items():
            if process in self.accepted:
                continue
            if known.is_too_old and known.heard_us >= known.asked_us:
                # The peer owes no answer. So if it seems silent for longer than
                # `WATCH_INTERVAL_US`, this replica was paused.
                known.heard_us = max(known.heard_us, now_us - WATCH_INTERVAL_US)
            if known.is_too_old and now_us - known.heard_us < RUNNING_US:
                running.add(known.name)
            if now_us - known.heard_us < WATCH_US:
                self._ask(known, WATCH_INTERVAL_US, now_us)
        self.too_old = frozenset(running)

    def _ask(self, known: _Process, interval_us: int, now_us: int) -> None:
        if now_us - known.asked_us >= interval_us:
            known.asked_us = now_us
            self._send(known.name, known.address, Status(next(self._numbers)))


def too_old_finding(names: Sequence[str]) -> Finding:
    """What a replica in the state `PEERS_TOO_OLD` reports."""
    return Finding(PEERS_TOO_OLD, releases.refusal_text(names), servers=tuple(names))
