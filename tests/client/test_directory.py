"""What a client remembers about the servers that it asked for their status."""

import pytest

from raftudp.client.inspection.directory import SILENT_TIMEOUT_S, Directory
from raftudp.core.consensus.vocabulary import Member, Membership
from raftudp.errors import ClientError, InvalidRequest, NoAnswer, NotDone
from raftudp.formats.wire.client_messages import LeaderHint, StatusAnswer
from tests.shell.clusters import status_of, three_replicas

A = "127.0.0.1:6000"
B = "127.0.0.1:6001"
C = "127.0.0.1:6002"
NEW = "127.0.0.1:7001"
BEFORE = {"ss-0": A, "ss-1": B, "ss-2": C}
AFTER = {"ss-0": A, "ss-1": NEW, "ss-2": C}
ANSWER = status_of(three_replicas())[0].answer


def timeouts(directory: Directory, *asked: str, timeout_s: float = 1.0) -> dict[str, float]:
    """The servers that are asked after these, with their timeouts."""
    return {question.server: wait_s for question, wait_s in directory.questions(asked, timeout_s)}


def test_a_silent_server_gets_less_time_until_it_answers() -> None:
    """Otherwise each command would take a second while one server is down."""
    directory = Directory([A, B])
    assert timeouts(directory) == {A: 1.0, B: 1.0}
    directory.learn({A: NoAnswer("no", "silent")})
    assert timeouts(directory) == {A: SILENT_TIMEOUT_S, B: 1.0}
    assert timeouts(directory, timeout_s=0.1) == {A: 0.1, B: 0.1}
    directory.learn({A: ANSWER})
    assert timeouts(directory) == {A: 1.0, B: 1.0}


def test_the_leader_that_an_empty_server_names_is_asked_too() -> None:
    """The empty server has no membership.

    Without asking the leader, a client would see no other server.
    """
    directory = Directory([A])
    answer = status_of(three_replicas("ss-1", emptied={"ss-0"}))[0].answer
    assert answer is not None and not answer.membership.members
    directory.learn({A: answer})
    assert list(timeouts(directory, A)) == [B]


def test_a_server_that_was_stopped_is_expected_to_be_silent() -> None:
    """So the first status after that is fast."""
    directory = Directory([A, B])
    directory.expect_silence(B)
    assert timeouts(directory) == {A: 1.0, B: SILENT_TIMEOUT_S}


def test_a_silent_server_is_known_by_the_name_that_was_given() -> None:
    """Members may report a longer or shorter name of the same server. It is asked only once."""
    short = "ss-1.service:6000"
    full = "ss-1.service.raft.svc:6000"
    for given, told in ((short, full), (full, short)):
        directory = Directory([A, given])
        members = tuple(
            member._replace(address=told) if member.name == "ss-1" else member
            for member in ANSWER.membership.members
        )
        directory.learn({A: ANSWER._replace(membership=Membership(members))})
        assert directory.name_of(given) == "ss-1"
        assert told not in timeouts(directory, A, given)


def test_a_name_is_only_called_wrong_if_some_server_answered() -> None:
    """Otherwise the server may exist. Then a stop was not done, and a read got no answer."""
    directory = Directory([A])
    with pytest.raises(NotDone):
        directory.require_address("ss-0", is_change=True)
    with pytest.raises(NoAnswer) as silence:
        directory.require_address("ss-0", is_change=False)
    assert silence.value.reason == "silent"
    directory.learn({A: ANSWER})
    with pytest.raises(InvalidRequest):
        directory.require_address("ss-7", is_change=True)


def replicas(
    members: dict[str, str], leader: str = "ss-0", **fields: object
) -> dict[str, StatusAnswer]:
    """The answer of each member, by address. `members` has their addresses by name."""
    membership = Membership(tuple(Member(name, at, name.encode()) for name, at in members.items()))
    common = ANSWER._replace(membership=membership, leader=LeaderHint(leader, members[leader]))
    common = common._replace(**fields)
    return {at: common._replace(name=name, instance_id=at.encode()) for name, at in members.items()}


def status(directory: Directory, answers: dict[str, StatusAnswer]) -> list[tuple[str, str, bool]]:
    """The rows of one `status`: each name, its address, and whether it has answered."""
    outcomes: dict[str, StatusAnswer | ClientError] = {}
    while asked := timeouts(directory, *outcomes):
        for server in asked:
            outcomes[server] = answers.get(server) or NoAnswer("no", "silent")
        directory.learn(outcomes)

    reports = directory.report(outcomes)
    return [(report.name, report.server, report.answer is not None) for report in reports]


def informed(*servers: str) -> Directory:
    """A directory with these listed servers, which has seen all members at their first address."""
    directory = Directory(servers)
    status(directory, replicas(BEFORE))
    return directory


@pytest.mark.parametrize("leader", ["ss-0", "ss-1"])
def test_the_first_status_finds_a_member_that_has_moved(leader: str) -> None:
    rows = status(informed(A), replicas(AFTER, leader))

    assert rows == [("ss-0", A, True), ("ss-1", NEW, True), ("ss-2", C, True)]


def test_a_moved_leader_is_found_before_the_membership_has_its_address() -> None:
    answers = replicas(BEFORE)
    answers = {at: one._replace(leader=LeaderHint("ss-1", NEW)) for at, one in answers.items()}
    answers[NEW] = answers.pop(B)

    assert ("ss-1", NEW, True) in status(informed(A), answers)


def test_a_moved_member_is_found_while_the_listed_server_is_down() -> None:
    answers = replicas(AFTER, "ss-2")
    del answers[A]

    rows = status(informed(A), answers)

    assert rows == [("ss-0", A, False), ("ss-1", NEW, True), ("ss-2", C, True)]


def test_a_replica_that_is_not_ready_changes_no_address() -> None:
    """Its membership may be outdated."""
    rows = status(informed(A), replicas(AFTER, state="no-quorum"))

    assert ("ss-1", B, False) in rows


def test_a_listed_address_stays_when_its_member_has_moved() -> None:
    """The user must learn that the list is outdated."""
    rows = status(informed(A, B), replicas(AFTER))

    assert ("ss-1", B, False) in rows


def test_a_former_address_is_asked_until_it_is_silent() -> None:
    """The diagnosis must see a replica that runs twice."""
    directory = informed(A)
    twice = replicas(BEFORE) | replicas(AFTER)
    for _ in range(2):
        assert {("ss-1", B, True), ("ss-1", NEW, True)} <= set(status(directory, twice))
        assert directory.address_of("ss-1") == NEW

    status(directory, replicas(AFTER))

    assert list(timeouts(directory, A, C)) == [NEW]


def test_an_old_process_does_not_take_the_name_back_during_an_election() -> None:
    directory = informed(A)
    status(directory, replicas(BEFORE) | replicas(AFTER))

    status(directory, replicas(BEFORE, state="no-quorum") | replicas(AFTER, state="no-quorum"))

    assert directory.address_of("ss-1") == NEW


def test_another_cluster_at_a_former_address_counts_as_silent() -> None:
    directory = informed(A)
    directory.learn({A: replicas(AFTER)[A]})
    other = ANSWER.cluster._replace(cluster_id=b"x" * 16)

    checked = directory.without_foreign({B: replicas(BEFORE, cluster=other)[B]}, None)

    assert isinstance(checked[B], NoAnswer)


def test_a_moved_member_is_found_after_a_recovery() -> None:
    recovered = ANSWER.cluster._replace(epoch=2, epoch_id=b"x" * 16)

    assert ("ss-1", NEW, True) in status(informed(A), replicas(AFTER, cluster=recovered))


def test_a_new_cluster_gives_the_addresses_only_when_the_client_accepts_it() -> None:
    new = ANSWER.cluster._replace(cluster_id=b"x" * 16)
    answers = {A: replicas(AFTER, cluster=new)[A]}
    refusing = informed(A)
    using = informed(A)
    begun_anew = informed(A)

    refusing.learn(answers)
    using.learn(answers, new)
    begun_anew.forget_clusters()
    begun_anew.learn(answers)

    assert refusing.address_of("ss-1") == B
    assert using.address_of("ss-1") == begun_anew.address_of("ss-1") == NEW


def test_a_member_that_moves_to_a_listed_name_is_reported_once() -> None:
    """The list has a shorter form of its new address, and it is still silent there."""
    listed = "new.service:6000"
    directory = informed(A, listed)
    answers = replicas(BEFORE | {"ss-1": "new.service.raft.svc:6000"})
    del answers["new.service.raft.svc:6000"]

    rows = status(directory, answers)

    assert rows == [("ss-0", A, True), ("ss-1", listed, False), ("ss-2", C, True)]


def test_a_removed_replica_is_still_asked() -> None:
    """It may return, and form a second cluster."""
    directory = informed(A)
    remaining = replicas({"ss-0": A, "ss-2": C})
    assert ("ss-1", B, False) in status(directory, remaining)

    returned = replicas({"ss-1": B}, "ss-1")
    assert ("ss-1", B, True) in status(directory, remaining | returned)


def test_a_second_cluster_does_not_take_the_place_of_a_silent_member() -> None:
    answers = replicas(AFTER, "ss-2") | {A: replicas(BEFORE)[A]}

    assert ("ss-1", B, False) in status(informed(A), answers)
