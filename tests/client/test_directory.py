"""What a client remembers about the servers that it asked for their status."""

from __future__ import annotations

import pytest

from raftudp.client.inspection.directory import SILENT_TIMEOUT_S, Directory
from raftudp.core.consensus.vocabulary import Membership
from raftudp.errors import InvalidRequest, NoAnswer, NotDone
from tests.shell.fakes import FakeCluster

A = "127.0.0.1:6000"
B = "127.0.0.1:6001"
ANSWER = FakeCluster().status()[0].answer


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
    cluster = FakeCluster(empty={"ss-0"}, leader="ss-1")
    answer = cluster.status()[0].answer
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
