"""Which server the client takes for the leader, and when it looks for another one."""

from itertools import count
from random import Random

import pytest

from raftudp.client.session.leadership import ASKED_AT_A_TIME, MANY_FORMER_ADDRESSES, LeaderSearch
from raftudp.client.session.link_facts import LinkFacts
from raftudp.client.session.roster import AnswerSource, KnownServer, Roster
from raftudp.client.session.timers import Timers
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.formats.wire.client_messages import (
    PROTOCOL,
    Hello,
    HelloAnswer,
    LeaderHint,
    RefusalReason,
)
from tests.client.world import CLUSTER, MS, NOBODY, SECOND


class Search:
    """A search among five servers. The test gives their answers."""

    def __init__(self) -> None:
        self.asked: list[tuple[str, Hello]] = []
        self.changes = 0
        self.timers = Timers()
        self.roster = Roster(
            tuple(f"host-{number}" for number in range(5)),
            is_leader=lambda server: server is self.search.leader,
        )
        self.search: LeaderSearch = LeaderSearch(
            roster=self.roster,
            timers=self.timers,
            random=Random(1),
            numbers=count(1),
            send_hello=lambda server, hello, _: self.asked.append((server, hello)),
            is_wanted=lambda: True,
            on_leader=self.change,
            on_lost=lambda _: None,
        )
        self.search.want(SECOND)

    def change(self) -> None:
        self.changes += 1

    def server(self, number: int) -> KnownServer:
        return self.roster.servers[f"host-{number}"]

    def answer(self, number: int, leader: int | None, now_us: int = SECOND) -> None:
        """Let a server answer the latest Hello that it got."""
        address = f"host-{number}"
        request = next(h.request for server, h in reversed(self.asked) if server == address)
        name = f"ss-{number}"
        source = AnswerSource(address, ServerId(name, bytes(16)), name.encode().ljust(16), CLUSTER)
        hint = NOBODY if leader is None else LeaderHint(f"ss-{leader}", f"host-{leader}")
        server = self.server(number)
        assert self.roster.admit(source, server, now_us)
        self.search.receive(
            server, source, HelloAnswer(request, source.process, hint, True, PROTOCOL, 0), now_us
        )


@pytest.mark.parametrize("has_leader", [False, True], ids=["no leader", "listed leader crashed"])
def test_former_addresses_of_members_fill_no_round(has_leader: bool) -> None:
    """Each is still asked in its turn, because a member can move back."""
    search = Search()
    search.answer(1, None)
    search.answer(2, None, SECOND + 1)
    if has_leader:
        search.answer(0, 0)
        search.search.doubt(search.server(0), SECOND)

    former = {f"former-{number}" for number in range(12)}
    for address in sorted(former):
        search.roster.went_unanswered(search.roster.server_at(address))

    rounds = []
    for now_us in range(2 * SECOND, 7 * SECOND, SECOND):
        count_before = len(search.asked)
        search.timers.fire(now_us)
        rounds.append({server for server, _ in search.asked[count_before:]})
        if "host-2" in rounds[-1]:
            search.answer(2, None, now_us)

    assert former <= set().union(*rounds)
    added = [asked - former - {"host-0"} for asked in rounds[1:4]]  # the turns of former addresses
    assert added == [{"host-2"}] * 3


def test_the_search_goes_on_if_none_of_many_servers_answers() -> None:
    """In an outage, there is no answering server to add to a round of unlisted addresses."""
    search = Search()
    for number in range(MANY_FORMER_ADDRESSES):
        search.roster.server_at(f"unlisted-{number}")
    for server in list(search.roster.servers.values()):
        search.roster.went_unanswered(server)

    for now_us in range(2 * SECOND, 7 * SECOND, SECOND):
        search.timers.fire(now_us)
    assert {server for server, _ in search.asked} == set(search.roster.servers)

    search.answer(1, leader=1, now_us=7 * SECOND)
    assert search.search.open_leader is search.server(1)


def test_a_round_with_a_server_that_answers_gets_no_other() -> None:
    search = Search()
    for number in range(12):
        server = search.roster.server_at(f"unlisted-{number}")
        if number != 2:
            search.roster.went_unanswered(server)
    search.timers.fire(2 * SECOND)

    search.asked.clear()
    search.timers.fire(3 * SECOND)
    assert [server for server, _ in search.asked] == ["unlisted-1", "unlisted-2", "unlisted-3"]


def test_servers_that_answer_late_are_asked_less_often() -> None:
    """Otherwise a thousand clients in search of a leader would leave the servers no time to
    elect one.
    """
    search = Search()
    late_us = SECOND + 600 * MS
    search.answer(0, None, late_us)
    search.timers.fire(late_us)
    asked = len(search.asked)
    assert asked == 2 * ASKED_AT_A_TIME
    search.timers.fire(late_us + 700 * MS)
    assert len(search.asked) == asked
    search.timers.fire(late_us + 1_300 * MS)
    assert len(search.asked) == asked + ASKED_AT_A_TIME


def test_a_round_asks_a_few_and_the_next_one_others() -> None:
    """Each server is asked in turn."""
    search = Search()
    assert len(search.asked) == ASKED_AT_A_TIME
    search.timers.fire(2 * SECOND)
    assert {server for server, _ in search.asked} == set(search.roster.servers)


def test_a_server_that_says_that_it_leads_is_used() -> None:
    """All waiting requests are sent to it."""
    search = Search()
    search.answer(1, leader=1)
    assert search.search.open_leader is search.server(1)
    assert search.changes == 1


def test_a_second_claim_counts_only_once_the_first_is_doubted() -> None:
    """One of two leaders may have been replaced, and may not know it."""
    search = Search()
    search.answer(0, leader=0)
    search.answer(1, leader=1)
    assert search.search.leader is search.server(0)
    search.search.doubt(search.server(0), SECOND)
    search.timers.fire(3 * SECOND)
    search.answer(1, leader=1)
    assert search.search.leader is search.server(1)


def test_a_hint_leads_to_a_question() -> None:
    """The named server must confirm it, if nothing is known about it."""
    search = Search()
    search.answer(0, leader=4)
    assert search.search.leader is None
    assert search.asked[-1][0] == "host-4"
    search.answer(4, leader=4)
    assert search.search.leader is search.server(4)


def test_a_leader_that_names_another_one_is_not_used() -> None:
    """Its refusal says who leads now."""
    search = Search()
    search.answer(1, leader=1)
    search.search.refused(
        search.server(1), RefusalReason.NOT_LEADER, LeaderHint("ss-3", "host-3"), SECOND
    )
    assert search.search.leader is None
    assert search.asked[-1][0] == "host-3"


def test_a_late_refusal_by_an_earlier_leader_changes_nothing() -> None:
    """The client already uses another leader."""
    search = Search()
    search.answer(0, leader=0)
    search.search.refused(search.server(1), RefusalReason.NOT_LEADER, NOBODY, SECOND)
    assert search.search.leader is search.server(0)


def test_no_server_is_asked_if_a_leader_is_known() -> None:
    """The rounds of questions end."""
    search = Search()
    search.answer(0, leader=0)
    asked = len(search.asked)
    search.timers.fire(10 * SECOND)
    assert len(search.asked) == asked
    assert search.timers.next_us() is None


def test_another_server_at_the_leaders_address_is_noticed() -> None:
    """Pods that restart together may get one another's addresses.

    A name that was resolved too early then leads to a server that always answers, but is never the
    leader that it names.
    """
    search = Search()
    search.answer(0, leader=2)
    assert search.roster.take_addresses_to_look_up() == set()
    source = AnswerSource("host-2", ServerId("ss-0", bytes(16)), b"ss-0".ljust(16), CLUSTER)
    request = next(h.request for server, h in reversed(search.asked) if server == "host-2")
    answer = HelloAnswer(request, source.process, LeaderHint("ss-2", "host-2"), True, PROTOCOL, 0)
    search.roster.admit(source, search.server(2), SECOND)
    search.search.receive(search.server(2), source, answer, SECOND)
    assert search.roster.take_addresses_to_look_up() == {"host-2"}


def test_a_newer_hint_replaces_an_older_address() -> None:
    """A copy of the server's directory may run at the old address.

    It names other servers, which name it: the client would go back and forth until its timeout.
    """
    roster = Search().roster
    roster.locate(LeaderHint("ss-9", "old")).name = "ss-9"
    assert roster.locate(LeaderHint("ss-9", "new")).address == "new"


def test_the_address_that_the_user_gave_is_preferred() -> None:
    """The address that the server reports may not work from here.

    If it is silent at the given address, it may have moved.
    """
    search = Search()
    search.answer(0, None)
    hint = LeaderHint("ss-0", "elsewhere")
    assert search.roster.locate(hint) is search.server(0)
    search.roster.went_unanswered(search.server(0))
    assert search.roster.locate(hint).address == "elsewhere"


def test_an_empty_server_with_the_leaders_name_is_not_the_leader() -> None:
    """It has the leader's old address, and knows the new leader."""
    search = Search()
    server = search.server(0)
    request = search.asked[0][1].request
    source = AnswerSource("host-0", ServerId("ss-0", bytes(16)), b"blank".ljust(16), None)
    hint = LeaderHint("ss-0", "new place")
    search.roster.admit(source, server, SECOND)
    search.search.receive(
        server, source, HelloAnswer(request, source.process, hint, False, PROTOCOL, 0), SECOND
    )
    assert search.search.leader is None
    assert search.asked[-1][0] == "new place"


def test_a_refusal_counts_at_both_addresses_of_a_server() -> None:
    """A server that moved is known at two addresses. If only the other one lost the leadership, the
    client would send the same write to it for ever.
    """
    search = Search()
    search.answer(0, 0)
    assert search.search.leader is search.server(0)
    search.server(1).process = search.server(0).process
    hint = LeaderHint("ss-2", "host-2")
    search.search.refused(search.server(2), RefusalReason.NOT_LEADER, hint, SECOND)
    assert search.search.leader is search.server(0), "another process says nothing about it"
    search.search.refused(search.server(1), RefusalReason.NOT_LEADER, hint, SECOND)
    assert search.search.leader is None
    assert search.asked[-1][0] == "host-2"


def test_a_longer_form_of_a_given_name_is_the_same_server() -> None:
    short = "ss-0.ss-service:6000"
    problems: dict[str, str] = {}
    roster = Roster((short,), link_facts=LinkFacts(resolution_problem=problems.get))
    long = "ss-0.ss-service.raft.svc:6000"
    server = roster.locate(LeaderHint("ss-0", long))
    assert list(roster.servers.values()) == [server] and server.member_address == long
    problems[short] = "DNS does not know it"
    assert roster.locate(LeaderHint("ss-0", long)).address == long
