"""The parts of the simulation: clock, event queue, network, and the faults that a seed draws."""

from collections.abc import Sequence
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.consensus.vocabulary import Role
from raftudp.simulation.checks.violations import Stuck
from raftudp.simulation.environment import event_queue
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.environment.simulated_clock import SimulatedClock
from raftudp.simulation.network.network import HELD_MAXIMUM, Network
from raftudp.simulation.settings import FAULTS, DrawnFaults, Fault, Settings, draw_faults
from raftudp.simulation.world import World

CALM = draw_faults(Settings(faults=()), 1, Random(1))._replace(batch_interval_us=1)


@given(
    st.integers(0, 10**12),
    st.integers(0, 10**12),
    st.integers(900_000, 1_100_000),
    st.integers(0, 10**9),
)
def test_a_clock_shows_what_is_due_when_it_says_so_and_not_before(
    world_us: int, base_us: int, rate_ppm: int, ahead_us: int
) -> None:
    """`when` returns the first time at which `read` returns this time or more."""
    clock = SimulatedClock(world_us, base_us, rate_ppm)
    due_us = base_us + ahead_us
    when_us = clock.when(due_us)
    assert clock.read(when_us) >= due_us
    assert clock.read(when_us - 1) < due_us


def test_events_happen_in_order_of_time_then_of_booking() -> None:
    """An event that is scheduled for the past happens now."""
    schedule = EventQueue()
    seen: list[str] = []
    schedule.at(20, seen.append, "c")
    schedule.at(10, seen.append, "a")
    schedule.at(10, seen.append, "b")
    schedule.at(15, lambda: schedule.at(3, seen.append, "late"))
    assert schedule.run_until(19) == 4
    assert seen == ["a", "b", "late"]
    assert schedule.now_us == 19
    schedule.run_until(20)
    assert seen[-1] == "c"


def test_endless_events_end_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two events that cause each other for ever end the run, instead of blocking the simulator."""
    monkeypatch.setattr(event_queue, "EVENTS_MAXIMUM", 100)
    schedule = EventQueue()

    def again() -> None:
        schedule.at(schedule.now_us, again)

    again()
    with pytest.raises(Stuck, match="storm"):
        schedule.run_until(1)


def network(drawn_faults: DrawnFaults) -> tuple[EventQueue, Network, list[tuple[str, object]]]:
    schedule = EventQueue()
    arrived: list[tuple[str, object]] = []

    def deliver(destination: str, packets: Sequence[object]) -> None:
        arrived.extend((destination, packet) for packet in packets)

    return schedule, Network(schedule, Random(1), drawn_faults, deliver), arrived


def test_a_calm_network_delivers_everything_once() -> None:
    """Without faults no message is lost."""
    schedule, calm, arrived = network(CALM)
    for number in range(100):
        calm.send("a", "b", number)
    schedule.run_until(10_000)
    assert sorted(what for _, what in arrived) == list(range(100))
    assert calm.lost == 0


def test_messages_of_one_interval_are_delivered_together() -> None:
    """Each destination gets one batch at each multiple of the interval.

    Messages are delivered once, in the order of their arrival, which differs from the order of
    sending.
    """
    schedule = EventQueue()
    batches: list[tuple[int, str, list[int]]] = []

    def deliver(destination: str, packets: Sequence[int]) -> None:
        batches.append((schedule.now_us, destination, list(packets)))

    coarse = Network(schedule, Random(1), CALM._replace(batch_interval_us=1_000), deliver)
    for number in range(100):
        coarse.send("a", "bc"[number % 2], number)
    schedule.run_until(10_000)
    assert all(when_us % 1_000 == 0 for when_us, _, _ in batches)
    assert len({(when_us, destination) for when_us, destination, _ in batches}) == len(batches)
    arrived = [packet for _, _, packets in batches for packet in packets]
    assert sorted(arrived) == list(range(100))
    assert len(batches) < 10
    assert any(packets != sorted(packets) for _, _, packets in batches)


def test_a_cut_is_one_way_until_it_is_mended() -> None:
    """The other direction still works, and both work after the repair."""
    schedule, cut, arrived = network(CALM)
    cut.cut("a", "b")
    cut.send("a", "b", 1)
    cut.send("b", "a", 2)
    schedule.run_until(10_000)
    assert arrived == [("a", 2)]
    cut.mend()
    cut.send("a", "b", 3)
    schedule.run_until(20_000)
    assert arrived == [("a", 2), ("b", 3)]


def test_a_clogged_link_delivers_all_at_its_end() -> None:
    """Messages arrive late, but none is lost."""
    schedule, clogged, arrived = network(CALM)
    clogged.clog("a", "b", 500_000)
    clogged.send("a", "b", 1)
    schedule.run_until(499_999)
    assert arrived == []
    schedule.run_until(500_000)
    assert arrived == [("b", 1)]


def test_held_messages_arrive_after_their_sender_has_ended() -> None:
    """The messages are delivered after `release`, which is called when their sender ends."""
    schedule, holding, arrived = network(CALM._replace(holding=1.0))
    for number in range(10):
        holding.send("a", "b", number)
    schedule.run_until(1_000_000)
    assert arrived == []
    holding.release("someone else")
    schedule.run_until(10_000_000)
    assert arrived == []
    holding.release("a")
    schedule.run_until(20_000_000)
    assert len(arrived) == 10


def test_the_number_of_held_messages_is_limited() -> None:
    """Beyond the limit, each new message releases a random one."""
    schedule, holding, arrived = network(CALM._replace(holding=1.0))
    for number in range(HELD_MAXIMUM + 5):
        holding.send("a", "b", number)
    schedule.run_until(100_000_000)
    assert len(arrived) == 5


def test_loss_and_doubling_are_about_as_drawn() -> None:
    """Faults that a seed drew must occur."""
    schedule, lossy, arrived = network(CALM._replace(loss=0.2, doubling=0.1))
    for number in range(5_000):
        lossy.send("a", "b", number)
    schedule.run_until(100_000)
    assert 800 < lossy.lost < 1_200
    assert 1.05 < len(arrived) / (5_000 - lossy.lost) < 1.15


def test_every_fault_is_drawn_by_some_seed_and_left_out_by_another() -> None:
    """Each seed draws a random subset, so each fault also occurs without the others."""
    drawn = [draw_faults(Settings(), seed, Random(seed)).faults for seed in range(200)]
    for fault in FAULTS:
        assert 15 < sum(fault in faults for faults in drawn) < 150


def test_a_restarted_replica_is_needed_again() -> None:
    """A replica that had permission to stop restarts with its disk.

    The leader still has the old permission, but a newer answer of the replica invalidates it.
    """
    world = World(Settings(seconds=1, faults=()), 1)
    world.run()
    leader, one, other = sorted(
        world.pods.all_running(), key=lambda process: process.state.role is not Role.LEADER
    )
    heard_us = leader.state.as_leader.progress[one.identity].last_heard_us
    assert heard_us is not None
    leader.state.as_leader.released[one.identity] = heard_us
    assert not world.pods.may_lose(other)
    leader.state.as_leader.released[one.identity] = heard_us - 60_000_000
    assert world.pods.may_lose(other)


def test_two_members_that_can_not_be_updated_are_no_error() -> None:
    """Without disks, no quorum has the data when one of two members stops. So both keep their
    version, and the cluster works.
    """
    world = World(Settings(2, 2, faults=(Fault.UPDATES,)), 3)
    assert world.run().counts.stops == 0
    assert any(process.runs_previous_release for process in world.pods.running())
