"""Handles replicas that have not reported a current protocol version.

A replica's status contains its version. The status is requested along with the first request, so no
call waits for it. If the leader is older than the previous release, all reads and writes end with
an error. Backups, questions about servers and changes of members go on. An older follower only
counts as silent.
"""

from __future__ import annotations

from weakref import WeakKeyDictionary

from raftudp.client.session.pending import PendingRequests
from raftudp.client.session.roster import AnswerSource, KnownServer
from raftudp.client.session.writes import PendingWrite
from raftudp.common.compat.releases import too_old_text
from raftudp.errors import NotDone
from raftudp.formats.wire import client_messages as wire
from raftudp.formats.wire.replica_states import CATCHING_UP


class OldReplicas:
    """Detects replicas that are too old for one session."""

    def __init__(self, requests: PendingRequests) -> None:
        self._requests = requests
        self._versions: WeakKeyDictionary[KnownServer, tuple[bytes, wire.StatusAnswer]] = (
            WeakKeyDictionary()
        )
        """The process ID and the latest status of each server whose version was found to be too old
        for this client.
        """

    def takes(
        self, server: KnownServer | None, source: AnswerSource, answer: wire.Answer, now_us: int
    ) -> bool:
        """Check the version of an answer's sender, before the answer is passed to its request.
        Returns True if the answer must be dropped because the replica is too old for that request.
        """
        requests = self._requests
        is_useless = False
        if server is not None:
            if type(answer) is wire.StatusAnswer:
                self._versions[server] = (source.process, answer)
            known = self._versions.get(server)
            if known is None or known[0] != source.process:
                self._versions.pop(server, None)
                if server is requests.search.leader:
                    requests.ask_version(server, now_us)
            else:
                is_useless = True
                if known[1].role != "leader" and server is not requests.search.leader:
                    server.unanswered_count = 1  # so that requests prefer the others
                # The requests at other followers may have waited for the leader's version.
                for one, (_, status) in list(self._versions.items()):
                    is_asked = one is server or status.leader.name == server.name
                    if is_asked and self._has_no_other_way(one, status, now_us):
                        self._refuse_all(one, status.version)

        request = requests.by_number.get(getattr(answer, "request", 0))
        return is_useless and request is not None and not request.works_with_old_replicas

    def _has_no_other_way(
        self, server: KnownServer, status: wire.StatusAnswer, now_us: int
    ) -> bool:
        """Whether requests must fail because `server` is too old, and no leader of a newer version
        can serve them instead.
        """
        if server.checked_process:
            return False
        if server is self._requests.search.leader:
            return True
        if not status.leader.name:
            return status.state != CATCHING_UP
        leader = self._requests.roster.locate(status.leader)
        if leader.checked_process:
            return False
        if leader in self._versions:
            return True
        self._requests.ask_version(leader, now_us)
        return False

    def _refuse_all(self, server: KnownServer, version: str) -> None:
        requests = self._requests
        text = f"not done: {too_old_text(server.name or server.address, version)}"
        leads = server is requests.search.leader

        if leads:
            for write in list(requests.by_handle.values()):
                if isinstance(write, PendingWrite) and not write.may_have_arrived:
                    write.writes.finish(write, NotDone(text))

        for request in requests:
            timer = request.response_timer
            is_there = leads if request.is_for_leader else timer and timer.server is server
            if is_there and not request.works_with_old_replicas:
                request.finish(NotDone(text))

        if leads and not any(one.waits_for_leader for one in requests.by_handle.values()):
            requests.search.leader = None  # the next call finds out whether it was upgraded
            requests.roster.forget_process(server)
