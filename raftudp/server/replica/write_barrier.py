"""Writes the core's outputs to the storage, and holds back each message until the state that it
depends on is durable.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from raftudp.common.tuples import make
from raftudp.core.consensus.inputs import (
    EntriesPersisted,
    Input,
    VoteSaving,
)
from raftudp.core.consensus.messages import INDEPENDENT_OF_LOG, AddressedMessage
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.replication_messages import AppendEntriesResponse, sign_of_life
from raftudp.core.consensus.server import Server
from raftudp.server.replica.received import Transport
from raftudp.server.replica.storage import Storage

SIGNS_OF_LIFE_US: Final = range(50_000, 60_000_000)
"""The range of disk delays in which a follower tells the leader that it is still alive. The
delay is the age of its oldest unfinished write. A shorter delay needs no such message. After a
longer one the disk counts as broken, and the leader must not rely on this follower."""


class _AwaitingSync(NamedTuple):
    """Messages and an input for the core that wait until a write is durable."""

    addressed_messages: list[AddressedMessage]
    persisted: EntriesPersisted | None
    has_term_or_vote: bool
    """Whether the write saves the term and vote, or the identity of the cluster that this server
    joins.
    """
    began_us: int


class WriteBarrier:
    """The writes of one process that are not durable yet, and the messages that wait for them."""

    def __init__(self, storage: Storage, transport: Transport, core_inputs: list[Input]) -> None:
        self._storage = storage
        self._transport = transport
        self._core_inputs = core_inputs
        self.unfinished_writes = 0
        """The number of writes that the storage has yet to report as durable, also of earlier
        instances.
        """
        self._awaiting_sync: deque[_AwaitingSync] = deque()
        self._votes_awaiting_sync = 0
        """The number of writes in `_awaiting_sync` that save the term and vote, or the joined
        cluster.
        """

    def end_instance(self) -> None:
        """Set the stored data of an ended instance aside, and drop the messages that wait for its
        writes.
        """
        self._storage.set_aside()
        self._awaiting_sync.clear()
        self._votes_awaiting_sync = 0

    def write_and_send(self, outputs: Outputs, now_us: int) -> EntriesPersisted | None:
        """Write the outputs of a Raft step to the storage, and send its messages once the write is
        durable. Returns an `EntriesPersisted` if there are new entries and they are durable
        already.

        Messages that promise nothing about the log, such as a leader's AppendEntries, are sent
        without waiting for the write. This is safe only if the term is already durable. Otherwise
        another server could lead in the same term with a different log.
        """
        messages = outputs.messages
        has_term_or_vote = outputs.hard_state is not None or outputs.joined_cluster is not None
        has_to_write = (
            outputs.entries
            or has_term_or_vote
            or outputs.truncate_after is not None
            or outputs.installed is not None
        )
        if not has_to_write and not self._awaiting_sync:
            if messages:
                self._transport.send_messages(messages)
            return None

        is_term_durable = not has_term_or_vote and not self._votes_awaiting_sync
        if is_term_durable:
            messages = self._send_independent(messages)

        persisted = None
        if outputs.entries:
            last = outputs.first_index + len(outputs.entries) - 1
            persisted = EntriesPersisted(last, outputs.entries[-1].term)

        if has_to_write and self._storage.write(outputs):  # a disk reports to `handle_durable`
            assert not self._awaiting_sync, "writes become durable in order"
            if messages:
                self._transport.send_messages(messages)
            return persisted

        if self._awaiting_sync and messages:
            self._give_sign_of_life(messages, now_us)

        if has_term_or_vote:
            self._votes_awaiting_sync += 1
            self._core_inputs.append(VoteSaving(is_in_progress=True))
        if has_to_write:
            self.unfinished_writes += 1
            waiting = make(_AwaitingSync, (messages, persisted, has_term_or_vote, now_us))
            self._awaiting_sync.append(waiting)
        elif messages and not self.is_disk_broken(now_us):
            # This step wrote nothing, but its messages may promise what an earlier step is still
            # writing. An example is the answer to a repeated AppendEntries. With a broken disk such
            # answers would pile up without end, so they are dropped, as a network may drop them.
            self._awaiting_sync[-1].addressed_messages.extend(messages)
        return None

    def _send_independent(self, messages: list[AddressedMessage]) -> list[AddressedMessage]:
        """Send the messages that promise nothing about the log, and return the others."""
        independent = []
        others = []
        for addressed in messages:
            if isinstance(addressed.message, INDEPENDENT_OF_LOG):
                independent.append(addressed)
            else:
                others.append(addressed)

        if independent:
            self._transport.send_messages(independent)
        return others

    def is_disk_broken(self, now_us: int) -> bool:
        """Whether the oldest unfinished write has waited beyond `SIGNS_OF_LIFE_US`."""
        waiting = self._awaiting_sync
        return bool(waiting) and now_us - waiting[0].began_us >= SIGNS_OF_LIFE_US.stop

    def _give_sign_of_life(self, waiting: Sequence[AddressedMessage], now_us: int) -> None:
        """If answers to the leader wait for a slow disk, tell the leader that this follower is
        still alive.
        """
        if now_us - self._awaiting_sync[0].began_us not in SIGNS_OF_LIFE_US:
            return
        for addressed in reversed(waiting):
            answer = addressed.message
            if isinstance(answer, AppendEntriesResponse) and answer.round:
                self._transport.send_messages([addressed._replace(message=sign_of_life(answer))])
                return

    def handle_durable(self, count: int, leader: Server | None) -> bool:
        """Send the messages that waited for the oldest `count` writes, which are now durable.
        Returns whether the core must run now. `leader` is this server, if it leads.
        """
        is_urgent = False
        for _ in range(count):
            self.unfinished_writes -= 1
            if self.unfinished_writes >= len(self._awaiting_sync):
                continue  # the write belongs to an earlier instance

            addressed_messages, persisted, has_term_or_vote, _ = self._awaiting_sync.popleft()
            if addressed_messages:
                self._transport.send_messages(addressed_messages)
            if has_term_or_vote:
                self._votes_awaiting_sync -= 1
                self._core_inputs.append(VoteSaving(self._votes_awaiting_sync > 0))
                is_urgent = True

            # Only a leader's core must know which of its own writes are durable. Writes from before
            # it became the leader are covered by its later ones.
            if persisted is not None and leader is not None:
                self._core_inputs.append(persisted)
                is_urgent = is_urgent or leader.awaits_own_write
        return is_urgent
