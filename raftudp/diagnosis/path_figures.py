"""What a replica tells about its paths to the other replicas, as figures of a diagnosis."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from raftudp.limits import MIB

if TYPE_CHECKING:
    from raftudp.consensus.outputs import ServerStatus
    from raftudp.wire.client_messages import DiagnosisAnswer

ROUND_TRIP: Final = "round_trip_us"
ELECTION_TIMEOUT: Final = "election_timeout_us"
"""These two are only told if the round trip is too long."""
DATAGRAM_BYTES: Final = "datagram_bytes"
"""The smallest of the sizes of datagrams to the other replicas."""
LAG_BYTES: Final = "lag_bytes"
"""What the slowest follower lacks. It is only told above `LAG_BYTES_MAXIMUM`."""
LAG_BYTES_MAXIMUM: Final = 8 * MIB
_LOSSES: Final = "follower_losses"
"""A diagnosis has few figures, so one has the losses of the first six followers. Each has
ten bits: its loss in thousandths, plus 1.
"""
_FOLLOWERS_MAXIMUM: Final = 6
_BITS: Final = 10


def path_figures(status: ServerStatus) -> dict[str, int]:
    """The figures of one replica."""
    figures = {}
    if status.long_round_trip is not None:
        figures[ROUND_TRIP], figures[ELECTION_TIMEOUT] = status.long_round_trip
    if followers := status.followers[:_FOLLOWERS_MAXIMUM]:
        losses = (round(follower.loss * 1_000) + 1 for follower in followers)
        figures[_LOSSES] = sum(loss << (_BITS * place) for place, loss in enumerate(losses))
        if (lag_bytes := max(each.lag_bytes for each in status.followers)) > LAG_BYTES_MAXIMUM:
            figures[LAG_BYTES] = lag_bytes
    return figures


def datagram_bytes(diagnosis: DiagnosisAnswer | None) -> int | None:
    """The size of datagrams on the narrowest path to another replica. None if it is not told."""
    return dict(diagnosis.figures).get(DATAGRAM_BYTES) if diagnosis else None


def follower_losses(diagnosis: DiagnosisAnswer | None, count: int) -> Sequence[float | None]:
    """The loss of each of a leader's `count` followers, from 0 to 1. None where it is not told."""
    packed = dict(diagnosis.figures).get(_LOSSES, 0) if diagnosis else 0
    told = ((packed >> (_BITS * place)) % (1 << _BITS) for place in range(count))
    return [(loss - 1) / 1_000 if loss else None for loss in told]
