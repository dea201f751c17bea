"""The time in which the process stood still does not count as time of the disk."""

import threading
from contextlib import closing
from unittest.mock import Mock

import pytest

from raftudp.system.disk import process_pauses, writer
from raftudp.system.disk.log_records import Writing
from raftudp.system.disk.process_pauses import TICK_US, ProcessPauses
from raftudp.system.disk.writer import DiskWriter


@pytest.mark.parametrize(
    ("before", "during", "counted_us", "is_slow"),
    [
        ("", "P", TICK_US, False),
        ("", "Pt", TICK_US, False),
        ("", "rt" * 15, 1_500_000, True),
        ("P", "t" + "rt" * 15, 1_500_000, True),
        ("", "rt" * 7 + "Pt" + "rt" * 7, 1_500_000, True),
    ],
    ids=["pause-before-its-tick", "pause", "slow", "slow-after-pause", "slow-with-pause"],
)
def test_a_single_sync(
    monkeypatch: pytest.MonkeyPatch, before: str, during: str, counted_us: int, *, is_slow: bool
) -> None:
    """In the steps, `P` is a pause of 1.5 s, `r` is the time between ticks, and `t` is a tick."""
    clock = Mock(return_value=1_000_000)
    for module in (process_pauses, writer):
        monkeypatch.setattr(module, "monotonic_us", clock)
    pauses = ProcessPauses()
    pauses.close()  # the test makes the ticks
    monkeypatch.setattr(writer, "ProcessPauses", lambda: pauses)

    def run(steps: str) -> None:
        for step in steps:
            if step == "t":
                pauses.tick()
            else:
                clock.return_value += 1_500_000 if step == "P" else TICK_US

    def sync(_: list[Writing]) -> None:
        assert disk.measure_wait_us(clock()) == 0
        run(during)
        assert disk.measure_wait_us(clock()) == disk.latest_write_us == counted_us

    with closing(DiskWriter(Mock(write=sync), Mock(), "data", lambda: None)) as disk:
        run(before)
        disk.write(Mock(spec=Writing, size_bytes=1))
        write = disk.take_direct_write()
        assert write is not None
        write()
        assert disk.take_durable() == 1
        assert disk.latest_write_us == counted_us
        assert disk.slowest_write_us == (counted_us if is_slow else 0)


def test_the_thread_ticks_until_the_writer_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without ticks, all time would count as a pause, and no disk as slow."""
    ticks = threading.Semaphore(0)
    before = set(threading.enumerate())
    monkeypatch.setattr(process_pauses, "TICK_US", 1_000)
    monkeypatch.setattr(ProcessPauses, "tick", lambda _: ticks.release())
    with closing(DiskWriter(Mock(), Mock(), "data", lambda: None)):
        assert ticks.acquire(timeout=10) and ticks.acquire(timeout=10)
    assert set(threading.enumerate()) <= before
