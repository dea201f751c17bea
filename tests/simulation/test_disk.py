"""The simulated disk keeps synced data and may lose other data.

A server that restarts with wrong data must be detected.
"""

from random import Random

import pytest

from raftudp.core.consensus.configuration import ServerConfiguration
from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.recovered import RecoveredState
from raftudp.core.consensus.state import State
from raftudp.core.consensus.trace import Action, TraceEvent
from raftudp.core.consensus.vocabulary import (
    NOTHING,
    Cluster,
    Entry,
    EntryKind,
    HardState,
    ServerId,
)
from raftudp.limits import SECTOR_BYTES
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.environment.disk import IO_ERROR, NO_SPACE, PowerLost, SimulatedFiles
from raftudp.simulation.servers.simulated_storage import SimulatedDiskStorage
from raftudp.simulation.settings import Fault, Settings
from raftudp.simulation.world import World

ME = ServerId("ss-0", b"the-first-life..")
CLUSTER = Cluster(b"the-one-cluster!", 1, b"the-first-epoch!")
VOTED = HardState(2, ServerId("ss-1", b"of-somebody-else"))
ENTRIES = [Entry(2, EntryKind.COMMAND, b"%d" % number) for number in range(3)]
SEEDS = range(40)


def test_what_was_synced_survives_and_nothing_else_has_to() -> None:
    """After a power failure, each sector that was not synced is either written or not.

    Both cases occur.
    """
    found = set()
    for seed in SEEDS:
        files = SimulatedFiles()
        file = files.create("log")
        file.write(0, b"a" * SECTOR_BYTES)
        file.sync()
        files.sync_names()
        file.write(SECTOR_BYTES, b"b" * 2 * SECTOR_BYTES)
        files.lose_power(Random(seed))
        data = files.open("log").read(0, 4 * SECTOR_BYTES)
        assert data[:SECTOR_BYTES] == b"a" * SECTOR_BYTES
        found.add(data[SECTOR_BYTES:].replace(b"bb", b"").replace(b"\0\0", b"") == b"")
        found.add(len(data))
    assert {SECTOR_BYTES, 2 * SECTOR_BYTES, 3 * SECTOR_BYTES} <= found


def test_a_process_that_ends_by_itself_loses_nothing() -> None:
    """The operating system keeps all writes of a process that crashes, synced or not."""
    files = SimulatedFiles()
    files.create("log").write(0, b"data")
    assert files.open("log").read(0, 9) == b"data"


def test_names_are_lost_from_the_last_change_back() -> None:
    """A power failure can undo only the last changes of names, and none that was synced."""
    found = set()
    for seed in SEEDS:
        files = SimulatedFiles()
        files.create("aside")
        files.sync_names()
        files.rename("aside", "log")
        files.create("other")
        files.lose_power(Random(seed))
        found.add(tuple(files.names()))
    assert found == {("aside",), ("log",), ("log", "other")}


def test_a_sync_that_failed_leaves_nothing_for_the_next_one() -> None:
    """The next sync succeeds, but the data of the failed one is lost."""
    files = SimulatedFiles()
    file = files.create("log")
    files.sync_names()
    file.write(0, b"data")
    files.fail_after(0, IO_ERROR)
    with pytest.raises(OSError, match="Input/output error"):
        file.sync()
    file.sync()
    assert file.read(0, 9) == b"data"
    files.lose_power(Random(1))
    assert files.open("log").read(0, 9) == b""


def test_a_full_disk_stays_full_until_it_is_mended() -> None:
    """After a power failure, no operation changes anything either."""
    files = SimulatedFiles()
    files.fail_after(1, NO_SPACE)
    file = files.create("log")
    for _ in range(2):
        with pytest.raises(OSError, match="No space left"):
            file.write(0, b"data")
    files.stop_after(0)
    with pytest.raises(PowerLost):
        files.rename("log", "other")
    assert files.names() == ["log"]
    files.mend()
    file.write(0, b"data")
    assert file.size() == 4


def test_a_damaged_file_has_other_data() -> None:
    """A bit or a sector changes, or the end of the file is missing."""
    written = b"".join(bytes([number]) * SECTOR_BYTES for number in range(1, 5))
    found = set()
    for seed in SEEDS:
        files = SimulatedFiles()
        file = files.create("log")
        file.write(0, written)
        file.sync()
        files.rot(Random(seed))
        found.add(len(file.read(0, len(written))) == len(written))
        assert file.read(0, len(written)) != written
    assert found == {True, False}


def judged() -> Checks:
    """Checks that know a server with a durable vote and two durable entries."""
    checks = Checks()
    checks.watch(ME, State(configuration=ServerConfiguration(ME, (), 944), random=Random(1)))
    checks.after_write(ME, Outputs(hard_state=VOTED, entries=ENTRIES[:2], first_index=1))
    return checks


def kept(entries: list[Entry], hard_state: HardState = VOTED) -> RecoveredState:
    return RecoveredState(CLUSTER, hard_state, NOTHING, entries, was_member=True)


def test_a_disk_may_keep_what_is_durable_and_what_was_begun() -> None:
    """A restarted server may also have the first part of the unfinished writes."""
    third = Outputs(entries=ENTRIES[2:], first_index=3)
    judged().check_recovered(ME, kept(ENTRIES[:2]), [])
    judged().check_recovered(ME, kept(ENTRIES[:2]), [third])
    judged().check_recovered(ME, kept(ENTRIES), [third])
    judged().check_recovered(ME, kept(ENTRIES[:1]), [Outputs(truncate_after=1), third])


@pytest.mark.parametrize(
    "wrong",
    [
        kept(ENTRIES[:1]),
        kept(ENTRIES),
        kept([ENTRIES[0], ENTRIES[2]]),
        kept(ENTRIES[:2], HardState(2, None)),
        kept(ENTRIES[:2], HardState(1, VOTED.voted_for)),
    ],
)
def test_wrong_data_on_a_disk_is_found(wrong: RecoveredState) -> None:
    """Missing, additional or different entries, a missing vote, and an older term must be
    detected.
    """
    with pytest.raises(Violation, match="durability"):
        judged().check_recovered(ME, wrong, [])


def test_an_unknown_instance_on_a_disk_is_found() -> None:
    """A disk cannot contain an instance that never ran."""
    with pytest.raises(Violation, match="never ran"):
        judged().check_recovered(ME._replace(name="ss-9"), kept(ENTRIES[:2]), [])


def test_runs_with_disks_restart_and_set_damaged_data_aside() -> None:
    """Some or all servers have disks.

    The clusters must serve again after all faults, so they restart from their disks.
    """
    settings = Settings(seconds=3, faults=(Fault.DISK_ERRORS, Fault.DISK_ROT, Fault.DISKS))
    outcomes = [World(settings, seed).run().counts for seed in (9, 13, 15, 24, 27)]
    assert sum(outcome.resumptions for outcome in outcomes) > 5
    assert sum(outcome.set_aside for outcome in outcomes) > 0


@pytest.mark.thorough
def test_crashes_while_a_log_is_truncated_or_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    """Random crashes almost never hit these writes. The disk must still have all durable data."""
    write = SimulatedDiskStorage.write
    check_recovered = Checks.check_recovered
    unfinished: list[Outputs] = []

    def write_and_crash(storage: SimulatedDiskStorage, outputs: Outputs) -> bool:
        is_durable = write(storage, outputs)
        if not is_durable and (outputs.truncate_after is not None or outputs.installed):
            identity, _ = storage.simulated_writer.announced
            (process,) = (one for one in world.pods.running() if one.identity == identity)
            process.plan_crash(after_points=0)
        return is_durable

    def note_and_check(
        checks: Checks, identity: ServerId, state: RecoveredState, pending: list[Outputs]
    ) -> None:
        unfinished.extend(pending)
        check_recovered(checks, identity, state, pending)

    monkeypatch.setattr(SimulatedDiskStorage, "write", write_and_crash)
    monkeypatch.setattr(Checks, "check_recovered", note_and_check)
    faults = (Fault.COMPACTION, Fault.DISKS, Fault.PARTITIONS, Fault.SLOW_STORAGE)
    for seed in (238, 250, 271, 398):
        world = World(Settings(3, 5, faults=faults, is_exhaustive=False, uses_keyspace=False), seed)
        world.run()
    assert any(part.truncate_after is not None for part in unfinished)
    assert any(part.installed for part in unfinished)


def vote(checks: Checks, state: State, candidate: ServerId) -> None:
    """The server grants its vote in term 3."""
    granted = TraceEvent(Action.GRANT_VOTE, 3, 2, candidate)
    checks.after_step(state, Outputs(trace=(granted,)))


def test_a_vote_that_was_not_durable_may_be_repeated() -> None:
    """A vote that was not durable was never sent, so the server may vote again.

    A durable vote is final.
    """
    checks = judged()
    before = State(configuration=ServerConfiguration(ME, (), 944), random=Random(1))
    vote(checks, before, ServerId("ss-1", b"of-somebody-else"))
    after = State(configuration=ServerConfiguration(ME, (), 944), random=Random(1))
    after.current_term = 2
    checks.resume(ME, after)
    third = ServerId("ss-2", b"of-a-third-one..")
    vote(checks, after, third)
    checks.after_write(ME, Outputs(hard_state=HardState(3, third)))
    checks.resume(ME, after)
    with pytest.raises(Violation, match="one vote"):
        vote(checks, after, ME)
