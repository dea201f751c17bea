"""A leader without writes asks only the fastest quorum to confirm reads."""

from raftudp.core.consensus.inputs import OpenRequested
from raftudp.core.consensus.reading import ROUND_WAIT_US
from raftudp.core.consensus.trace import Action
from tests.core.consensus.leading import Leading
from tests.core.consensus.one_server import OneServer


def idle_leader(names: str, answering: str, rtt_us: int = 100) -> OneServer:
    """A leader whose latest heartbeat was answered by these followers, one after the other."""
    one = Leading(names)
    one.time_out()
    for name in answering:
        one.now_us += rtt_us
        one.acknowledge(name)
    return one


def asked(one: OneServer) -> str:
    """The receivers of the latest step."""
    return "".join(addressed.receiver.name for addressed in one.last.messages)


def test_the_fastest_quorum_is_asked() -> None:
    """All of it must answer. After that, only the heartbeat is due."""
    one = idle_leader("abcde", "ecbd")
    one.read("r")
    assert asked(one) == "ce"
    assert one.acknowledge("c").reads == []
    assert [grant.token for grant in one.acknowledge("e").reads] == ["r"]
    assert one.server.next_deadline() == one.state.as_leader.heartbeat_deadline_us


def test_all_are_asked_once_if_the_round_is_late() -> None:
    """The silent follower is not chosen again."""
    one = idle_leader("abc", "bc")
    one.read("r")
    assert one.server.next_deadline() == one.now_us + ROUND_WAIT_US
    one.time_out()
    assert asked(one) == "bc"
    assert one.server.next_deadline() == one.state.as_leader.heartbeat_deadline_us
    one.now_us += 500
    assert [grant.token for grant in one.acknowledge("c").reads] == ["r"]
    one.read("s")
    assert asked(one) == "c"


def test_all_are_asked_on_a_slow_network() -> None:
    """Otherwise each round would be late, and be sent twice."""
    one = idle_leader("abc", "bc", ROUND_WAIT_US)
    one.read("r")
    assert asked(one) == "bc"


def test_all_are_asked_after_a_write() -> None:
    """So all learn the commit index."""
    one = idle_leader("abc", "bc")
    one.propose(b"x")
    one.persist()
    one.now_us += 100
    one.acknowledge("b")
    one.read("r")
    assert asked(one) == "bc"


def test_a_single_member_asks_no_follower() -> None:
    """The round begins without a message."""
    one = OneServer("a")
    one.wait(10_000)
    one.persist()
    one.give(OpenRequested("open"))
    one.persist()
    one.time_out()
    one.read("first")
    assert [grant.token for grant in one.read("r").reads] == ["r"]
    assert one.server.next_deadline() == one.state.as_leader.heartbeat_deadline_us


def test_the_deadline_of_an_answered_read_has_no_effect() -> None:
    """Otherwise the leader would spin while a later read waits for all followers."""
    one = idle_leader("abc", "bc")
    one.read("r")
    one.acknowledge("b")
    one.now_us += ROUND_WAIT_US
    one.propose(b"x")
    one.read("t")
    assert asked(one) == "bc"
    assert one.server.next_deadline() == one.state.as_leader.heartbeat_deadline_us


def test_an_earlier_answer_of_a_follower_that_lost_data_confirms_no_read() -> None:
    """With its data, b may have lost its vote for a later leader."""
    one = Leading("abcde")
    one.read("r")
    assert one.acknowledge("b").reads == []

    one.time_out()
    one.receive("b", one.rejection(one.state.log.last_index, hint=0, hint_term=0))
    assert Action.EVICT in one.actions

    assert one.acknowledge("c").reads == []
    assert [grant.token for grant in one.acknowledge("d").reads] == ["r"]
