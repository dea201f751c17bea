"""The outcome of a write: done, not done or unknown.

Also the errors of reads that were not answered.
"""

from collections import Counter
from itertools import count, product

import pytest

from raftudp.client import calls
from raftudp.client.requests import Get, Question
from raftudp.client.results import Found, Written
from raftudp.client.session.link_facts import LinkFacts
from raftudp.client.session.refusals import TEXTS
from raftudp.client.session.roster import AnswerSource, Condition, Roster
from raftudp.core.consensus.vocabulary import Cluster, Member, Membership, ServerId
from raftudp.core.store.commands import Outcome, Put, RenewTtl
from raftudp.errors import (
    ClientError,
    InvalidRequest,
    NoAnswer,
    NotDone,
    OutcomeUnknown,
    SessionExpired,
    StoreFull,
)
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire import client_messages as messages
from raftudp.formats.wire.client_messages import (
    NO_PROCESS,
    PROTOCOL,
    Answer,
    ArrivedParts,
    Hello,
    HelloAnswer,
    Part,
    PartsArrived,
    RefusalReason,
    Request,
    Status,
    Write,
    WriteRefused,
    WriteResult,
)
from raftudp.formats.wire.codec import decode_request, encode_message
from tests.client.world import (
    CLUSTER,
    FOREIGN,
    MS,
    NOBODY,
    RECOVERED,
    SECOND,
    SessionWorld,
    expect,
    for_kind,
    ignores,
    once,
    opened,
    refusal_of,
)

SHORT = 80 * MS
"""A time in which a write is sent once."""


def refusing(
    world: SessionWorld, reason: RefusalReason, *, attempt: int | None = None, lead: bool = True
) -> None:
    """Let ss-0 refuse writes. Without `lead`, it also says that it does not lead."""

    def script(request: Request) -> list[Answer] | None:
        if isinstance(request, Hello) and not lead:
            return [HelloAnswer(request.request, world["ss-0"].process, NOBODY, True, PROTOCOL, 0)]
        if not isinstance(request, Write):
            return None
        number = request.attempt if attempt is None else attempt
        return [refusal_of(request._replace(attempt=number), reason)]

    world["ss-0"].script = script


def outcome_of(world: SessionWorld, timeout_us: int = 2 * SECOND) -> object:
    return world.ask(Put(b"k", b"v"), timeout_us)


def test_what_was_never_sent_is_not_done() -> None:
    """No server answered, so the write was never sent. A read says so too."""
    world = SessionWorld()
    world.stop_all()
    expect(outcome_of(world), NotDone, "no server answered")
    expect(world.ask(Get(b"k"), SECOND), NoAnswer, reason="silent")


def test_a_name_that_can_not_be_resolved_is_reported() -> None:
    """It is the most likely reason, and the first thing to correct."""
    problems: dict[str, str] = {}
    world = SessionWorld(link_facts=LinkFacts(resolution_problem=problems.get))
    world.stop_all()
    first, second, *_ = world.session.roster.servers
    problems[first] = "unknown"
    assert ". Can't resolve host-0 (unknown). Check " in str(outcome_of(world))
    assert str(world.ask(Question(Status(0), first), SECOND)).startswith(
        "can't resolve host-0 (unknown)."
    )
    assert "did not answer" in str(world.ask(Question(Status(0), second), SECOND))
    problems.update(dict.fromkeys(world.by_address, "DNS did not answer"))
    assert "no server could be asked: can't resolve host-0 (DNS did" in str(outcome_of(world))


def test_what_was_sent_and_not_answered_is_unknown() -> None:
    """The leader may have received it or not."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    outcome = expect(outcome_of(world), OutcomeUnknown)
    assert outcome.request_id == b"clie".hex() + "-2"
    assert str(outcome).startswith(f"result unknown: write {outcome.request_id} ")
    assert ". Read the key to check. Reason: " in str(outcome)
    assert "may still be done, so an old value does not prove that it failed" in str(outcome)


@pytest.mark.parametrize(
    "reason",
    [
        RefusalReason.NOT_LEADER,
        RefusalReason.TRANSFERRING,
        RefusalReason.NOT_OPEN,
        RefusalReason.OVERLOADED,
        RefusalReason.NOT_READY,
        RefusalReason.EMPTY,
    ],
)
def test_what_was_refused_each_time_is_not_done(reason: RefusalReason) -> None:
    """The named process refused every attempt, and each attempt can reach it only once."""
    world = opened()
    refusing(world, reason)
    expect(outcome_of(world), NotDone, f"(last refused: {TEXTS[reason]})")


@pytest.mark.parametrize(("by_named", "kind"), [(True, NotDone), (False, OutcomeUnknown)])
def test_only_the_named_process_refuses_for_good(by_named: bool, kind: type[ClientError]) -> None:
    """If another process refuses a copy, the named one may still have accepted the original."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    handle = world.submit(Put(b"k", b"v"), SHORT)
    world.run_for(20 * MS)
    sent = next(r for r in world.received(Write) if r.attempt == 3)
    refusal = refusal_of(sent, RefusalReason.OTHER_PROCESS)
    source = world["ss-0"].source()
    if not by_named:
        source = source._replace(process=b"another process.")
    world.stop_all()
    world.session.receive(source, encode_message(refusal), world.now_us)
    assert isinstance(world.outcome(handle), kind)


def test_a_large_write_that_may_have_arrived_twice_is_not_refused_for_good() -> None:
    """Each of its parts was sent twice.

    So one copy may have been accepted, and the other refused.
    """
    world = opened()
    leader = world["ss-0"]
    original = leader.take
    times_seen: Counter[int] = Counter()

    def take(body: bytes, cluster: Cluster | None) -> list[bytes]:
        request = decode_request(body)
        if not isinstance(request, Part):
            return original(body, cluster)
        times_seen[request.number] += 1
        if min(times_seen[number] for number in range(request.count)) < 2:
            # Only the repetition of the last part is acknowledged, so the first one counts as lost.
            is_told = times_seen[1] == 2
            last_part = PartsArrived((ArrivedParts(request.transfer, bytes([0b10])),))
            return [encode_message(last_part)] if is_told else []
        world.stop_all()
        reason = RefusalReason.NOT_LEADER
        return [encode_message(WriteRefused(b"client-id-000000", 3, reason, NOBODY, (2,)))]

    leader.take = take
    outcome = world.ask(Put(b"k", bytes(1_500)), 3 * SECOND)
    assert min(times_seen.values()) == 2
    assert isinstance(outcome, OutcomeUnknown)


def test_a_pending_write_of_a_deposed_leader_is_unknown() -> None:
    """PENDING_LOST refuses nothing: the entry may be committed by the next leader."""
    world = opened()
    refusing(world, RefusalReason.PENDING_LOST, attempt=0, lead=False)
    world.state.leader = None
    assert isinstance(outcome_of(world), OutcomeUnknown)


@pytest.mark.parametrize(
    "reason", [RefusalReason.NOT_LEADER, RefusalReason.STORE_FULL, RefusalReason.RESTORING]
)
def test_an_unanswered_attempt_among_refused_ones_is_unknown(reason: RefusalReason) -> None:
    """Every attempt counts, not only the last one. A silent leader may have accepted the first."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    handle = world.submit(Put(b"k", b"v"), 2 * SECOND)
    world.run_for(20 * MS)
    refusing(world, reason, lead=reason is not RefusalReason.NOT_LEADER)
    assert isinstance(world.outcome(handle), OutcomeUnknown)


def test_a_refusal_that_comes_twice_changes_nothing() -> None:
    """The second refusal neither counts for another attempt nor sends the write again."""
    world = opened()
    refuse = for_kind(Write, lambda write: [refusal_of(write, RefusalReason.TRANSFERRING)] * 3)
    world["ss-0"].script = once(refuse)
    assert isinstance(outcome_of(world), Written)
    assert len(world.state.applied) == 3


@pytest.mark.parametrize("reason", [RefusalReason.INVALID, RefusalReason.TOO_LARGE])
def test_an_invalid_write_is_not_repeated(reason: RefusalReason) -> None:
    """It would be refused again."""
    world = opened()
    refusing(world, reason)
    before_us = world.now_us
    assert isinstance(outcome_of(world), NotDone)
    assert world.now_us - before_us < 50 * MS


def result_of(write: Write, outcome: Outcome) -> Answer:
    command = decode_command(write.commands[0])
    return messages.WriteAnswer(command.client_id, (WriteResult(command.sequence, outcome, 99),))


def expiring(world: SessionWorld, answers: int) -> None:
    """Let ss-0 answer that the session has expired, from the write with this number on."""
    numbers = count(1)

    def script(write: Write) -> list[Answer] | None:
        if decode_command(write.commands[0]).client_id != b"client-id-000000":
            return None
        if write.process == NO_PROCESS:  # a probe does not count
            return None
        return [] if next(numbers) < answers else [result_of(write, Outcome.SESSION_EXPIRED)]

    world["ss-0"].script = for_kind(Write, script)


def test_an_expired_session_is_replaced() -> None:
    """The only copy that was sent was not applied, so the write runs in another session.

    The caller does not notice it.
    """
    world = opened()
    expiring(world, 1)
    written = expect(outcome_of(world), Written)
    assert not written.request_id.startswith(b"clie".hex())
    assert [command.operation for command in world.state.applied].count(Put(b"k", b"v")) == 1


@pytest.mark.parametrize("outcome", [Outcome.SESSION_EXPIRED, Outcome.SEQUENCE_FORGOTTEN])
def test_a_write_can_start_again_after_a_refusal(outcome: Outcome) -> None:
    """Once, if no copy of it can still arrive."""
    world = opened()

    def script(write: Write) -> list[Answer]:
        return [refusal_of(write, RefusalReason.OVERLOADED), result_of(write, outcome)]

    world["ss-0"].script = once(for_kind(Write, script))
    assert isinstance(outcome_of(world), Written)
    assert [command.operation for command in world.state.applied].count(Put(b"k", b"v")) == 1


def test_an_expired_session_with_an_earlier_attempt_is_unknown() -> None:
    """The earlier copy may have been applied before the session expired."""
    world = opened()
    expiring(world, 2)
    outcome = expect(outcome_of(world), SessionExpired)
    assert outcome.request_id == b"clie".hex() + "-2"
    assert isinstance(outcome_of(world), Written)


def test_the_session_continues_after_an_unknown_outcome() -> None:
    """The next write declares the unknown one complete, so that no copy of it can run any more."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    assert isinstance(outcome_of(world, SHORT), OutcomeUnknown)
    late = next(r for r in world.received(Write) if r.attempt == 3)
    world["ss-0"].script = lambda _: None
    assert isinstance(outcome_of(world), Written)
    assert world.state.applied[-1].first_incomplete == 3
    result = world.state.commit(late.commands[0])
    assert result.outcome is Outcome.SEQUENCE_FORGOTTEN


def test_a_cancelled_write_does_not_run_after_the_next_one() -> None:
    """As after its timeout, its outcome is unknown, and it is never sent again."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    cancelled = world.submit(Put(b"k", b"old"))
    world.run_for(SHORT)
    world.session.cancel(cancelled)
    assert isinstance(world.ask(Put(b"other", b""), SHORT), OutcomeUnknown)
    world["ss-0"].script = lambda _: None
    assert isinstance(outcome_of(world), Written)
    world.run_for(5 * SECOND)
    assert isinstance(world.completed[cancelled], OutcomeUnknown)
    assert [command.operation for command in world.state.applied[2:]] == [Put(b"k", b"v")]
    world.session.cancel(cancelled)  # has ended: nothing happens


def test_a_waiting_write_is_not_declared_complete() -> None:
    """Later commands must not do that while a caller still waits."""
    world = opened()
    world["ss-0"].script = once(ignores(Write))
    slow = world.submit(Put(b"slow", b"1"))
    world.run_for(5 * MS)
    assert isinstance(outcome_of(world, 50 * MS), Written)
    assert world.state.applied[-1].first_incomplete == 2
    assert isinstance(world.outcome(slow), Written)


def test_a_large_write_that_was_not_sent_completely_is_not_done() -> None:
    """One part was never sent, so no server can have the whole write."""
    world = opened()
    world["ss-0"].is_up = False
    expect(world.ask(Put(b"k", bytes(200_000)), SECOND), NotDone)


def test_a_write_that_is_not_done_does_not_arrive_with_the_rest_of_its_message() -> None:
    world = opened()
    world.stop_all()
    first = world.submit(Put(b"k", bytes(2_000)), 10 * MS)
    others = [world.submit(Put(b"other", bytes(2_000))) for _ in range(30)]
    expect(world.outcome(first), NotDone)
    world.change(is_up=True)
    for handle in others:
        expect(world.outcome(handle), Written)
    assert world.state.machine.get(b"k") is None


def test_a_write_that_ends_while_it_waits_for_a_leader_is_never_sent_again() -> None:
    world = opened()
    world.state.leader = None
    earlier = world.submit(Put(b"earlier", b"1"))
    expect(world.ask(Put(b"k", b"1"), 100 * MS), NotDone)
    world.state.leader = "ss-1"
    expect(world.outcome(earlier), Written)
    assert world.state.machine.get(b"k") is None


def test_a_write_is_sent_after_the_renewal_that_passes_it() -> None:
    world = opened()
    handle = world.submit(Put(b"k", b"1"))
    world.submit(RenewTtl(b"first", b"1", 5_000))
    expect(world.outcome(handle), Written)


def test_a_result_for_another_session_completes_nothing() -> None:
    world = opened()
    answer = messages.WriteAnswer(bytes(16), (WriteResult(2, Outcome.DONE, 9),))
    world["ss-0"].script = for_kind(Write, lambda _: [answer])
    expect(world.ask(Put(b"k", b"1"), 100 * MS), OutcomeUnknown)


def test_a_session_opens_after_an_opening_was_given_up() -> None:
    world = SessionWorld()
    world["ss-0"].script = ignores(Write)
    expect(world.ask(Put(b"k", b"1"), 10 * MS), NotDone)
    world.run_for(5 * SECOND)
    world["ss-0"].script = lambda _: None
    expect(world.ask(Put(b"k", b"2")), Written)


def test_a_recovery_makes_writes_under_way_unknown() -> None:
    """The old epoch may have executed them, so they never run in the new one."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    handle = world.submit(Put(b"k", b"v"))
    world.run_for(10 * MS)
    for replica in world.replicas.values():
        replica.cluster = RECOVERED
        replica.restart()
    world["ss-0"].script = lambda _: None
    assert isinstance(world.outcome(handle), OutcomeUnknown)
    assert world.state.machine.get(b"k") is None
    assert world.recovered == [2]
    assert isinstance(outcome_of(world), Written)


def test_an_unanswered_read_says_that_there_is_no_leader() -> None:
    """Servers answered, but none leads."""
    world = SessionWorld()
    world.state.leader = None
    for seconds, text in ((10, "no majority can reach each other"), (1, "An election takes about")):
        outcome = world.ask(Get(b"k"), seconds * SECOND)
        expect(outcome, NoAnswer, reason="no-leader")
        assert text in str(outcome)


def test_an_unanswered_read_says_which_servers_must_start() -> None:
    """There can be no election, because only one of three answers."""
    world = SessionWorld()
    world.state.leader = None
    world["ss-0"].is_up = world["ss-1"].is_up = False
    expect(world.ask(Get(b"k"), SECOND), NoAnswer, reason="no-leader")
    told = str(outcome_of(world))
    assert "only 1 of 3 servers answered (ss-2), and 2 are needed. What to do: start host-" in told
    assert " and host-" in told
    assert "election" not in told


def test_a_majority_counts_all_members() -> None:
    """The user named only two of five."""
    world = SessionWorld()
    world.state.leader = None
    world["ss-0"].is_up = world["ss-1"].is_up = False
    members = (Member(f"ss-{number}", f"member-{number}:6000", None) for number in range(5))
    world.session.roster.note_names(Membership(tuple(members)))
    world.ask(Get(b"k"), SECOND)
    assert "of 5 servers answered (ss-2), and 3 are needed" in str(outcome_of(world))


def test_an_empty_server_can_not_elect_a_leader() -> None:
    """Two of three answer, but one of them has lost its data. No election is under way."""
    world = SessionWorld()
    world.state.leader = None
    world["ss-0"].is_up = False
    world["ss-1"].cluster = None
    expect(world.ask(Get(b"k"), SECOND), NoAnswer, reason="no-leader")
    told = str(outcome_of(world))
    assert "only 1 of 3 servers answered with data (ss-2), and 2 are needed" in told
    assert "election" not in told


def test_an_unknown_write_can_not_be_checked_without_a_leader() -> None:
    """The key can be read when the cluster works again."""
    world = opened()

    def end(request: Request) -> list[Answer] | None:
        """All servers stop when the leader has the write."""
        world.stop_all()
        return []

    world["ss-0"].script = for_kind(Write, end)
    world.ask(Put(b"k", b"v"), SECOND)
    outcome = outcome_of(world)
    assert "When the cluster works again, read the key to check" in str(outcome)


def test_an_unanswered_read_names_the_silent_leader() -> None:
    """The leader is known, but does not answer."""
    world = SessionWorld()
    world["ss-0"].is_up = False
    outcome = world.ask(Get(b"k"), SECOND)
    expect(outcome, NoAnswer, reason="slow")
    assert "ss-0 leads according to ss-1 and ss-2" in str(outcome)
    assert f"did not answer this client at {world['ss-0'].address}" in str(outcome)


def test_an_unanswered_read_says_that_the_cluster_is_not_open() -> None:
    """It was created, but does not accept clients yet."""
    world = SessionWorld()
    world.change(is_open=False)
    expect(world.ask(Get(b"k"), SECOND), NoAnswer, reason="not-open")
    expect(outcome_of(world), NotDone, "not open")


def test_an_unanswered_read_says_that_the_servers_are_empty() -> None:
    """They belong to no cluster."""
    world = SessionWorld()
    world.state.leader = None
    world.change(cluster=None, is_open=False)
    expect(world.ask(Get(b"k"), SECOND), NoAnswer, reason="blank")


def test_servers_that_lost_their_data_after_a_refusal_are_empty() -> None:
    """They knew no leader, restarted without their data, and answered again."""
    roster = Roster(("host-0", "host-1"))
    server = roster.servers["host-0"]
    identity = ServerId("ss-0", bytes(16))
    roster.admit(AnswerSource("host-0", identity, b"before", CLUSTER), server, 1)
    roster.note_refusal(server, RefusalReason.NOT_LEADER, NOBODY)
    roster.admit(AnswerSource("host-0", identity, b"after", None), server, 2)
    failure = roster.explain(0)
    assert failure.reason == "blank"
    assert "only empty servers answered (ss-0)" in str(failure)


def test_a_missing_key_is_named() -> None:
    """Most servers don't answer a client without one."""
    for has_key in (True, False):
        roster = Roster(("host-0", "host-1"), link_facts=LinkFacts(has_key=has_key))
        for failure in (roster.explain(0), roster.explain_silence("host-0")):
            assert ("no key was given" in str(failure)) is not has_key


def test_every_condition_of_the_servers_has_an_explanation() -> None:
    """The answers of a server can be from before and after it lost its data, in any combination."""
    states = list(product(Condition, (None, CLUSTER), (None, 1)))
    for first, second in product(states, states):
        roster = Roster(("host-0", "host-1"))
        for server, state in zip(roster.servers.values(), (first, second), strict=True):
            server.condition, server.told_cluster, server.answered_us = state
            assert roster.explain_server(server).reason
        assert roster.explain(0).reason


def test_answers_of_another_cluster_are_refused() -> None:
    """It has got the addresses of the old cluster."""
    world = opened()
    world.change(cluster=FOREIGN)
    outcome = world.ask(Get(b"first"), SECOND)
    expect(outcome, NoAnswer, reason="other-cluster")
    assert FOREIGN.cluster_id.hex() in str(outcome)


def test_a_cluster_that_was_replaced_is_reported_at_once() -> None:
    """Before the timeout. A write that was sent to the old cluster may have been executed there."""
    world = opened()
    world.change(cluster=FOREIGN, script=lambda request: None if isinstance(request, Hello) else [])
    before_us = world.now_us
    read = world.ask(Get(b"first"), 60 * SECOND)
    expect(read, NoAnswer, reason="other-cluster")
    assert "was replaced by a new one, create a new client" in str(read)
    write = world.ask(Put(b"first", b"2"), 60 * SECOND)
    assert isinstance(write, NotDone), "the one that led is known to be of another cluster"
    assert world.now_us - before_us < SECOND


def test_one_server_of_another_cluster_does_not_speak_for_the_others() -> None:
    """They may only be slow, and are asked several times."""
    world = opened()
    world["ss-0"].cluster = FOREIGN
    world.change("ss-1", "ss-2", is_up=False)
    handle = world.submit(Get(b"first"), 60 * SECOND)
    world.run_for(150 * MS)
    world["ss-1"].is_up = world["ss-2"].is_up = True
    world.state.leader = "ss-1"
    assert isinstance(world.outcome(handle), Found)


def test_answers_of_an_older_epoch_are_ignored() -> None:
    """They come from a server that was stopped during a recovery. The other servers are used."""
    world = opened()
    world["ss-1"].cluster = world["ss-2"].cluster = RECOVERED
    world.state.leader = "ss-1"
    assert isinstance(world.ask(Get(b"first")), Found)
    assert isinstance(outcome_of(world), Written)
    world.state.leader = "ss-0"
    assert isinstance(world.ask(Get(b"first"), SECOND), NoAnswer)
    world.state.leader = "ss-2"
    assert isinstance(outcome_of(world), Written)


def test_every_failure_is_a_client_error_of_one_line() -> None:
    """Its text can be shown to a user."""
    world = SessionWorld()
    world.state.leader = None
    for operation in (Get(b"k"), Put(b"k", b"v")):
        outcome = expect(world.ask(operation, SECOND), ClientError)
        assert "\n" not in str(outcome)


@pytest.mark.parametrize("wrong", [5, None, ["a"], (object(),), "\ud800"])
def test_what_is_neither_text_nor_bytes_is_refused_before_it_is_sent(wrong: object) -> None:
    """Only the caller gets an error, and other operations continue."""
    with pytest.raises(InvalidRequest):
        calls.put("key", wrong)
    assert calls.put(bytearray(b"k"), memoryview(b"v")) == Put(b"k", b"v")


def test_a_session_that_ends_reports_every_outcome() -> None:
    """The outcome of a write that was sent is unknown. Others are not done."""
    world = opened()
    world.stop_all()
    sent = world.submit(Put(b"a", b"1"))
    world.run_for(100 * MS)
    waiting = world.submit(Put(b"b", b"2"))
    world.session.abandon("the end")
    ended = dict(world.session.take_completions())
    assert str(expect(ended[waiting], NotDone)) == "not done: the end"
    assert isinstance(ended[sent], OutcomeUnknown)


def test_a_full_store_is_reported_at_once() -> None:
    """The write did not run and never will. The error says what to do."""
    world = opened()
    refusing(world, RefusalReason.STORE_FULL)
    began_us = world.now_us
    expect(outcome_of(world), StoreFull, "Delete keys", "--data-bytes-maximum")
    assert world.now_us - began_us < SHORT, "it is not sent again"


@pytest.mark.parametrize("outcome", [Outcome.INVALID, Outcome.RESTORING])
def test_a_command_that_the_replicas_reject_is_not_done(outcome: Outcome) -> None:
    """It is not repeated, because every copy would be rejected."""
    world = opened()

    def reject(write: Write) -> list[Answer]:
        command = decode_command(write.commands[0])
        result = messages.WriteResult(command.sequence, outcome, 3)
        return [messages.WriteAnswer(command.client_id, (result,))]

    world["ss-0"].script = for_kind(Write, reject)
    text = "the replicas rejected the command" if outcome is Outcome.INVALID else "being restored"
    expect(world.ask(Put(b"a", b"1")), NotDone, text)


@pytest.mark.parametrize("by_named", [True, False])
def test_only_the_named_process_knows_that_a_probed_write_is_missing(by_named: bool) -> None:
    world = opened()
    world["ss-0"].script = ignores(Write)
    world.submit(Put(b"k", b"v"))
    world.run_for(30 * MS)
    *_, probe = before = world.received(Write)
    assert probe.process == NO_PROCESS
    source = world["ss-0"].source()
    if not by_named:
        source = source._replace(process=b"another process.")
    missing = refusal_of(probe, RefusalReason.PENDING_LOST)
    world.session.receive(source, encode_message(missing), world.now_us)
    world.run_for(5 * MS)
    assert len(world.received(Write)) - len(before) == by_named
