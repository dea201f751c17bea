"""Planted bugs in watches."""

from raftudp.client.keys.watches import WatchProgress, WatchStep
from raftudp.client.requests import ListKeys
from raftudp.client.results import Changes, Value
from raftudp.client.session.change_requests import PendingChanges
from raftudp.client.session.pending import PendingRequest
from raftudp.core.consensus import replication
from raftudp.core.store.keys.key_value_store import KeyValueStore
from raftudp.errors import ClientError
from raftudp.simulation.planted_bugs.planting import SHORT, Patch, also, bug, do_nothing, replaces
from raftudp.simulation.settings import Fault
from tests.simulation.schedules import part_schedules, world_schedules

_finish = PendingRequest.finish
_next_request = WatchProgress.next_request
_receive = WatchProgress.receive


@bug(
    "watch-skips-at-snapshot",
    ["watch"],
    settings=SHORT._replace(faults=(Fault.AMNESIA, Fault.COMPACTION, Fault.PARTITIONS)),
)
@replaces(KeyValueStore, "finish_loading")
def _keep_history(*_: object) -> None:
    """A replica that has installed a snapshot does not tell watchers that it lacks the changes from
    before the snapshot.
    """


@bug(
    "watch-repeats-after-failover",
    ["watch"],
    settings=SHORT._replace(faults=(Fault.AMNESIA, Fault.LOSS, Fault.PARTITIONS, Fault.TRANSFERS)),
)
@replaces(PendingRequest, "finish")
def _finish_without_progress(self: PendingRequest, value: Changes | ClientError) -> None:
    """A watch that has switched to another replica, for example after a change of leader, does not
    advance its position past the changes that it receives.
    """
    if isinstance(value, Changes) and isinstance(self, PendingChanges) and self.avoided:
        value = value._replace(revision=self.wanted.after)
    _finish(self, value)


@bug(
    "watch-begins-with-old-contents",
    ["watch"],
    script=world_schedules.watch_begins_at_a_lagging_follower,
)
@also(Patch(replication, "_schedule_notice", do_nothing))  # so followers are behind for longer
@replaces(WatchProgress, "next_request")
def _read_contents_anywhere(self: WatchProgress, timeout_s: float) -> WatchStep:
    """A watch gets its initial contents from a stale read, so they may lack the latest writes."""
    request = _next_request(self, timeout_s)
    return request._replace(stale=True) if isinstance(request, ListKeys) else request


@bug(
    "watch-continues-without-contents",
    ["watch"],
    script=part_schedules.watch_continued_while_it_starts,
)
@replaces(WatchProgress, "receive")
def _report_position_early(self: WatchProgress, answer: Value) -> None:
    """A watch reports a position before it has yielded its initial contents, so a process that
    resumes at this position misses those contents.
    """
    _receive(self, answer)
    self.revision = self._read
