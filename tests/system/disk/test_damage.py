"""A real log: truncated and changed at every byte, and with every combination of sectors that a
crash can lose.
"""

import contextlib
import random
from collections.abc import Callable, Iterator
from itertools import product

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from raftudp.core.consensus.outputs import Outputs
from raftudp.core.consensus.server import Server, ServerConfiguration
from raftudp.core.consensus.vocabulary import HardState
from raftudp.errors import ConfigurationError
from raftudp.simulation.environment.disk import SimulatedFiles
from raftudp.system.disk.sectors import BEGINS, ROOM, Sectors, sectors_of, to_sectors
from tests.system.disk.crash_points import after_crash, before_sync, put_file
from tests.system.disk.written_instance import (
    ME,
    MEMBERSHIP,
    OTHER,
    Kept,
    adopt,
    command,
    creation,
    kept_of,
    reopen,
    write,
)

NOISE = bytes(random.Random(5).randbytes(700))


def history(files: SimulatedFiles) -> Iterator[tuple[Kept, Callable[[], None]]]:
    """Each step, with what must be kept after it."""
    log = reopen(files).log
    log.begin(ME)
    first = creation()
    kept = Kept(first.joined_cluster, HardState(1, None), 0, tuple(first.entries))
    yield kept, lambda: write(log, first)

    def grow(kept: Kept, *data: bytes) -> tuple[Kept, Callable[[], None]]:
        entries = [command(kept.hard_state.current_term, each) for each in data]
        step = Outputs(first_index=len(kept.entries) + 1, entries=entries)
        return kept._replace(entries=(*kept.entries, *entries)), lambda: write(log, step)

    for data in ([b"a" * 300, bytes(768)], [bytes(768)] * 3, [NOISE], [b""]):
        kept, step = grow(kept, *data)
        yield kept, step
    kept = kept._replace(hard_state=HardState(3, OTHER), entries=kept.entries[:5])
    vote = Outputs(hard_state=kept.hard_state, truncate_after=5)
    yield kept, lambda: write(log, vote)
    for data in ([NOISE, bytes(768)], [b"b" * 100]):
        kept, step = grow(kept, *data)
        yield kept, step

    kept = kept._replace(base=6)
    yield kept, lambda: adopt(files, log, 6, 3)
    for data in ([bytes(768), NOISE], [b"c" * 30]):
        kept, step = grow(kept, *data)
        yield kept, step


def whole() -> tuple[SimulatedFiles, Kept]:
    """A directory without a write in progress, and its content."""
    files = SimulatedFiles()
    kept = Kept()
    for kept, step in history(files):  # noqa: B007  # the last one is returned
        step()
    return files, kept


def holds(came_back: Kept | None, kept: Kept) -> bool:
    """Whether everything that must be kept is there, or nothing.

    A damaged snapshot may have been replaced by more of the log.
    """
    if came_back is None:
        return True
    return (
        came_back._replace(base=0, entries=()) == kept._replace(base=0, entries=())
        and came_back.base <= kept.base
        and came_back.entries == kept.entries[came_back.base :]
    )


WHOLE, KEPT = whole()
DAMAGED = sorted(name for name in WHOLE.files if name != "lock")
LOGS = [name for name in DAMAGED if name.startswith("log-")]


def with_file(name: str, data: bytes) -> SimulatedFiles:
    files = after_crash(WHOLE)
    put_file(files, name, data)
    return files


def test_an_undamaged_directory_is_recovered() -> None:
    """Every entry, the vote and the cluster are recovered after the snapshot, also after they
    were written again.
    """
    files = after_crash(WHOLE)
    for _ in range(3):
        came_back = kept_of(reopen(files))
        assert came_back == KEPT._replace(entries=KEPT.entries[6:])
    assert len(LOGS) > 2


@pytest.mark.thorough
@pytest.mark.parametrize("name", DAMAGED)
@pytest.mark.parametrize(
    "change", [0xFF, *(pytest.param(bit, marks=pytest.mark.release) for bit in (1, 2))], ids=hex
)
def test_each_changed_byte_is_detected(name: str, change: int) -> None:
    """Either everything that was acknowledged is recovered, or nothing."""
    data = bytes(WHOLE.files[name].data)
    for place in (place for place in range(len(data)) if data[place] or change == 0xFF):
        spoilt = bytearray(data)
        spoilt[place] ^= change
        came_back = kept_of(reopen(with_file(name, bytes(spoilt))))
        assert holds(came_back, KEPT), f"{name}, byte {place}"


@pytest.mark.thorough
@pytest.mark.parametrize("name", DAMAGED)
def test_each_cleared_byte_is_detected(name: str) -> None:
    """A zero byte never makes a sector look unwritten."""
    data = bytes(WHOLE.files[name].data)
    for place in (place for place in range(len(data)) if data[place]):
        spoilt = bytearray(data)
        spoilt[place] = 0
        came_back = kept_of(reopen(with_file(name, bytes(spoilt))))
        assert holds(came_back, KEPT), f"{name}, byte {place}"


def test_a_lost_sector_before_a_later_write_is_detected() -> None:
    """It looks unwritten. That is possible only in the last write."""
    last = max(LOGS)
    missed = 0
    for name in LOGS:
        data = bytes(WHOLE.files[name].data)
        begins = [place for place in range(0, len(data), 512) if data[place] == BEGINS]
        end = begins[-1] if name == last else len(data)
        for place in range(0, end, 512):
            if any(data[place : place + 512]):
                spoilt = data[:place] + bytes(512) + data[place + 512 :]
                came_back = kept_of(reopen(with_file(name, spoilt)))
                assert holds(came_back, KEPT), f"{name}, byte {place}"
                if came_back is None:
                    missed += 1
    assert missed > 3


@given(st.binary(max_size=3_000), st.integers(0))
@example(bytes(2 * ROOM - 1), 0)  # it fills its last sector
def test_a_written_sector_with_a_cleared_byte_is_not_all_zero(batch: bytes, at: int) -> None:
    """With any content. The batch can be read back."""
    written = bytearray(to_sectors(batch + b"x"))
    sectors = Sectors(bytes(written))
    read, end = sectors.batch_at(0)
    assert read.startswith(batch + b"x") and not read[len(batch) + 1 :].strip(b"\0")
    assert end == len(sectors) == sectors_of(len(batch) + 1)
    written[at % len(written)] = 0
    spoilt = Sectors(bytes(written))
    assert not any(spoilt.is_zero(number) for number in range(len(spoilt)))


@pytest.mark.thorough
@pytest.mark.parametrize("name", DAMAGED)
def test_each_truncated_file_is_detected(name: str) -> None:
    """Truncated at each byte."""
    data = bytes(WHOLE.files[name].data)
    for length in range(len(data)):
        came_back = kept_of(reopen(with_file(name, data[:length])))
        assert holds(came_back, KEPT), f"{name}, {length} bytes"


@pytest.mark.parametrize("name", DAMAGED)
def test_a_missing_file_is_detected(name: str) -> None:
    """Either everything that was acknowledged is recovered, or nothing."""
    files = after_crash(WHOLE)
    del files.files[name]
    assert holds(kept_of(reopen(files)), KEPT)


@pytest.mark.parametrize("name", LOGS)
def test_sectors_in_the_wrong_place_are_detected(name: str) -> None:
    """A sector with the content of another one, from this file or another."""
    logs = b"".join(WHOLE.files[source].data for source in LOGS)
    data = bytes(WHOLE.files[name].data)
    for begin, place in product(range(0, len(logs), 512), range(0, len(data), 512)):
        content = logs[begin : begin + 512]
        came_back = kept_of(reopen(with_file(name, data[:place] + content + data[place + 512 :])))
        if any(content) or not any(data[place : place + 512]):
            assert holds(came_back, KEPT), f"byte {begin} at {place}"


def test_a_torn_write_loses_nothing_that_was_acknowledged() -> None:
    """For the write of each step, every combination of missing sectors is tested. The instance
    continues with everything that was acknowledged before. The step itself is there completely,
    partly from its start, or not at all.
    """
    count = len(list(history(SimulatedFiles())))
    torn = 0
    for number in range(count):
        for missing in range(64):
            files = SimulatedFiles()
            steps = history(files)
            before = Kept()
            for _ in range(number):
                before, step = next(steps)
                step()
            after, step = next(steps)
            at_sync = crashed_within(files, step, missing)
            recovery = reopen(at_sync)
            came_back = kept_of(recovery)
            assert recovery.damage is None, f"step {number}, without {missing:b}"
            if recovery.notes:
                torn += 1
            if came_back is None:
                assert before == Kept()
                continue
            assert came_back.hard_state in (before.hard_state, after.hard_state)
            entries = (*before.entries[: came_back.base], *came_back.entries)
            assert entries[: len(before.entries)] == before.entries or (
                entries == after.entries[: len(entries)]
                and len(after.entries) < len(before.entries)
            )
            assert (
                entries[len(before.entries) :] == after.entries[len(before.entries) : len(entries)]
            )
    assert torn > 50


def crashed_within(files: SimulatedFiles, step: Callable[[], None], missing: int) -> SimulatedFiles:
    """The directory after a crash during the sync of a step's batch."""
    left: list[SimulatedFiles] = []
    with pytest.MonkeyPatch.context() as patch:
        before_sync(patch, lambda: left.append(after_crash(files, lambda n: not missing >> n & 1)))
        step()
    return left[-1]


Change = Callable[[SimulatedFiles], None]


@st.composite
def changes(draw: st.DrawFn) -> Change:
    """A change in a directory: of bytes, a length, a name or a position."""
    name = draw(st.sampled_from(DAMAGED))
    other = draw(st.sampled_from(DAMAGED))
    at = draw(st.integers(0, 2**16))
    mask = draw(st.integers(1, 255))

    def flip(files: SimulatedFiles) -> None:
        data = bytearray(bytes(files.files[name].data))
        if data:
            data[at % len(data)] ^= mask
        put_file(files, name, bytes(data))

    def cut(files: SimulatedFiles) -> None:
        data = bytes(files.files[name].data)
        put_file(files, name, data[: at % (len(data) + 1)])

    def lengthen(files: SimulatedFiles) -> None:
        put_file(files, name, bytes(files.files[name].data) + NOISE[:mask])

    def lose(files: SimulatedFiles) -> None:
        del files.files[name]

    def take_for_another(files: SimulatedFiles) -> None:
        put_file(files, name, bytes(files.files[other].data))

    return draw(st.sampled_from([flip, flip, cut, lengthen, lose, take_for_another]))


@pytest.mark.thorough
@settings(deadline=None, max_examples=300)
@given(st.lists(changes(), min_size=1, max_size=4))
def test_a_server_resumes_with_everything_or_not_at_all(mixture: list[Change]) -> None:
    """The directory gets several kinds of damage at once. If the replica continues, the core
    accepts the state, and the state can be read again after the next start.
    """
    files = after_crash(WHOLE)
    for change in mixture:
        with contextlib.suppress(KeyError):  # of a file that is lost already
            change(files)
    try:
        recovery = reopen(files)
    except ConfigurationError:
        return  # of another server, or of a later version: refused, and nothing was changed
    came_back = kept_of(recovery)
    assert holds(came_back, KEPT)
    recovery.log.close()
    assert kept_of(reopen(files)) == came_back
    if recovery.instance is not None:
        peers = tuple((member.name, member.address) for member in MEMBERSHIP.members)
        configuration = ServerConfiguration(ME, peers, 944)
        server = Server(configuration, random.Random(1), 0, recovery.instance.state)
        server.step([], server.next_deadline())
        assert server.status(0).term >= KEPT.hard_state.current_term
