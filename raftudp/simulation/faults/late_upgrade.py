"""The fault `late-upgrade`: the cluster starts at an old feature level and gets a rolling upgrade.

No replica serves clients at such a level, so the fault appends commands directly to the leader's
log. These entries are replicated, stored, compacted and applied like all others.
"""

from random import Random
from typing import Final

from raftudp.core.consensus import replication
from raftudp.core.consensus.state import State
from raftudp.core.consensus.vocabulary import Entry, EntryKind, Role
from raftudp.core.store.commands import (
    Command,
    Delete,
    OpenSession,
    Operation,
    Put,
    PutWithTtl,
    Transaction,
)
from raftudp.core.store.keys.commands import AdvanceRevision, PutKey, Txn
from raftudp.feature_level import SERVING_LEVEL
from raftudp.formats.encoding.records import encode_command
from raftudp.limits import TTL_MS_MINIMUM
from raftudp.simulation.clients.clients import LARGE_VALUE_BYTES, enlarged
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.models.old_logs import PART_BYTES
from raftudp.simulation.servers.pods import Pods

KEYS: Final = (b"c1", b"e1", b"e2", b"o")
"""The keys from which one is chosen for the writes before the upgrade. Simulated watchers and
other clients read them later. The linearizability check uses other keys, because these writes go
directly into the log and are missing from the recorded client history.
"""
PAUSE_US: Final = 200_000
UNCOMMITTED_MAXIMUM: Final = 40


class LateUpgrade:
    """Simulates a rolling upgrade from an old feature level. Until `stop`, appends commands to the
    log of each leader whose level is below `SERVING_LEVEL`.
    """

    def __init__(
        self, schedule: EventQueue, random: Random, pods: Pods, *, may_advance: bool
    ) -> None:
        """Prepare the fault. With `may_advance`, it also appends `AdvanceRevision` commands, after
        which revisions are higher than log indexes.
        """
        self._schedule = schedule
        self._random = random
        self._pods = pods
        self._may_advance = may_advance
        any_old_level = random.randrange(SERVING_LEVEL)
        self._last_level = random.choice((SERVING_LEVEL, SERVING_LEVEL - 1, any_old_level))
        self._written = 0
        self._is_active = True

    def start(self, duration_us: int) -> None:
        """Begin to write, and upgrade each server at a random time within `duration_us`."""
        self._write()
        for name in self._pods.wanted:
            self._schedule.after(self._random.randint(0, duration_us), self._update, name)

    def stop(self) -> None:
        """Stop appending commands to the leaders' logs."""
        self._is_active = False

    def _update(self, name: str) -> None:
        self._pods.outdated.discard(name)
        self._pods.latest[name].stop(leaves=False)

    def _write(self) -> None:
        if not self._is_active:
            return
        for process in self._pods.running():
            if not process.is_paused and _takes_entries(process.state):
                self._append_session(process.state)
        self._schedule.after(self._random.randrange(PAUSE_US), self._write)

    def _append_session(self, state: State) -> None:
        """Append a new session with a few commands to a leader's log. Some of its commands need a
        higher level than the log has, and must have no effect.
        """
        random = self._random
        if state.log.level < self._last_level and random.random() < 0.5:
            level = random.randint(state.log.level + 1, self._last_level)
            replication.append(state, [Entry(state.current_term, EntryKind.LEVEL, level)])

        client = random.randbytes(16)
        opening = Command(
            client, opened_at=0, sequence=0, first_incomplete=0, operation=OpenSession()
        )
        opened_at = append_in_parts(state, opening)

        key = random.choice(KEYS)
        for sequence in range(1, random.randint(2, 6)):
            operation = self._draw_operation(key, state.log.last_index)
            command = Command(client, opened_at, sequence, first_incomplete=1, operation=operation)
            append_in_parts(state, command)

    def _draw_operation(self, key: bytes, last_index: int) -> Operation:
        self._written += 1
        value = b"early-%d" % self._written
        if self._may_advance and self._random.random() < 0.05:
            return AdvanceRevision(0)
        operations: tuple[Operation, ...] = (
            Put(key, value),
            Put(key, enlarged(value, LARGE_VALUE_BYTES)),
            Delete(key),
            Transaction(((key, last_index),), ((key, value),), ()),
            PutWithTtl(key, value, TTL_MS_MINIMUM, None, None),
            Txn((), (PutKey(key, value),), ()),
        )
        return self._random.choice(operations)


def _takes_entries(state: State) -> bool:
    if state.role is not Role.LEADER or not state.is_open or state.as_leader.transfer is not None:
        return False
    uncommitted = state.log.last_index - state.commit_index
    return state.log.level < SERVING_LEVEL and uncommitted < UNCOMMITTED_MAXIMUM


def append_in_parts(state: State, command: Command) -> int:
    """Append a command, in parts if it is large. Returns the index of its last entry."""
    term = state.current_term
    data = encode_command(command)
    offsets = range(0, len(data), PART_BYTES)
    *parts, last = (data[at : at + PART_BYTES] for at in offsets)

    entries = [Entry(term, EntryKind.COMMAND_PART, part) for part in parts]
    return replication.append(state, [*entries, Entry(term, EntryKind.COMMAND, last)])
