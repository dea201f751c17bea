"""Connects the core, the store, the clients, the storage and the network. Only this module knows
the order in which outputs are processed.

It has no socket, clock or randomness of its own, so the real event loop and the simulator run the
same class. A crash between any two lines of `_process_outputs` leaves a different durable state.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, Protocol

from raftudp.congestion.runs import Run
from raftudp.consensus.inputs import (
    EntriesPersisted,
    Input,
    LeaveRequested,
    PathMeasured,
    ProcessPaused,
    StopRequested,
    TooOldPeersChanged,
    TransferRequested,
    VoteSaving,
)
from raftudp.consensus.messages import (
    INDEPENDENT_OF_LOG,
    AddressedMessage,
    AppendEntries,
    AppendEntriesResponse,
    EntryPiece,
    sign_of_life,
)
from raftudp.consensus.outputs import Outputs, ServerStatus
from raftudp.consensus.server import Server
from raftudp.consensus.trace import TraceEvent
from raftudp.consensus.vocabulary import Entry, Index, Role, ServerId
from raftudp.limits import ITERATION_SHARE_WORK
from raftudp.replica.applier import Applier
from raftudp.replica.event_history import EventHistory
from raftudp.replica.guards.data_limit import UNLIMITED, DataLimit
from raftudp.replica.machine_pacing import MachinePacing
from raftudp.replica.received import AnswerTo, Observer, Origin, ReceivedRequest
from raftudp.replica.scheduling.alarms import NOW, Alarm
from raftudp.replica.scheduling.budget import Load, WorkBudget
from raftudp.replica.service import ClientService, leader_hint
from raftudp.replica.snapshots.compaction import Compaction
from raftudp.replica.snapshots.snapshot_saving import SnapshotFiles
from raftudp.replica.snapshots.snapshot_work import SnapshotWork
from raftudp.replica.storage import Storage
from raftudp.replica.upkeep import Upkeep
from raftudp.store.keys.history import HistoryReach
from raftudp.store.state_machine import ReplicatedState
from raftudp.wire import replica_states
from raftudp.wire.client_messages import (
    Follower,
    HistoryAnswer,
    HistoryRequest,
    LogEntry,
    StatusAnswer,
)

ROLE_NAMES: Final = {
    Role.EMPTY: "blank",
    Role.LEARNER: "learner",
    Role.FOLLOWER: "follower",
    Role.PRE_CANDIDATE: "candidate",
    Role.CANDIDATE: "candidate",
    Role.LEADER: "leader",
}

SIGNS_OF_LIFE_US: Final = range(50_000, 60_000_000)
"""A follower gives signs of life while its oldest write has taken so long. Before, they are not
needed. Afterwards its disk counts as broken, and the leader must not count on it.
"""
_WITH_ENTRIES: Final = frozenset({AppendEntries, EntryPiece, Run})


class Transport(Protocol):
    """Sends messages and answers. Both may be lost."""

    def send_messages(self, addressed_messages: Sequence[AddressedMessage]) -> None:
        """Send messages to servers."""

    def send_answers(self, answers: Sequence[AnswerTo]) -> None:
        """Send answers to clients."""

    def take_identity(self, identity: ServerId) -> None:
        """The replica now runs as another instance."""


class Instance(NamedTuple):
    """The state of one instance: empty, unless it was read from disk."""

    server: Server
    state_machine: ReplicatedState


class Identity(NamedTuple):
    """What a replica reports about itself."""

    process: bytes
    """16 random bytes, chosen when the process starts."""
    version: str
    started_us: int


class _AwaitingSync(NamedTuple):
    """Messages and an input for the core that wait until a write is durable."""

    addressed_messages: list[AddressedMessage]
    persisted: EntriesPersisted | None
    has_term_or_vote: bool
    """Whether the write has the term and vote, or the cluster that this server joins."""
    began_us: int


class Replica:
    """One replica. All calls come from one thread, with a clock that never goes back.

    When the core ends an instance, the replica starts a new, empty one.
    """

    def __init__(
        self,
        *,
        start_instance: Callable[[int], Instance],
        make_state_machine: Callable[[], ReplicatedState],
        storage: Storage,
        transport: Transport,
        observer: Observer,
        identity: Identity,
        random_bytes: Callable[[int], bytes],
        time_of_day_us: Callable[[], int],
        body_bytes: int,
        client_body_bytes: Callable[[Origin], int] | None = None,
        compaction: Compaction = Compaction(),  # noqa: B008  # immutable
        snapshot_files: SnapshotFiles | None = None,
        data_bytes_maximum: int = UNLIMITED,
        share_work: int = ITERATION_SHARE_WORK,
    ) -> None:
        """`start_instance` creates an instance at a time in microseconds. `make_state_machine`
        creates an empty store for a snapshot that arrives.

        `body_bytes`: the size of the largest encoded message in one datagram. `client_body_bytes`
        returns it for one client, if clients have sizes of their own. `random_bytes`: for the
        challenges of administrative requests. `time_of_day_us`: for fencing tokens.
        `data_bytes_maximum`: see `DataLimit`. `share_work`: see `WorkBudget`.
        """
        self._start_instance = start_instance
        self._make_state_machine = make_state_machine
        self._storage = storage
        self._transport = transport
        self._observer = observer
        self._identity = identity
        self._random_bytes = random_bytes
        self._time_of_day_us = time_of_day_us
        self._body_bytes = body_bytes
        self._client_body_bytes = client_body_bytes or (lambda _: body_bytes)
        self._paths: dict[str, PathMeasured] = {}
        """The latest size for each server. Each new instance is told them."""
        self.too_old_peers: frozenset[str] = frozenset()
        """See `note_too_old`. Each new instance is told them."""
        self._compaction = compaction
        self._snapshot_files = snapshot_files
        self._data_bytes_maximum = data_bytes_maximum
        self._now_us = identity.started_us
        self.unfinished_writes = 0
        """Writes that the storage has yet to report as durable, also of earlier instances."""
        self.expects_cluster = False
        """The marker file says that a cluster was created. The loop keeps it current."""
        self._ending: LeaveRequested | StopRequested | None = None
        """The request to stop or leave, once there was one. An instance that starts later repeats
        it.
        """
        self.misaddressed = 0
        """Messages that the core ignored, since the start."""
        self.instances_started = 0
        """Instances that this process has started."""
        self.budget: Final = WorkBudget(identity.started_us, share_work)
        self._events = EventHistory()
        self._begin_instance()

    def _begin_instance(self) -> None:
        """Start an instance. Nothing of the previous one is kept."""
        instance = self._start_instance(self._now_us)
        self.instances_started += 1
        self._server, self._state_machine = instance
        self._inputs: list[Input] = [] if self._ending is None else [self._ending]
        """Inputs for the next step, before all others."""
        self._inputs += self._paths.values()
        if self.too_old_peers:
            self._inputs.append(TooOldPeersChanged(self.too_old_peers))
        self._awaiting_sync: deque[_AwaitingSync] = deque()
        self._votes_awaiting_sync = 0
        """How many of these writes have the term and vote."""
        self._snapshots = SnapshotWork(
            instance.server,
            instance.state_machine,
            make_state_machine=self._make_state_machine,
            compaction=self._compaction,
            files=self._snapshot_files,
        )
        self._joined_at: Index | None = None
        """The last log index when this server was first seen as a voting member. Lower if the log
        was truncated since.
        """
        self.latest_status = self._server.status(self._now_us)
        """The server's status after the latest event that the core reported. Role, term, leader and
        membership are current; the rest may be older.
        """
        self.service = ClientService(
            process=self._identity.process,
            state_machine=instance.state_machine,
            random_bytes=self._random_bytes,
            describe=self._describe,
            tell_history=self._tell_history,
            latest_entries=instance.server.latest_entries,
            status=self.latest_status,
            body_bytes=self._client_body_bytes,
            backups=self._snapshots.backups,
            digests=self._snapshots.digests,
            data_limit=DataLimit(self._data_bytes_maximum, instance.state_machine, instance.server),
            budget=self.budget,
            time_of_day_us=self._time_of_day_us,
        )
        self._applier = Applier(instance.state_machine, self.service.writes, self._snapshots)
        self._upkeep = Upkeep(instance.state_machine, self.service, self._snapshots)
        self._upkeep.note_changes(self._now_us)  # the store may come from a disk
        self._committed: Index = 0
        """The last index that the core has handed out as committed."""
        self._pacing: MachinePacing | None = None
        """Only with a user's state machine. It decides which committed entries are applied."""
        if instance.state_machine.own_machine.latest is not None:
            self._pacing = MachinePacing(*instance, self.service.writes, self._applier)
            self.service.administration.skip_refusal = self._pacing.skip_refusal
        self._transport.take_identity(self.latest_status.identity)
        self._observer.handle_instance(self.latest_status.identity, self._now_us)

    # ---- inputs

    def handle(
        self,
        addressed_messages: Sequence[AddressedMessage],
        requests: Sequence[ReceivedRequest],
        now_us: int,
    ) -> None:
        """Handle one iteration of the event loop: Raft's messages and timers, and as much other
        work as the budget allows.
        """
        budget, service, snapshots = self.budget, self.service, self._snapshots
        self._now_us = now_us
        budget.begin_iteration()
        is_idle = not (addressed_messages or requests)
        if snapshots.is_transferring:
            addressed_messages = snapshots.without_excess_pieces(addressed_messages)
            self._load_snapshot()
        inputs = self._inputs
        inputs += addressed_messages
        if requests or now_us >= service.intake.alarm.due_us:
            budget.requests -= service.receive(requests, inputs, budget.requests, now_us)
        if now_us >= service.reads.round_alarm.due_us:
            inputs.append(service.reads.start_round(now_us))
        if inputs or now_us >= self._step_deadline_us():
            self._step()
        budget.grant_background(is_idle=is_idle)
        if now_us >= self._upkeep.alarms.due_us:
            self._keep_up()
        self._answer()

    def handle_durable(self, count: int, now_us: int) -> None:
        """The oldest `count` of the storage's unfinished writes are durable now."""
        self._now_us = now_us
        is_urgent = False
        for _ in range(count):
            self.unfinished_writes -= 1
            if self.unfinished_writes >= len(self._awaiting_sync):
                continue  # it is of an earlier instance
            addressed_messages, persisted, has_term_or_vote, _ = self._awaiting_sync.popleft()
            if addressed_messages:
                self._transport.send_messages(addressed_messages)
            if has_term_or_vote:
                self._votes_awaiting_sync -= 1
                self._inputs.append(VoteSaving(self._votes_awaiting_sync > 0))
                is_urgent = True
            # Only a leader's core must know which of its own writes are durable. Writes from before
            # it became the leader are covered by its later ones.
            if persisted is not None and self.latest_status.role is Role.LEADER:
                self._inputs.append(persisted)
                is_urgent = is_urgent or self._server.awaits_own_write
        if is_urgent:
            self._run(())

    def note_pause(self, duration_us: int) -> None:
        """The process stood still for this long. Call this before the next `handle`."""
        self._inputs.append(ProcessPaused(duration_us))

    def note_path(self, name: str, body_bytes: int) -> None:
        """The largest encoded message in a datagram to this server, from the next `handle` on."""
        measured = PathMeasured(name, body_bytes)
        if self._paths.get(name) != measured:
            self._paths[name] = measured
            self._inputs.append(measured)

    def note_too_old(self, names: frozenset[str]) -> None:
        """The running servers whose messages are dropped because of their version, from the next
        `handle` on.
        """
        self.too_old_peers = names
        self._inputs.append(TooOldPeersChanged(names))

    def transfer_leadership(self, now_us: int) -> None:
        """Ask the core to hand leadership to the server with the most data. There may be none."""
        self._now_us = now_us
        self._run([TransferRequested("stop", None)])

    def ask_to_stop(self, now_us: int, *, leaves: bool) -> None:
        """Ask the leader for permission to stop, or to remove this replica from the cluster."""
        self._now_us = now_us
        self._ending = LeaveRequested() if leaves else StopRequested()
        self._run([self._ending])

    def next_deadline(self) -> int:
        """When `handle` must be called at the latest, in microseconds of the same clock."""
        service = self.service
        return min(
            self._step_deadline_us(),
            self._snapshots.load_alarm.due_us,
            self._upkeep.alarms.due_us,
            service.intake.alarm.due_us,
            service.reads.round_alarm.due_us,
            service.answer_alarms.due_us,
            service.reading.alarm.due_us,
            service.large_messages.alarm.due_us,
        )

    @property
    def alarms(self) -> list[Alarm]:
        """Those of all parts, for the simulator's check."""
        service = self.service
        return [
            self._snapshots.load_alarm,
            *self._upkeep.alarms.alarms,
            service.intake.alarm,
            service.reads.round_alarm,
            *service.answer_alarms.alarms,
            service.reading.alarm,
            service.large_messages.alarm,
        ]

    def _step_deadline_us(self) -> int:
        """When a timer of the core is due, or entries must be applied."""
        if self._committed > self._state_machine.last_applied:
            return NOW
        due_us = self._server.next_deadline()
        return due_us if self._pacing is None else min(due_us, self._pacing.next_deadline_us)

    def _run(self, inputs: Sequence[Input]) -> None:
        """An iteration for something else than datagrams. It leaves the replica's own work to
        `handle`.
        """
        self.budget.begin_iteration()
        self._inputs += inputs
        self._step()
        self.budget.grant_background(is_idle=False)
        self._answer()

    def _step(self) -> None:
        """Run a step of the core. Repeat it while the result must be reported to it at once."""
        is_urgent = True
        while is_urgent:
            inputs, self._inputs = self._inputs, []
            is_urgent = self._process_outputs(self._server.step(inputs, self._now_us))
        service, is_empty = self.service, self.latest_status.role is Role.EMPTY
        service.is_total_loss = is_empty and self.state(self._now_us) == "total-loss"
        if service.log_work.work:
            service.note_log(self._server.last_log_index)

    def _load_snapshot(self) -> None:
        if self._now_us >= self._snapshots.load_alarm.due_us:
            self.budget.commands -= self._snapshots.load(self._inputs, self.budget.commands)

    def _keep_up(self) -> None:
        """Do the replica's own work, as far as the budget allows."""
        inputs: list[Input] = []
        self.budget.upkeep -= self._upkeep.run(inputs, self.budget.upkeep, self._now_us)
        if inputs:
            self._inputs += inputs
            self._step()

    def _answer(self) -> None:
        """Read for the clients, after the commands of this iteration were applied."""
        budget, service, now_us = self.budget, self.service, self._now_us
        if now_us >= service.answer_alarms.due_us:
            budget.answers -= service.answer_due(now_us)
        if now_us >= service.reading.alarm.due_us:
            budget.reads -= service.read(budget.reads, now_us)
        if not service.responses.is_empty or now_us >= service.large_messages.alarm.due_us:
            self._send_answers()
            for report in service.reports:  # each comes with an answer
                self._observer.handle_request(report, now_us)
            service.reports.clear()

    def _send_answers(self) -> None:
        answers, work = self.service.take_answers(self.budget.answers, self._now_us)
        self.budget.answers -= work
        if answers:
            self._transport.send_answers(answers)

    # ---- outputs, in order

    def _process_outputs(self, outputs: Outputs) -> bool:
        """Process the outputs of a step. Returns whether another step must run now.

        If the only news is that a leader's own write is durable, and the leader has sent entries,
        this can wait for the next step. The leader can't commit before the followers answer, unless
        it is the only member.
        """
        if outputs.instance_ended:
            self._restart_empty(outputs)
            return False
        persisted = self._make_durable(outputs)
        budget, snapshots, is_urgent = self.budget, self._snapshots, False
        has_snapshot = outputs.wants_snapshot or outputs.pieces_received or outputs.installed
        if has_snapshot or snapshots.is_transferring:
            is_urgent = self._transfer_snapshots(outputs)
        if self._pacing is not None:
            is_urgent |= self._apply_paced(self._pacing)
        elif outputs.committed or self._committed > self._state_machine.last_applied:
            self._apply(outputs.first_committed, outputs.committed)
        if outputs.proposals or outputs.reads:
            self.service.handle_core_answers(outputs.proposals, outputs.reads, self._now_us)
        self.misaddressed += outputs.misaddressed
        if outputs.trace:
            self._update_status()
            for event in outputs.trace:
                self._note(event)
        if snapshots.begin_due(self._now_us):
            self._upkeep.note_changes(self._now_us)
        if outputs.entries or snapshots.is_log_long:
            budget.upkeep -= snapshots.compact(self._inputs, budget.share // 4 or 1, self._now_us)
        if persisted is None or self.latest_status.role is not Role.LEADER:
            return is_urgent
        self._inputs.append(persisted)
        is_alone = len(self.latest_status.membership.members) == 1
        sends = not _WITH_ENTRIES.isdisjoint([type(sent.message) for sent in outputs.messages])
        return is_urgent or is_alone or not sends

    def _transfer_snapshots(self, outputs: Outputs) -> bool:
        """Install, load and send snapshots. Returns whether there is news for the core."""
        known = len(self._inputs)
        if outputs.installed is not None:
            self._applier.abandon()
            self.service.drop_reading()
        self.budget.upkeep -= self._snapshots.handle_outputs(
            outputs, self._inputs, self.budget.upkeep
        )
        self._load_snapshot()
        if outputs.pieces:
            identity, cluster = self.latest_status.identity, self.latest_status.cluster
            self._transport.send_messages(self._snapshots.fill(outputs.pieces, identity, cluster))
        if outputs.installed is not None:
            self.service.note_changes(self._now_us)
        self._upkeep.note_changes(self._now_us)
        return len(self._inputs) > known

    def _restart_empty(self, outputs: Outputs) -> None:
        """The instance has ended: start a new, empty one."""
        for event in outputs.trace:
            self._note(event)
        self.budget.answers -= self.service.refuse_pending(self._now_us)
        self._send_answers()
        self._snapshots.abandon()
        self._storage.set_aside()
        # A request to stop is for the process, so it must outlast the instance.
        stops = self.service.administration.stop_requested
        self._begin_instance()
        self.service.administration.stop_requested = stops

    def _make_durable(self, outputs: Outputs) -> EntriesPersisted | None:
        """Write first, then send messages.

        One exception: messages that promise nothing about the log, such as a leader's
        AppendEntries, leave while entries are written. This is safe only if the term is already
        durable. Otherwise another server could lead in the same term with a different log.
        """
        persisted = None
        if outputs.entries:
            last = outputs.first_index + len(outputs.entries) - 1
            persisted = EntriesPersisted(last, outputs.entries[-1].term)
        has_to_write = (
            persisted is not None
            or outputs.hard_state is not None
            or outputs.truncate_after is not None
            or outputs.installed is not None
            or outputs.joined_cluster is not None
        )
        has_term_or_vote = outputs.hard_state is not None or outputs.joined_cluster is not None
        messages = outputs.messages
        if (
            messages
            and (has_to_write or self._awaiting_sync)
            and not has_term_or_vote
            and not self._votes_awaiting_sync
        ):
            early = [
                addressed
                for addressed in messages
                if isinstance(addressed.message, INDEPENDENT_OF_LOG)
            ]
            if early:
                self._transport.send_messages(early)
                messages = [
                    addressed
                    for addressed in messages
                    if not isinstance(addressed.message, INDEPENDENT_OF_LOG)
                ]
        durable = self._storage.write(outputs) if has_to_write else not self._awaiting_sync
        if durable:
            assert not self._awaiting_sync, "writes become durable in order"
            if messages:
                self._transport.send_messages(messages)
            return persisted
        if self._awaiting_sync and messages:
            self._give_sign_of_life(messages)
        if has_term_or_vote:
            self._votes_awaiting_sync += 1
            self._inputs.append(VoteSaving(True))
        if has_to_write:
            self.unfinished_writes += 1
            self._awaiting_sync.append(
                _AwaitingSync(messages, persisted, has_term_or_vote, self._now_us)
            )
        else:
            # This step wrote nothing, but its messages may promise what an earlier step is still
            # writing. An example is the answer to a repeated AppendEntries.
            self._awaiting_sync[-1].addressed_messages.extend(messages)
        return None

    def _give_sign_of_life(self, waiting: Sequence[AddressedMessage]) -> None:
        """If answers to the leader wait for a slow disk, tell it that this server follows it."""
        if self._now_us - self._awaiting_sync[0].began_us not in SIGNS_OF_LIFE_US:
            return
        for addressed in reversed(waiting):
            answer = addressed.message
            if isinstance(answer, AppendEntriesResponse) and answer.round:
                self._transport.send_messages([addressed._replace(message=sign_of_life(answer))])
                return

    def _note(self, event: TraceEvent) -> None:
        self._events.add(event, self._now_us)
        self._observer.handle_trace(event, self._now_us)

    # ---- the store

    def _apply(self, first: Index, committed: Sequence[Entry]) -> None:
        """Apply committed entries. Those that earlier iterations have left are taken from the log,
        which is never compacted beyond the store.
        """
        if committed:
            self._committed = first + len(committed) - 1
        applied = self._state_machine.last_applied
        if self.budget.commands <= 0:
            return
        if first != applied + 1 or not committed:
            count = min(self._committed - applied, self.budget.commands)
            first, committed = self._server.latest_entries(applied + count, count)
            assert first == applied + 1, "the log has all entries that are not applied"
        self._applier.apply(committed, self.budget.commands, self._now_us)
        self._note_applied(self._applier.work)

    def _apply_paced(self, pacing: MachinePacing) -> bool:
        """The same with a user's state machine. Returns whether the core must hear of a failure."""
        known = len(self._inputs)
        self._note_applied(pacing.advance(self._inputs, self.budget.commands, self._now_us))
        self.service.is_stopped = bool(pacing.stopped_at)
        return self.service.is_stopped and len(self._inputs) > known

    def _note_applied(self, work: int) -> None:
        """Count the work of commands, and tell the parts that follow the store."""
        self.budget.commands -= work
        if self._applier.has_paused:
            self._applier.has_paused = False
            self.budget.end_commands()
        renewals = self.service.switch_renewals
        if self._state_machine.restore is not None or renewals.followed:
            allowance = min(self.budget.answers, self.budget.share // 2)
            leads = self.latest_status.role is Role.LEADER
            self.budget.answers -= renewals.advance(
                self._server.commit_index, allowance, self._now_us, leads=leads
            )
        self.service.note_changes(self._now_us)
        self._upkeep.note_changes(self._now_us)

    def _update_status(self) -> None:
        """The core reported an event: role, term, leader, membership or openness may have
        changed.
        """
        status = self.latest_status = self._server.status(self._now_us)
        is_member = status.membership.is_filled_by(status.identity)
        if not is_member:
            self._joined_at = None
        elif status.membership_committed or self._joined_at is not None:
            self._joined_at = min(self._joined_at or status.last_log_index, status.last_log_index)
        self.budget.answers -= self.service.update(status, self._now_us)

    # ---- status

    @property
    def last_applied(self) -> Index:
        """The index up to which the store holds the log."""
        return self._state_machine.last_applied

    @property
    def load(self) -> Load:
        """How busy this replica is."""
        return self.budget.load(self.service.waiting, self._now_us)

    @property
    def log_entries(self) -> int:
        """How many entries the log holds."""
        return self._server.log_entries

    @property
    def log_bytes(self) -> int:
        """The size of all entries in the log."""
        return self._server.log_bytes

    @property
    def history_reach(self) -> HistoryReach:
        """How much the history of changes has."""
        return self._state_machine.store.history_reach

    @property
    def keys_count(self) -> int:
        """How many keys the store holds."""
        return self._state_machine.keys_count

    @property
    def data_bytes(self) -> int:
        """The size of all keys and values in the store."""
        return self._state_machine.size_bytes

    @property
    def machine_differs_at(self) -> Index:
        """Where the user's own state machine differed from that of the leader; 0 if it did not."""
        return self._state_machine.own_machine.differs_at

    @property
    def machine_stopped_at(self) -> Index:
        """The command for which the user's own state machine has not enough memory; or 0."""
        return 0 if self._pacing is None else self._pacing.stopped_at

    @property
    def machine_name(self) -> str:
        """The name of the class of the user's own state machine; empty if there is none."""
        machine = self._state_machine.own_machine.latest
        return "" if machine is None else machine.name

    @property
    def state_machine(self) -> ReplicatedState:
        """The applied state of this instance. Callers only read it."""
        return self._state_machine

    @property
    def data_memory_bytes(self) -> int:
        """An estimate of the memory that the data takes. The data limit is for this."""
        return self._state_machine.memory_bytes

    @property
    def durability(self) -> str:
        """Where the data is kept: "memory" or "disk"."""
        return self._storage.durability

    def status(self, now_us: int) -> ServerStatus:
        """The current status of the server."""
        return self._server.status(now_us)

    def state(self, now_us: int) -> str:
        """unformed, returning, ready, no-quorum, quorum-lost, total-loss, peers-too-old, outdated.

        See raftudp/docs/shell.md#states-of-a-server.

        Ready means: this instance is a voting member of a committed membership, knows a leader, and
        has applied everything that it had when it joined or started.
        """
        return self._state_of(self._server.status(now_us))

    def _state_of(self, status: ServerStatus) -> str:
        state = self._state_by_raft(status)
        may_get_floor = state == replica_states.CATCHING_UP and status.leader is not None
        if status.too_old_members and not may_get_floor:
            return replica_states.PEERS_TOO_OLD
        if status.is_left_behind and not status.is_quorum_lost:
            return replica_states.OUTDATED
        return state

    def _state_by_raft(self, status: ServerStatus) -> str:
        if status.is_quorum_lost:
            return "quorum-lost"
        if status.cluster is None:
            if status.is_everyone_empty and self.expects_cluster:
                return "total-loss"
            knows_of_one = self.expects_cluster or status.cluster_seen is not None
            return replica_states.CATCHING_UP if knows_of_one else replica_states.NOT_INITIALISED
        if status.leader is None:
            return "no-quorum"
        if self._joined_at is None or self._state_machine.last_applied < self._joined_at:
            return replica_states.CATCHING_UP
        return replica_states.CATCHING_UP if self.machine_stopped_at else "ready"

    def _tell_history(self, request: HistoryRequest) -> HistoryAnswer:
        first, entries = self._server.latest_entries(request.last_index, request.entries_maximum)
        return HistoryAnswer(
            request.request,
            self._server.status(self._now_us).commit_index,
            first,
            tuple(LogEntry(entry.term, entry.kind.name.lower()) for entry in entries),
            self._events.latest(self._now_us),
        )

    def _describe(self, request: int) -> StatusAnswer:
        status = self._server.status(self._now_us)
        return StatusAnswer(
            request=request,
            name=status.identity.name,
            instance_id=status.identity.instance_id,
            role=ROLE_NAMES[status.role],
            state=self._state_of(status),
            durability=self._storage.durability,
            term=status.term,
            leader=leader_hint(status),
            commit_index=status.commit_index,
            last_applied=self._state_machine.last_applied,
            last_log_index=status.last_log_index,
            last_log_term=status.last_log_term,
            is_dismissed=status.is_dismissed,
            is_open=status.is_open,
            cluster=status.cluster,
            uptime_s=(self._now_us - self._identity.started_us) // 1_000_000,
            version=self._identity.version,
            membership=status.membership,
            followers=tuple(Follower(*follower[:5]) for follower in status.followers),
        )
