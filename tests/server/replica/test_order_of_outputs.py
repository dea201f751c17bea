"""The outputs of a step are processed in the safe order, however slow the storage is."""

from collections.abc import Sequence
from typing import cast

import pytest

from raftudp.core.congestion.runs import run_of
from raftudp.core.consensus.inputs import (
    EntriesPersisted,
    Input,
    PathMeasured,
    VoteSaving,
)
from raftudp.core.consensus.messages import AddressedMessage, Message, RequestVoteResponse
from raftudp.core.consensus.outputs import Outputs, ServerStatus
from raftudp.core.consensus.replication_messages import (
    AppendEntries,
    EntryPiece,
    EntryPiecesReceived,
    acceptance,
)
from raftudp.core.consensus.server import Server
from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.core.consensus.vocabulary import (
    Entry,
    EntryKind,
    HardState,
    Member,
    Membership,
    Role,
    ServerId,
)
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.encoding.records import decode_command
from raftudp.server.replica.received import AnswerTo
from raftudp.server.replica.replica import Instance, Replica
from raftudp.server.replica.self_report import Identity
from tests.in_memory_cluster import BODY_BYTES, CLUSTER, Watcher
from tests.server.runtime.server_statuses import LEADER

ME = ServerId("a", b"a" * 16)
OTHER = ServerId("b", b"b" * 16)
APPEND = AppendEntries(1, 1, 0, 0, 0, ())
VOTE = RequestVoteResponse(1, True)
NOOP = Entry(1, EntryKind.NOOP, b"")


class Script:
    """A core whose outputs are defined by the test."""

    def __init__(self, role: Role) -> None:
        self.role = role
        self.membership_committed = True
        self.others = ("b",)
        self.commit_index = self.last_log_index = 0
        self.outputs: list[Outputs] = []
        self.inputs: list[Input] = []

    def step(self, inputs: Sequence[Input], now_us: int) -> Outputs:
        self.inputs += inputs
        return self.outputs.pop(0) if self.outputs else Outputs()

    log_entries = log_bytes = 0
    awaits_own_write = True
    latest_entries = None

    def update_lag(self, lag: object, now_us: int) -> None:
        """A scripted core is never behind."""

    def next_deadline(self) -> int:
        return 0

    def status(self, now_us: int) -> ServerStatus:
        members = (Member(name, f"{name}:1", name.encode() * 16) for name in ("a", *self.others))
        membership = Membership(tuple(members))
        return LEADER._replace(
            identity=ME,
            cluster=CLUSTER,
            role=self.role,
            term=1,
            leader=ME,
            leader_address="h:1",
            commit_index=self.commit_index,
            last_log_index=self.last_log_index or self.commit_index,
            last_log_term=0,
            membership=membership,
            membership_committed=self.membership_committed,
        )


class Diary:
    """Storage, transport and store, which record their calls in order."""

    durability = "disk"

    def __init__(self, at_once: bool) -> None:
        self.at_once = at_once
        self.lines: list[str] = []

    def write(self, outputs: Outputs) -> bool:
        self.lines.append("write")
        return self.at_once

    def send_messages(self, addressed_messages: Sequence[AddressedMessage]) -> None:
        self.lines += [type(addressed.message).__name__ for addressed in addressed_messages]

    def send_answers(self, answers: Sequence[AnswerTo]) -> None:
        self.lines += [type(answer).__name__ for _, answer in answers]

    def take_identity(self, identity: ServerId) -> None:
        self.identity = identity

    def set_aside(self) -> None:
        self.lines.append("set aside")


class DiaryStore(ReplicatedState):
    """A store that records what it applied."""

    def __init__(self, diary: Diary) -> None:
        super().__init__(decode_command)
        self._diary = diary

    def apply_other(self, index: int, term: int) -> None:
        super().apply_other(index, term)
        self._diary.lines.append(f"apply {index}")


def replica(script: Script, diary: Diary) -> Replica:
    """A replica with these parts."""
    return Replica(
        start_instance=lambda now_us: Instance(cast("Server", script), DiaryStore(diary)),
        make_state_machine=lambda: DiaryStore(diary),
        storage=diary,
        transport=diary,
        observer=Watcher(),
        identity=Identity(b"p" * 16, "0", 0),
        random_bytes=bytes,
        time_of_day_us=lambda: 0,
        body_bytes=BODY_BYTES,
    )


def addressed(*messages: Message) -> list[AddressedMessage]:
    """Messages to the other server."""
    return [AddressedMessage(ME, OTHER, CLUSTER, message) for message in messages]


def test_durable_then_sent_then_applied() -> None:
    """If the storage writes at once, the order is: write, send, apply."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=True)
    outputs = Outputs(entries=[NOOP], first_index=1, messages=addressed(VOTE))
    outputs.committed = [NOOP]
    outputs.first_committed = 1
    script.outputs = [outputs]
    replica(script, diary).handle([], [], 1)
    assert diary.lines == ["write", "RequestVoteResponse", "apply 1"]


def test_followers_write_while_their_leader_does() -> None:
    """AppendEntries leave before the leader's own write, however fast that is."""
    script = Script(Role.LEADER)
    diary = Diary(at_once=True)
    script.outputs = [Outputs(entries=[NOOP], first_index=4, messages=addressed(VOTE, APPEND))]
    replica(script, diary).handle([], [], 1)
    assert diary.lines == ["AppendEntries", "write", "RequestVoteResponse"]


@pytest.mark.parametrize(
    "promise", [Outputs(hard_state=HardState(2, ME)), Outputs(joined_cluster=CLUSTER)]
)
def test_a_leader_sends_nothing_before_its_term_is_durable(promise: Outputs) -> None:
    """A server that does not remember that it led a term could lead it again, with another log.

    So AppendEntries wait until the term and the cluster are durable, also in later steps.
    """
    script = Script(Role.LEADER)
    diary = Diary(at_once=False)
    promise.messages = addressed(APPEND)
    script.outputs = [promise, Outputs(entries=[NOOP], first_index=4, messages=addressed(APPEND))]
    alone = replica(script, diary)
    alone.handle([], [], 1)
    alone.handle([], [], 2)
    assert diary.lines == ["write", "write"]
    alone.handle_durable(1, 3)
    assert diary.lines == ["write", "write", "AppendEntries"]
    alone.handle_durable(1, 4)
    assert diary.lines == ["write", "write", "AppendEntries", "AppendEntries"]


def test_a_leader_learns_that_its_own_entries_are_durable() -> None:
    """With a fast storage, in the same iteration."""
    script = Script(Role.LEADER)
    script.outputs = [Outputs(entries=[NOOP, NOOP], first_index=4)]
    replica(script, Diary(at_once=True)).handle([], [], 1)
    assert script.inputs == [EntriesPersisted(5, 1)]


def test_a_leader_learns_of_its_own_write_with_the_answers() -> None:
    """If entries were sent, one step processes first the leader's own write, and then the
    answers.
    """
    script = Script(Role.LEADER)
    script.outputs = [Outputs(entries=[NOOP], first_index=4, messages=addressed(APPEND))]
    leader = replica(script, Diary(at_once=True))
    leader.handle([], [], 1)
    assert script.inputs == []
    leader.handle(addressed(VOTE), [], 2)
    assert script.inputs == [EntriesPersisted(4, 1), *addressed(VOTE)]
    leader.handle([], [], 3)
    assert len(script.inputs) == 2


def test_a_single_leader_does_not_wait_for_answers() -> None:
    """The learners to which it sends entries may never answer."""
    script = Script(Role.LEADER)
    script.others = ()
    script.outputs = [Outputs(entries=[NOOP], first_index=4, messages=addressed(APPEND))]
    replica(script, Diary(at_once=True)).handle([], [], 1)
    assert script.inputs == [EntriesPersisted(4, 1)]


def test_pieces_overtake_a_slow_write_and_their_reports_do_not() -> None:
    """A report before an earlier acceptance would make the leader send that entry again."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=False)
    piece = EntryPiece(1, 1, 0, 0, 0, 1, 3, 1, 0, b"x")
    run = run_of(piece._replace(data=b"xy"), 1)
    messages = addressed(EntryPiecesReceived(1, 1, 0, 1, (0, 1)), piece, run)
    script.outputs = [Outputs(entries=[NOOP], first_index=4, messages=messages)]
    replica(script, diary).handle([], [], 1)
    assert diary.lines == ["EntryPiece", "Run", "write"]


def test_only_append_entries_overtake_a_slow_write() -> None:
    """A vote waits for the disk. The leader also counts itself only after the write."""
    script = Script(Role.LEADER)
    diary = Diary(at_once=False)
    script.outputs = [Outputs(entries=[NOOP], first_index=4, messages=addressed(VOTE, APPEND))]
    slow = replica(script, diary)
    slow.handle([], [], 1)
    assert diary.lines == ["AppendEntries", "write"]
    assert script.inputs == []
    slow.handle_durable(1, 2)
    assert diary.lines == ["AppendEntries", "write", "RequestVoteResponse"]
    assert script.inputs == [EntriesPersisted(4, 1)]


def test_later_messages_wait_behind_an_earlier_write() -> None:
    """They may depend on data that is not durable yet, also if their own step wrote nothing."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=False)
    script.outputs = [Outputs(hard_state=HardState(1, OTHER)), Outputs(messages=addressed(VOTE))]
    slow = replica(script, diary)
    slow.handle([], [], 1)
    slow.handle([], [], 2)
    assert diary.lines == ["write"]
    slow.handle_durable(1, 3)
    assert diary.lines == ["write", "RequestVoteResponse"]


def test_a_follower_gives_signs_of_life_while_its_disk_is_slow() -> None:
    """Not at once, because most syncs are quick. And not for ever: that disk is broken."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=False)
    answer = acceptance(1, 7, 4, 0, 0)
    script.outputs = [Outputs(entries=[NOOP], first_index=4, messages=addressed(answer))]
    slow = replica(script, diary)
    began_us = 100_000_000
    slow.handle([], [], began_us)
    for waited_us, signs in ((49_999, 0), (50_000, 1), (59_999_999, 2), (60_000_000, 2)):
        script.outputs = [Outputs(messages=addressed(answer, answer))]
        slow.handle([], [], began_us + waited_us)
        assert diary.lines.count("AppendEntriesResponse") == signs


def test_the_core_learns_when_its_vote_is_durable() -> None:
    """That is after the last of several writes of term and vote."""
    script = Script(Role.FOLLOWER)
    script.outputs = [Outputs(hard_state=HardState(term, None)) for term in (1, 2)]
    slow = replica(script, Diary(at_once=False))
    slow.handle([], [], 1)
    slow.handle([], [], 2)
    slow.handle_durable(1, 3)
    assert script.inputs[-1] == VoteSaving(True)
    slow.handle_durable(1, 4)
    assert script.inputs[-1] == VoteSaving(False)


def test_writes_are_released_in_order() -> None:
    """Each finished write releases the messages that waited for it, and no others."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=False)
    script.outputs = [
        Outputs(hard_state=HardState(term, None), messages=addressed(VOTE)) for term in (1, 2, 3)
    ]
    slow = replica(script, diary)
    for now_us in (1, 2, 3):
        slow.handle([], [], now_us)
    slow.handle_durable(1, 4)
    assert diary.lines.count("RequestVoteResponse") == 1
    slow.handle_durable(2, 5)
    assert diary.lines.count("RequestVoteResponse") == 3


def test_a_step_without_data_is_not_written() -> None:
    """It only sends messages."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=True)
    script.outputs = [Outputs(messages=addressed(APPEND))]
    replica(script, diary).handle([], [], 1)
    assert diary.lines == ["AppendEntries"]


@pytest.mark.parametrize("role", [Role.FOLLOWER, Role.LEADER])
def test_the_latest_status_is_current(role: Role) -> None:
    """It includes the changes of the latest step."""
    script = Script(Role.EMPTY)
    joined = replica(script, Diary(at_once=True))
    script.role = role
    script.outputs = [Outputs(trace=[TraceEvent(Action.FOLLOW, 1, 1)])]
    joined.handle([], [], 1)
    assert joined.latest_status.role is role


def test_ready_needs_a_committed_membership_and_what_was_committed_when_it_joined() -> None:
    """A known leader is not enough. The replica must also have applied everything from before."""
    script = Script(Role.FOLLOWER)
    script.membership_committed = False
    joining = replica(script, Diary(at_once=True))
    news = TraceEvent(Action.MEMBERSHIP, 1, 1)
    script.outputs = [Outputs(trace=[news])]
    joining.handle([], [], 1)
    assert joining.state(0) == "returning"
    script.membership_committed = True
    script.commit_index = 2
    script.outputs = [
        Outputs(trace=[news], committed=[NOOP], first_committed=1),
        Outputs(committed=[NOOP], first_committed=2),
    ]
    joining.handle([], [], 2)
    assert joining.state(0) == "returning"
    joining.handle([], [], 3)
    assert joining.state(0) == "ready"


def test_after_a_restart_ready_waits_for_the_log_that_the_disk_kept() -> None:
    """Otherwise a rolling restart would continue with the next replica while this one can't answer
    reads. But entries that a leader deletes from that log are not waited for.
    """
    script = Script(Role.FOLLOWER)
    script.last_log_index = 3
    resumed = replica(script, Diary(at_once=True))
    news = TraceEvent(Action.RESUME, 1, 1)
    script.outputs = [
        Outputs(trace=[news]),
        Outputs(committed=[NOOP, NOOP], first_committed=1),
        Outputs(trace=[news]),
    ]
    resumed.handle([], [], 1)
    resumed.handle([], [], 2)
    assert resumed.state(0) == "returning"
    script.last_log_index = 2
    resumed.handle([], [], 3)
    assert resumed.state(0) == "ready"


def test_each_instance_is_told_the_size_of_a_path_once() -> None:
    """The runtime repeats it, and does not know when an instance ends."""
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=False)
    script.outputs = [Outputs(), Outputs(instance_ended=True)]
    reborn = replica(script, diary)
    told = []
    for now_us in (1, 2, 3):
        reborn.note_path("b", 1_300)
        reborn.handle([], [], now_us)
        told.append(script.inputs.count(PathMeasured("b", 1_300)))
    assert told == [1, 1, 2]


def test_a_changed_data_limit_applies_to_the_next_instance() -> None:
    script = Script(Role.FOLLOWER)
    script.outputs = [Outputs(instance_ended=True)]
    reborn = replica(script, Diary(at_once=False))
    reborn.limit_data(12_345)

    reborn.handle([], [], 1)
    assert reborn.instances_started == 2
    assert reborn.service.writes.data_limit.bytes_maximum == 12_345


def test_an_ended_instance_sends_nothing() -> None:
    """Everything that waits for the slow writes of the old instance is dropped, although the
    storage still reports them.
    """
    script = Script(Role.FOLLOWER)
    diary = Diary(at_once=False)
    script.outputs = [
        Outputs(hard_state=HardState(1, OTHER), messages=addressed(VOTE)),
        Outputs(instance_ended=True, messages=addressed(VOTE)),
        Outputs(hard_state=HardState(1, OTHER), messages=addressed(VOTE, VOTE)),
    ]
    reborn = replica(script, diary)
    for now_us in (1, 2, 3):
        reborn.handle([], [], now_us)
    assert diary.lines == ["write", "set aside", "write"]
    assert reborn.instances_started == 2
    reborn.handle_durable(1, 4)
    assert diary.lines.count("RequestVoteResponse") == 0
    reborn.handle_durable(1, 5)
    assert diary.lines.count("RequestVoteResponse") == 2
    assert script.inputs[-1] == VoteSaving(False), "the old vote is not waited for"
