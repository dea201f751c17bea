"""The markers of a cluster during and after its creation."""

from raftudp.core.consensus.vocabulary import Cluster, Member, Membership
from raftudp.system.marker.content import MarkerContent, MarkerState

MEMBERS = (Member("ss-0", "a:1", b"0" * 16), Member("ss-1", "b:2", b"1" * 16))
CREATING = MarkerContent(
    MarkerState.CREATING, Cluster(b"c" * 16, 1, b"e" * 16), Membership(MEMBERS)
)
CREATED = CREATING._replace(state=MarkerState.CREATED)
