"""The measurements of the network paths to other replicas, which a replica reports as named values
(figures) in a `DiagnosisAnswer`.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from raftudp.diagnosis.measurements import LAG_BYTES_MAXIMUM

if TYPE_CHECKING:
    from raftudp.core.consensus.outputs import ServerStatus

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
