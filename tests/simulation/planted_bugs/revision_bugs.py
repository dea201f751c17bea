"""Planted bugs in the revisions that clients see."""

from typing import Final

from raftudp.core.consensus.vocabulary import FIRST_EPOCH
from raftudp.core.store.keys.records import index_of
from raftudp.core.store.keys.revisions import Revisions
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.operations.administration.cluster_creation import _Creation
from raftudp.server.replica.requests.keyspace_requests import KeyspaceRequests
from raftudp.simulation.planted_bugs.planting import SHORT, bug, replaces
from raftudp.simulation.settings import Fault
from raftudp.system.marker.content import MarkerContent

DISASTERS: Final = SHORT._replace(
    seconds=20, rate=20, faults=(Fault.DISASTER,), uses_keyspace=False
)
_new_content = _Creation._new_content


@bug("put-does-not-wait-for-advance", ["revision"], settings=DISASTERS)
@replaces(KeyspaceRequests, "refusal_of_all")
def _refuse_nothing(self: KeyspaceRequests) -> None:
    """After a recovery, only etcd's API waits for the revisions to advance, so plain writes reuse
    the revisions of lost writes.
    """


@bug("new-cluster-begins-at-revision-1", ["revision"], settings=DISASTERS)
@replaces(_Creation, "_new_content")
def _in_first_epoch(self: _Creation, answers: dict[str, StatusAnswer], _: int = 0) -> MarkerContent:
    """A cluster that is created after a total loss reuses the revisions of the lost cluster."""
    return _new_content(self, answers, FIRST_EPOCH)


@bug("get-names-a-log-index", ["stale read", "result"], settings=DISASTERS)
@replaces(Revisions, "of_record")
def _without_offset(self: Revisions, record: bytes) -> int:
    """A get returns a key's log index instead of the revision that etcd's API reports."""
    return index_of(record)


@bug("write-names-a-future-revision", ["lost write"], settings=SHORT._replace(faults=()))
@replaces(ReplicatedState, "revision_at")
def _of_any_entry(self: ReplicatedState, index: int) -> int:
    """A write that changes nothing returns the revision of its own log entry, so the next read has
    a lower revision.
    """
    return self.store.revisions.of_index(index)


@bug("log-index-always-matches", ["result", "lost write", "stale read"], settings=DISASTERS)
@replaces(Revisions, "is_of")
def _any_index(self: Revisions, revision: int, record: bytes | None) -> bool:
    """A condition on a key's revision also accepts the key's log index, although a lost write may
    have had that number.
    """
    return revision in ((0,) if record is None else (self.of_record(record), index_of(record)))
