"""The measurements of the network paths to other replicas, which a replica reports as named values
(figures) in a `DiagnosisAnswer`.
"""

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

from raftudp.limits import MIB

if TYPE_CHECKING:
    from raftudp.core.consensus.outputs import ServerStatus
    from raftudp.formats.wire.admin_messages import DiagnosisAnswer

ROUND_TRIP: Final = "round_trip_us"
ELECTION_TIMEOUT: Final = "election_timeout_us"
"""The name of the `DiagnosisAnswer` value for the election timeout. Like `ROUND_TRIP`, it is
reported only if the round trip to the other members is too long for that timeout.
"""
DATAGRAM_BYTES: Final = "datagram_bytes"
"""The name of the `DiagnosisAnswer` value for the smallest datagram size limit among a replica's
network paths to the other replicas.
"""
BLOCK_PATHS: Final = "block_paths"
"""The name of the `DiagnosisAnswer` value for the number of a replica's network paths to the other
replicas that carry blocks. It is reported only if there is one.
"""
LAG_BYTES: Final = "lag_bytes"
"""The name of the `DiagnosisAnswer` value for the bytes of log that a leader's slowest follower
lacks. It is reported only above `LAG_BYTES_MAXIMUM`.
"""
LAG_BYTES_MAXIMUM: Final = 8 * MIB
LOSSES: Final = tuple(f"loss:{place}" for place in range(6))
"""The names of the `DiagnosisAnswer` values for the message loss between a leader and each of its
first six followers, in thousandths.
"""
LASTING_LOSS: Final = "lasting_loss_percent"
"""The name of the `DiagnosisAnswer` value for the message loss in percent on a leader's worst
network path. It is reported only while the leader logs that path as lossy, whereas the values of
`LOSSES` also rise while a follower is stopped.
"""


def lasting_loss_figure(percents: Collection[int]) -> dict[str, int]:
    return {LASTING_LOSS: max(percents)} if percents else {}


def path_figures(status: ServerStatus) -> dict[str, int]:
    """Return a replica's figures for round trip, message loss and lag."""
    figures = {}
    if status.long_round_trip is not None:
        figures[ROUND_TRIP], figures[ELECTION_TIMEOUT] = status.long_round_trip
    for name, follower in zip(LOSSES, status.followers, strict=False):
        figures[name] = round(follower.loss * 1_000)
    if status.followers:
        if (lag_bytes := max(each.lag_bytes for each in status.followers)) > LAG_BYTES_MAXIMUM:
            figures[LAG_BYTES] = lag_bytes
    return figures


def datagram_bytes(diagnosis: DiagnosisAnswer | None) -> int | None:
    """Return the smallest datagram size limit, in bytes, among a replica's network paths to the
    other replicas. Returns None if it is not reported.
    """
    return dict(diagnosis.figures).get(DATAGRAM_BYTES) if diagnosis else None


def block_paths(diagnosis: DiagnosisAnswer | None) -> int | None:
    """Return how many of a replica's network paths to the other replicas carry blocks. Returns None
    if it is not reported.
    """
    return dict(diagnosis.figures).get(BLOCK_PATHS) if diagnosis else None


def follower_losses(diagnosis: DiagnosisAnswer | None, count: int) -> Sequence[float | None]:
    """Return the message loss rate, from 0 to 1, between a leader and each of its `count`
    followers. A rate that is not reported is None.
    """
    figures = dict(diagnosis.figures) if diagnosis else {}
    told = [figures[name] / 1_000 if name in figures else None for name in LOSSES[:count]]
    return told + [None] * (count - len(told))
