"""Whether the data on a disk is still valid, according to the marker at the start."""

import pytest

from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, ServerId
from raftudp.errors import ConfigurationError
from raftudp.server.runtime.marker_file.superseded import is_superseded
from raftudp.system.marker.content import MarkerContent, MarkerState

MINE = Cluster(b"c" * 16, 2, b"e" * 16)
LATER = Cluster(b"c" * 16, 3, b"f" * 16)
ME = ServerId("ss-0", b"0" * 16)
SURVIVOR = ServerId("ss-1", b"1" * 16)


def content(state: MarkerState, cluster: Cluster, survivor: ServerId = SURVIVOR) -> MarkerContent:
    return MarkerContent(
        state, cluster, Membership((Member(survivor.name, "host:1", survivor.instance_id),))
    )


@pytest.mark.parametrize(
    ("marked", "over"),
    [
        (None, False),
        (content(MarkerState.CREATED, MINE), False),
        (content(MarkerState.RECOVERED, MINE), False),
        (content(MarkerState.RECOVERED, MINE._replace(epoch=1)), False),
        (content(MarkerState.RECOVERING, LATER), False),
        (content(MarkerState.RECOVERED, LATER), True),
        (content(MarkerState.RECOVERED, LATER, ME), False),
        (content(MarkerState.RECOVERED, LATER, ServerId("ss-0", b"2" * 16)), True),
    ],
)
def test_only_a_later_epoch_from_another_server_makes_it_invalid(
    marked: MarkerContent | None, over: bool
) -> None:
    """While the marker says *recovering*, this may be the last copy.

    After that, the surviving replica may not have the new epoch on its disk yet.
    """
    assert is_superseded(marked, ME, MINE) is over


@pytest.mark.parametrize("state", MarkerState)
def test_a_marker_of_another_cluster_is_refused(state: MarkerState) -> None:
    """In any state: one of the two is the wrong one."""
    with pytest.raises(ConfigurationError, match="give the directory and the marker file of"):
        is_superseded(content(state, Cluster(b"x" * 16, 3, b"f" * 16)), ME, MINE)
