"""Recoveries and lost quorums as a client sees them: which epoch it names and accepts, and what
happens to the operations under way.
"""

import pytest

from raftudp.client import admin_calls, calls
from raftudp.client.keys.transactions import put_with_lease
from raftudp.client.locks.lock_progress import key_of
from raftudp.client.requests import ClientOperation, Get, ListKeys, Question
from raftudp.client.results import Found, Listing, Swapped, Transacted, Written
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Put, PutWithTtl
from raftudp.core.store.keys.commands import Compare, DeleteRange, Relation, Target, Txn
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.errors import ClientError, NoAnswer, NotDone, OutcomeUnknown, is_passing
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.client_messages import (
    Answer,
    Hello,
    RangePages,
    Read,
    RefusalReason,
    Request,
    RequestRefused,
    Status,
    Write,
)
from tests.client.world import (
    CLUSTER,
    FOREIGN,
    MS,
    NOBODY,
    RECOVERED,
    SECOND,
    SessionWorld,
    expect,
    ignores,
    opened,
    range_page,
    refuses,
)

DELETE = DeleteRange(b"first", b"")
AT_ONCE = 400 * MS
"""A round of questions and the pause before the next; a call waits for seconds."""


def named(world: SessionWorld, kind: type[Request]) -> set[Cluster | None]:
    """The clusters and epochs that requests of this kind have named."""
    return {
        cluster
        for replica in world.replicas.values()
        for request, cluster in zip(replica.received, replica.named, strict=True)
        if isinstance(request, kind)
    }


def test_requests_on_the_store_name_the_epoch() -> None:
    """A Hello names none. Otherwise a client could never learn of a new epoch."""
    world = opened()
    world.ask(Get(b"first"))
    world.ask(ListKeys())
    for kind in (Write, Read, RangePages):
        assert named(world, kind) == {CLUSTER}
    assert named(world, Hello) == {None}
    assert world.session.epoch == 1


def test_a_stale_read_learns_the_epoch_by_a_refusal() -> None:
    """The client had not looked for a leader before.

    The second request names the epoch from the refusal.
    """
    world = SessionWorld()
    expect(world.ask(Get(b"k", stale=True)), Found)
    assert named(world, Read) == {None, CLUSTER}
    assert isinstance(world.ask(calls.store("host-1:6000", "")), Listing)


def test_a_write_in_parts_names_one_epoch() -> None:
    """All parts name the same epoch as the first one."""
    world = opened()
    assert isinstance(world.ask(Put(b"large", bytes(20_000))), Written)
    assert named(world, Write) == {CLUSTER}


def test_a_write_that_was_refused_for_its_epoch_runs_in_the_new_one() -> None:
    """It was certainly not executed, so it is sent again in a new session."""
    world = opened()
    world.change(cluster=RECOVERED)
    assert isinstance(world.ask(Put(b"k", b"v")), Written)
    assert world.recovered == [2]
    assert world.session.epoch == 2
    puts = [c for c in world.state.applied if isinstance(c.operation, Put)]
    assert len(puts) == 2
    assert puts[0].client_id != puts[1].client_id


def test_a_read_is_asked_again_in_the_new_epoch() -> None:
    """The leader of the old epoch had not answered it."""
    world = opened()
    world["ss-0"].script = ignores(Read)
    handle = world.submit(Get(b"first"))
    world.run_for(10 * MS)
    world.change(cluster=RECOVERED)
    world["ss-0"].script = lambda _: None
    assert isinstance(world.outcome(handle), Found)
    assert named(world, Read) == {CLUSTER, RECOVERED}


def test_a_list_does_not_mix_two_epochs() -> None:
    """It starts again: its first pages may have keys that the recovery lost."""
    world = opened()
    for number in range(3):
        world.ask(Put(f"k{number}".encode(), bytes(400_000)))
    pages: list[RangePages] = []

    def recover_after_a_page(request: Request) -> list[Answer] | None:
        if isinstance(request, RangePages):
            pages.append(request)
            if len(pages) == 2:
                world.change(cluster=RECOVERED)
                return []
        return None

    world["ss-0"].script = recover_after_a_page
    outcome = expect(world.ask(ListKeys(b"k"), 20 * SECOND), Listing)
    assert [item.key for item in outcome.items] == [b"k0", b"k1", b"k2"]
    assert pages[1].fetch.key != b"k"
    assert [page for page in pages[2:] if page.fetch.key == b"k"]


def test_a_list_that_waits_for_a_leader_does_not_mix_two_epochs() -> None:
    """Its leader steps down after the first page. The second one is not requested before the
    recovery, which loses all keys.
    """
    world = opened()
    world.delay_us = (MS, MS)
    gets: list[int] = []

    def step_down(request: Request) -> list[Answer] | None:
        if isinstance(request, Read):
            gets.extend(get.request for get in request.gets)
            return []
        if isinstance(request, RangePages):
            world.state.leader = None
            world["ss-0"].script = lambda _: None
            return [
                RequestRefused(tuple(gets), RefusalReason.NOT_LEADER, NOBODY, None),
                range_page(request.request, b"k", (b"k",), more=True),
            ]
        return None

    world["ss-0"].script = step_down
    world.submit(Get(b"first"))
    world.run_for(10 * MS)
    handle = world.submit(ListKeys(b"k"))
    world.run_for(10 * MS)
    world.change(cluster=RECOVERED)
    world.state.machine = ReplicatedState(decode_command)
    world.state.leader = "ss-1"
    assert world.outcome(handle) == Listing((), 0, 0, RECOVERED)


def test_a_recovery_that_is_not_open_ends_the_older_epoch() -> None:
    """From then on, servers in the old epoch are ignored, although they still answer."""
    world = opened()
    world.change("ss-1", cluster=RECOVERED)
    world["ss-1"].is_open = False
    world.ask(admin_calls.stop("host-1:6000"))
    assert world.session.epoch == 2
    expect(world.ask(Get(b"first"), SECOND), NoAnswer, reason="not-open")


def test_a_lower_epoch_is_never_accepted() -> None:
    """Even if all servers are in it again, for example because disks were rolled back."""
    world = opened()
    world.change(cluster=RECOVERED)
    world.ask(Get(b"first"))
    world.change(cluster=CLUSTER)
    expect(world.ask(Get(b"first"), SECOND), NoAnswer, "before a recovery")
    assert world.session.epoch == 2


def test_the_data_of_a_server_in_an_old_epoch_is_refused() -> None:
    """The error says that the server answers, but that its epoch has ended."""
    world = opened()
    world.change("ss-0", "ss-1", cluster=RECOVERED)
    world.ask(Get(b"first"))
    outcome = world.ask(calls.store("host-2:6000", ""), SECOND)
    expect(outcome, NoAnswer, "ss-2 answered with data from before a recovery")


def refuse_hellos(world: SessionWorld, reason: RefusalReason, *names: str) -> None:
    """These replicas say that there can be no leader any more."""
    world.state.leader = None
    world.change(*names, script=refuses(reason, Hello))


STATUS = (
    "raftudp-shell --servers host-0:6000,host-1:6000,host-2:6000 --key-file 'key file' -c status"
)


def lose_quorum(world: SessionWorld) -> None:
    """ss-1 and ss-2 restarted empty, and ss-0 has noticed it."""
    world.change("ss-1", "ss-2", cluster=None, is_open=False)
    refuse_hellos(world, RefusalReason.QUORUM_LOST, "ss-0")


def test_a_lost_quorum_is_reported_at_once() -> None:
    """Before the timeout. The last line is a command that discards no data."""
    world = SessionWorld()
    lose_quorum(world)
    before_us = world.now_us
    read = expect(world.ask(Get(b"k")), NoAnswer, reason="quorum-lost")
    problem, command = str(read).splitlines()
    assert problem.startswith("Quorum lost: ") and problem.endswith(" To see what to do:")
    assert command == STATUS
    write = expect(world.ask(Put(b"k", b"v")), NotDone)
    assert str(write).endswith(f"\n{STATUS}")
    assert world.now_us - before_us < AT_ONCE


def test_a_lost_quorum_makes_a_write_that_was_sent_unknown() -> None:
    """The servers that lost their data may have executed it."""
    world = opened()
    world["ss-0"].script = ignores(Write)
    handle = world.submit(Put(b"k", b"v"), 60 * SECOND)
    world.run_for(10 * MS)
    lose_quorum(world)
    world.run_for(2 * SECOND)
    assert isinstance(world.completed[handle], OutcomeUnknown)


def test_a_leader_counts_more_than_a_report_of_a_lost_quorum() -> None:
    """The server that reports it may have outdated information."""
    world = SessionWorld()
    world["ss-2"].script = refuses(RefusalReason.QUORUM_LOST, Hello)
    assert isinstance(world.ask(Get(b"k")), Found)


def test_a_lost_quorum_is_not_believed_before_all_were_asked() -> None:
    """The first three servers know no leader, and the last two are the cluster."""
    world = SessionWorld(5)
    refuse_hellos(world, RefusalReason.QUORUM_LOST, "ss-0")
    world.change("ss-1", "ss-2", cluster=None, is_open=False)
    world.state.leader = "ss-4"
    world.change("ss-1", "ss-2", script=ignores(Hello))
    assert isinstance(world.ask(Get(b"k")), Found)


def test_empty_servers_can_report_a_lost_quorum() -> None:
    """They have no data for a recovery. Another server has."""
    world = SessionWorld()
    lose_quorum(world)
    refuse_hellos(world, RefusalReason.QUORUM_LOST, *world.replicas)
    assert str(world.ask(Get(b"k"))).endswith(f"To see what to do:\n{STATUS}")


def test_a_write_is_not_sent_to_a_process_that_has_ended() -> None:
    """The status has shown that. The write would be lost, and its outcome unknown."""
    world = opened()
    lose_quorum(world)
    world["ss-0"].restart()
    world.ask(Question(Status(0), "host-0:6000"))
    assert isinstance(world.ask(Put(b"k", b"v")), NotDone)


def test_servers_without_data_do_not_advise_the_same_question_again() -> None:
    """Only they were asked, so the advised command needs another server's address."""
    world = SessionWorld(1)
    assert isinstance(world.ask(Put(b"first", b"1")), Written)
    world["ss-0"].cluster = None
    world["ss-0"].restart()
    refuse_hellos(world, RefusalReason.QUORUM_LOST, "ss-0")
    text = str(world.ask(Get(b"k")))
    assert "Only ss-0 answered, without data." in text
    assert "raftudp-shell --servers host-0:6000,HOST:PORT --key-file" in text


def lose_all_data(world: SessionWorld) -> None:
    for replica in world.replicas.values():
        replica.cluster = None
        replica.is_open = False
        replica.restart()
    refuse_hellos(world, RefusalReason.TOTAL_LOSS, *world.replicas)


def test_a_total_loss_is_reported_at_once() -> None:
    """All servers are empty, but their marker file says that there was a cluster."""
    world = opened()
    lose_all_data(world)
    before_us = world.now_us
    outcome = expect(world.ask(Get(b"k")), NoAnswer, reason="total-loss")
    assert str(outcome).endswith(f"To see what to do:\n{STATUS}")
    assert world.now_us - before_us < SECOND


REPLACEMENT = Cluster(b"n" * 16, 1, b"m" * 16)


def replace_cluster(world: SessionWorld) -> None:
    """An administrator creates a new, empty cluster of the same servers."""
    world.state.machine = ReplicatedState(decode_command)
    world.state.leader = "ss-0"
    for replica in world.replicas.values():
        replica.cluster = REPLACEMENT
        replica.is_open = True
        replica.script = lambda _: None
        replica.restart()


def test_a_client_continues_after_a_total_loss() -> None:
    """With the cluster that was created then, as after a recovery. A write that was under way
    before ends as unknown: it may be in a backup that was restored.
    """
    world = opened()
    world.change(script=lambda _: [])
    write = world.submit(Put(b"k", b"v"))
    world.run_for(100 * MS)
    lose_all_data(world)
    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")
    replace_cluster(world)
    found = expect(world.ask(Get(b"first")), Found)
    assert found.item is None
    assert isinstance(world.ask(Put(b"k", b"new")), Written)
    assert isinstance(world.completed[write], OutcomeUnknown)
    assert world.session.cluster_id == REPLACEMENT.cluster_id
    assert world.recovered == [1]


def after_loss_at_listed_server() -> SessionWorld:
    """The client lists ss-0, and knows all members. Only ss-0 has run to report the loss."""
    world = SessionWorld(configured=("host-0:6000",))
    world.report_members("ss-0")
    expect(world.ask(Put(b"first", b"1")), Written)
    world.run_for(SECOND)
    world.session.roster.add_members()

    lose_all_data(world)
    world.change("ss-1", "ss-2", is_up=False)
    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")
    return world


@pytest.mark.parametrize("silent_us", [0, 500 * MS])
def test_a_client_does_not_follow_another_cluster_at_a_members_address(silent_us: int) -> None:
    """Even if the server that reports the loss misses some requests."""
    world = after_loss_at_listed_server()
    world.change("ss-1", is_up=True, is_open=True, cluster=FOREIGN, script=lambda _: None)
    world.state.leader = "ss-1"

    if silent_us:
        world["ss-0"].is_up = False
        assert is_passing(expect(world.ask(Put(b"k", b"v"), silent_us), NotDone))
        world["ss-0"].is_up = True

    refused = expect(world.ask(Put(b"k", b"v")), NotDone, "Total loss")
    assert "host-1" not in str(refused)
    assert world.session.cluster_id == CLUSTER.cluster_id

    world.run_for(10 * MS)  # the last refusals arrive
    replace_cluster(world)
    world["ss-1"].cluster = FOREIGN
    expect(world.ask(Put(b"k", b"v")), Written)
    assert world.session.cluster_id == REPLACEMENT.cluster_id


@pytest.mark.parametrize("has_reported", [False, True])
def test_a_client_follows_at_an_unlisted_address_without_its_listed_server(
    has_reported: bool,
) -> None:
    """It does so at once if that address has reported the loss too, and otherwise after a while."""
    world = after_loss_at_listed_server()
    if has_reported:
        world["ss-1"].is_up = True
        expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")

    replace_cluster(world)
    world.state.leader = "ss-1"
    world["ss-0"].is_up = False
    world["ss-1"].is_up = True
    if not has_reported:
        world.run_for(SECOND)

    expect(world.ask(Put(b"k", b"v")), Written)
    assert world.session.cluster_id == REPLACEMENT.cluster_id


@pytest.mark.parametrize("is_listed_up", [True, False])
def test_a_report_of_the_loss_does_not_pass_to_the_next_instance_at_its_address(
    is_listed_up: bool,
) -> None:
    """Without the listed server, that instance is all that the client can follow."""
    world = after_loss_at_listed_server()
    world["ss-1"].is_up = True
    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")

    world.change("ss-1", is_open=True, cluster=FOREIGN, script=lambda _: None, name="next")
    world.replicas["next"] = world["ss-1"]
    world.state.leader = "next"
    world["ss-0"].is_up = is_listed_up
    world.run_for(SECOND)

    world.ask(Get(b"first"))
    assert world.session.roster.cluster == (CLUSTER if is_listed_up else FOREIGN)


def test_one_reporter_of_the_loss_that_answers_keeps_the_client_from_another_cluster() -> None:
    world = after_loss_at_listed_server()
    world["ss-2"].is_up = True
    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")

    world["ss-0"].is_up = False
    world.change("ss-1", is_up=True, is_open=True, cluster=FOREIGN, script=lambda _: None)
    world.state.leader = "ss-1"
    world.run_for(2 * SECOND)

    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")


def test_a_reported_loss_allows_only_one_replacement() -> None:
    world = opened()
    lose_all_data(world)
    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")
    replace_cluster(world)
    world.change("ss-1", "ss-2", is_up=False)  # so no further answer names the replacement
    expect(world.ask(Get(b"first")), Found)

    world.change(cluster=FOREIGN, is_up=True)
    expect(world.ask(Get(b"first")), NoAnswer, reason="other-cluster")


def test_a_client_follows_at_a_listed_address_that_has_not_reported_the_loss() -> None:
    world = opened()
    lose_all_data(world)
    world.change("ss-0", "ss-1", is_up=False)
    expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss")

    replace_cluster(world)
    world.change("ss-0", "ss-1", is_up=True)
    world.change("ss-2", cluster=None, is_open=False)
    refuse_hellos(world, RefusalReason.TOTAL_LOSS, "ss-2")
    world.state.leader = "ss-0"

    expect(world.ask(Get(b"first")), Found)
    assert world.session.cluster_id == REPLACEMENT.cluster_id


def test_a_client_does_not_follow_to_another_cluster_without_a_loss() -> None:
    """The addresses may be those of another cluster by mistake."""
    world = opened()
    replace_cluster(world)
    assert not is_passing(expect(world.ask(Get(b"first")), NoAnswer, reason="other-cluster"))
    assert not is_passing(expect(world.ask(Put(b"k", b"v")), NotDone))
    assert world.session.cluster_id == CLUSTER.cluster_id


@pytest.mark.parametrize("has_heard_of_loss", [False, True])
def test_a_mismatch_passes_while_the_other_cluster_is_not_open(has_heard_of_loss: bool) -> None:
    """It may be the successor that is being restored, or one replica with a wrong directory."""
    world = opened()
    if has_heard_of_loss:
        lose_all_data(world)
        assert is_passing(expect(world.ask(Get(b"first")), NoAnswer, reason="total-loss"))
    replace_cluster(world)
    world.change(is_open=False)
    assert is_passing(expect(world.ask(Get(b"first")), NoAnswer, reason="other-cluster"))


@pytest.mark.parametrize("operation", [Get(b"k"), Put(b"k", b"v")])
@pytest.mark.parametrize(
    ("reason", "passes"), [(RefusalReason.FORBIDDEN, False), (RefusalReason.UNKNOWN_REQUEST, True)]
)
def test_a_refusal_passes_if_an_administrator_can_end_it(
    operation: ClientOperation, reason: RefusalReason, passes: bool
) -> None:
    world = opened()
    world.change(script=refuses(reason, Read, Write))
    assert is_passing(expect(world.ask(operation), NotDone)) is passes


@pytest.mark.parametrize("times", [1, 2])
@pytest.mark.parametrize("reason", [RefusalReason.QUORUM_LOST, RefusalReason.TOTAL_LOSS])
def test_a_leader_that_loses_its_quorum_ends_requests_at_once(
    reason: RefusalReason, times: int
) -> None:
    """It refuses all requests in one answer, repeated ones too.

    None was executed, and the other servers give the same answer.
    """
    world = opened()
    world.change(script=refuses(reason, Read, Write, Hello, times=times))
    before_us = world.now_us
    expect(world.ask(Get(b"k")), NoAnswer, reason=reason.name.lower().replace("_", "-"))
    assert isinstance(world.ask(Put(b"k", b"v")), NotDone)
    assert world.now_us - before_us < AT_ONCE


def test_a_leader_without_a_quorum_is_ignored_if_another_server_disagrees() -> None:
    """It was disconnected. A read and a write wait until the others have elected a leader."""
    world = opened()
    world["ss-0"].script = refuses(RefusalReason.QUORUM_LOST, Read, Write, Hello)
    world.state.leader = None
    read = world.submit(Get(b"first"))
    write = world.submit(Put(b"k", b"v"))
    world.run_for(600 * MS)
    world.state.leader = "ss-2"
    assert isinstance(world.outcome(read), Found)
    assert isinstance(world.outcome(write), Written)


def lose_leader_to_silence(world: SessionWorld) -> int:
    """ss-0 was the leader. Its new process reports a lost quorum, and the others are silent."""
    refuse_hellos(world, RefusalReason.QUORUM_LOST, "ss-0")
    world["ss-0"].restart()
    world.change("ss-1", "ss-2", is_up=False)
    return world.submit(Get(b"first"), 60 * SECOND)


def test_a_lost_quorum_is_not_believed_while_the_others_may_only_be_slow() -> None:
    """One server reports it, and the first questions to the others are lost."""
    world = opened()
    handle = lose_leader_to_silence(world)
    world.run_for(150 * MS)
    world["ss-1"].is_up = world["ss-2"].is_up = True
    world.state.leader = "ss-1"
    assert isinstance(world.outcome(handle), Found)


def test_a_lost_quorum_is_believed_once_the_others_were_asked_several_times() -> None:
    """They can't be reached. The call ends long before its timeout."""
    world = opened()
    before_us = world.now_us
    handle = lose_leader_to_silence(world)
    expect(world.outcome(handle), NoAnswer, reason="quorum-lost")
    assert world.now_us - before_us < 3 * SECOND


def test_a_client_can_write_after_a_lost_quorum() -> None:
    """The opening of its session was refused too, and must be sent again."""
    world = SessionWorld()
    world.change(script=refuses(RefusalReason.QUORUM_LOST, Write, Hello))
    assert isinstance(world.ask(Put(b"k", b"v")), NotDone)
    world.change(script=lambda _: None)
    assert isinstance(world.ask(Put(b"k", b"v")), Written)


@pytest.mark.parametrize(
    "operation",
    [
        calls.transact({"first": 2}, {"first": "lost"}),
        calls.compare_and_set("first", 2, "lost"),
        calls.compare_and_set("first", 2, "lost", ttl=5),
        calls.renew("first", 2, 5),
        put_with_lease("first", "lost", None, True, 2),
        Txn((), (Txn((Compare(b"first", b"", Target.CREATE, Relation.EQUAL, 2),), (DELETE,)),)),
    ],
)
def test_a_revision_is_not_used_in_a_later_epoch(operation: ClientOperation) -> None:
    """It can be that of another write there. So a change that waited for its session during
    the recovery ends, and one without a revision continues.
    """
    world = SessionWorld()
    world.state.machine = opened().state.machine
    found = world.ask(Get(b"first"))
    assert isinstance(found, Found) and found.item is not None and found.item.revision == 2
    world["ss-0"].script = ignores(Write)
    others = [calls.put("other", "1", 5), calls.transact(put={"another": "1"})]
    handles = [world.submit(each) for each in (operation, *others)]
    world.run_for(10 * MS)
    world.change(cluster=RECOVERED)
    world["ss-0"].script = lambda _: None
    ended, leased, changed = [world.outcome(handle) for handle in handles]
    assert isinstance(ended, NotDone)
    assert str(ended).startswith("not done: the cluster was recovered")
    assert isinstance(leased, Written) and isinstance(changed, Transacted)
    assert world.ask(Get(b"first")) == found._replace(
        applied_index=world.state.machine.last_applied
    )


def test_a_change_that_was_never_sent_is_made_in_the_new_epoch() -> None:
    """It waited for a leader, and the session knew that the old epoch had the feature level. In the
    new one, a change ends if it names a revision.
    """
    world = opened()
    for first in (calls.transact(put={"a": "0"}), calls.put("b", "0", 5)):
        assert not isinstance(world.ask(first), ClientError)
    world.state.leader = None
    world["ss-0"].restart()
    world.ask(Question(Status(0), "host-0:6000"))
    operations = [
        calls.transact(put={"a": "1"}),
        calls.put("b", "1", 5),
        PutWithTtl(key_of("nightly"), b"me", 5_000, 0, 0),
        calls.transact({"first": 2}, {"first": "lost"}),
    ]
    handles = [world.submit(each) for each in operations]
    world.run_for(10 * MS)
    world.change(cluster=RECOVERED)
    world.state.leader = "ss-1"
    transacted, written, locked, ended = [world.outcome(handle) for handle in handles]
    assert isinstance(transacted, Transacted) and isinstance(written, Written)
    assert isinstance(locked, Swapped) and locked
    assert str(ended).startswith("not done: the cluster was recovered")


def test_nothing_is_asked_for_a_change_that_a_recovery_ended() -> None:
    """Otherwise the session would look for a leader until there is one."""
    world = SessionWorld()
    world["ss-0"].script = ignores(Write)
    handle = world.submit(calls.renew("first", 2, 5))
    world.run_for(10 * MS)
    world.change(cluster=RECOVERED)
    assert isinstance(world.outcome(handle), NotDone)
    world.state.leader = None
    world.run_for(SECOND)
    datagrams = world.datagrams
    world.run_for(10 * SECOND)
    assert world.datagrams == datagrams
