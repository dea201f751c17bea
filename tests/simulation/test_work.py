"""Work takes simulated time, and runs reach the states that only a limited budget causes."""

from collections import Counter

import pytest

from raftudp.core.store.commands import Put
from raftudp.limits import DATAGRAMS_PER_WAKEUP
from raftudp.simulation.servers.process import DATAGRAM_US, RECEIVE_BUFFER_PACKETS, Process
from raftudp.simulation.settings import SLOW_PROCESSORS, Fault, Settings
from raftudp.simulation.world import World
from tests.simulation.schedules.crowd_schedules import CrowdedWorld, snapshots_under_crowds
from tests.simulation.schedules.world_schedules import ScriptedWorld


@pytest.fixture
def seen(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """How often each situation was there after an iteration, or at a crash."""
    counts: Counter[str] = Counter()
    spend_time = Process._spend_time
    crash = Process.crash
    previous: dict[Process, tuple[object, ...]] = {}

    def count_iteration(process: Process, datagrams: int) -> None:
        machine = process.state_machine
        service = process.replica.service
        snapshots = process.replica._snapshots
        reads = {job for job in service.reading.jobs.values() if job.has_begun}
        now = (machine.store, machine.last_applied, reads, process.state.current_term)
        store, applied, earlier_reads, term = previous.get(process, now)
        previous[process] = now
        situations = {
            "half a command": machine.is_half_applied,
            "applying lags": process.state.commit_index > machine.last_applied + 1,
            "requests wait": service.intake._arrived,
            "long commands wait": service.intake._long_commands,
            "write during a read": applied != machine.last_applied and reads & earlier_reads,
            "snapshot during a read": store is not machine.store and earlier_reads,
            "snapshot waits for a command": snapshots._is_wanted,
            "new term during a command": term != process.state.current_term and machine.is_applying,
        }
        counts.update(name for name, is_so in situations.items() if is_so)
        spend_time(process, datagrams)

    def count_crash(process: Process) -> None:
        if process.is_alive and process.state_machine.is_applying:
            counts["crash during a command"] += 1
        crash(process)

    monkeypatch.setattr(Process, "_spend_time", count_iteration)
    monkeypatch.setattr(Process, "crash", count_crash)
    return counts


@pytest.mark.release
def test_random_runs_interrupt_commands_and_reads(seen: Counter[str]) -> None:
    """Otherwise the safety checks would never see the code that continues them."""
    wanted = {
        "half a command",
        "applying lags",
        "requests wait",
        "long commands wait",
        "write during a read",
        "new term during a command",
        "crash during a command",
    }
    settings = Settings(
        seconds=5, faults=(Fault.AMNESIA, Fault.CROWDS, Fault.TRANSFERS), is_exhaustive=False
    )
    for seed in range(1_000):
        world = World(settings, seed)
        drawn = world.drawn_faults
        is_harsh = drawn.interval_us < 1_000_000 and drawn.processor == SLOW_PROCESSORS[0]
        if is_harsh and drawn.faults == settings.faults:
            world.run()
        if wanted <= seen.keys():
            break
    assert wanted <= seen.keys()


@pytest.mark.release
def test_snapshots_meet_commands_and_reads(seen: Counter[str]) -> None:
    """The schedule does what its name says."""
    snapshots_under_crowds(0)
    assert seen["snapshot waits for a command"] and seen["snapshot during a read"]


def test_a_slice_with_many_sessions_is_loaded_in_one_step() -> None:
    """It is more work than any step of a command, and counts in the same share."""
    with CrowdedWorld(3, 0) as world:
        world.create_cluster()
        world.start_clients()
        crowd = world.crowds.members[0]
        for number in range(200):
            crowd._start_process()
            crowd.submit(Put(b"c0", b"%d" % number))
            world.run_until(lambda: crowd.has_finished, step_us=1_000)
        world.send_snapshot_under_load()


def test_packets_wait_while_a_process_is_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    """They are read in batches, and those beyond the socket's buffer are lost."""
    with ScriptedWorld(1, 0) as world:
        world.pods.start_all()
        (process,) = world.pods.running()
        batches: list[tuple[int, int]] = []

        def open_packets(packets: list[object]) -> tuple[tuple[()], tuple[()]]:
            if packets:
                batches.append((world.schedule.now_us, len(packets)))
            return (), ()

        monkeypatch.setattr(process.transport, "open", open_packets)
        process.receive([None])
        process.receive([None] * (RECEIVE_BUFFER_PACKETS + 1))
        world.run_s(1)
    assert batches == [
        (0, 1),
        (DATAGRAM_US, DATAGRAMS_PER_WAKEUP),
        (DATAGRAM_US * (1 + DATAGRAMS_PER_WAKEUP), DATAGRAMS_PER_WAKEUP),
    ]
