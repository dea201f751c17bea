"""Keeps many senders on one uplink from starting at the same moment.

Each `Path` knows only its own datagrams. If a replica sent a full initial window to a hundred
clients at once, its network queue would delay heartbeats. So only a few paths start at a time. Each
waiting path may have only one datagram in flight.
"""

from typing import Final

from raftudp.core.congestion.path import QUEUE_US_MINIMUM, Path

STARTING_MAXIMUM: Final = 4
TURN_US: Final = 1_000_000
"""The longest time for which a path counts towards `STARTING_MAXIMUM` if another path is waiting to
start. If a start takes that long, the receiver is gone, or the uplink is full.
"""


class SharedUplink:
    """Limits how many of the paths on one uplink start sending at the same time."""

    def __init__(self) -> None:
        self._starting: dict[Path, int] = {}
        """The paths that may use their whole window but have not yet shown that it causes no queue.
        Each value is the time of the path's admission; the earliest comes first.
        """
        self._started: set[Path] = set()
        self._least_rtt_us: dict[Path, int] = {}

    def try_admit(self, path: Path, now_us: int) -> bool:
        """Let this path start if there is room, and note when its start is over. Returns whether
        it may use its whole window now.
        """
        if path in self._started:
            return True

        starting = self._starting
        rtt_us = path.rtt_us
        least_us = min(self._least_rtt_us.get(path) or rtt_us, rtt_us)
        self._least_rtt_us[path] = least_us

        if path in starting:
            elapsed_us = now_us - starting[path]
            is_measured = rtt_us and elapsed_us > 3 * rtt_us // 2
            if is_measured and rtt_us < least_us + least_us // 16 + QUEUE_US_MINIMUM:
                # Its window has caused no queue, so the uplink has room for another path.
                del starting[path]
                self._started.add(path)
            return True

        if len(starting) == STARTING_MAXIMUM:
            earliest, since_us = next(iter(starting.items()))
            if now_us - since_us < TURN_US:
                return False
            del starting[earliest]

        starting[path] = now_us
        return True

    def release(self, path: Path) -> None:
        """Forget a path that has nothing more to send."""
        self._starting.pop(path, None)
        self._least_rtt_us.pop(path, None)
        self._started.discard(path)
