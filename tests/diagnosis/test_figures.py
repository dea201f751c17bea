"""A replica's measurements travel as the figures that version 0.14.0 writes and reads."""

from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.diagnosis.figures import figures_of, machine_as_received, measurements_of
from raftudp.diagnosis.lost_writes import LostWrites
from raftudp.diagnosis.measurements import (
    Followers,
    Measurements,
    Paths,
    RecentEvents,
    ReportedMachine,
)
from raftudp.diagnosis.restore_report import RestoreReport
from raftudp.diagnosis.stopped_machine import StoppedMachine
from raftudp.formats.wire.admin_messages import DiagnosisAnswer, Figure
from raftudp.formats.wire.codec import decode_answer, encode_message
from raftudp.limits import FIGURES_MAXIMUM, INTEGER_MAXIMUM, STATUS_TEXT_BYTES_MAXIMUM

EVERYTHING = Measurements(
    pause_us=1,
    pause_cpu_us=2,
    disk_write_us=3,
    disk_wait_us=4,
    reads_served=5,
    writes_served=6,
    keys=7,
    data_bytes=8,
    data_memory_bytes=9,
    data_bytes_maximum=10,
    has_refused_write=False,
    request_wait_us=11,
    dropped_ago_us=12,
    lost_writes=LostWrites("set-aside-1"),
    cpu_throttled_percent=13,
    commit_wait_us=15,
    refused_files=("key_file",),
    restore=RestoreReport("monday", 16, is_interrupted=True, is_closed=False, is_placeholder=True),
    machine=ReportedMachine("Counter", 17),
    machine_differs_at=18,
    stopped_machine=StoppedMachine("Pad", 19),
    has_machine=True,
    level=20,
    level_supported=21,
    stop_left_s=25,
    unknown_key_ago_us=26,
    time_of_day_us=28,
    paths=Paths(
        lasting_loss_percent=14,
        round_trip_us=22,
        election_timeout_us=23,
        datagram_bytes=27,
        with_blocks=34,
    ),
    followers=Followers(losses=(0.0, 0.125), lossy=(1,), behind=(0, 2), lag_bytes=24),
    recent=RecentEvents(
        longest_pause_us=29, pauses=30, pause_ago_us=31, elections=32, election_ago_us=33
    ),
)
RELEASED = (
    ("pause_us", 1),
    ("pause_cpu_us", 2),
    ("disk_write_us", 3),
    ("disk_wait_us", 4),
    ("reads_served", 5),
    ("writes_served", 6),
    ("keys", 7),
    ("data_bytes", 8),
    ("data_memory_bytes", 9),
    ("data_bytes_maximum", 10),
    ("data_full", 0),
    ("request_wait_us", 11),
    ("dropped_ago_us", 12),
    ("writes_lost:set-aside-1", 1),
    ("cpu_throttled_percent", 13),
    ("lasting_loss_percent", 14),
    ("followers_lossy", 0b10),
    ("commit_wait_us", 15),
    ("followers_behind", 0b101),
    ("refused:key_file", 1),
    ("restore", 5),
    ("restore:monday", 16),
    ("machine:Counter", 17),
    ("machine_differs_at", 18),
    ("machine_stopped_at", 19),
    ("class:Pad", 1),
    ("has_machine", 1),
    ("level", 20),
    ("level_supported", 21),
    ("round_trip_us", 22),
    ("election_timeout_us", 23),
    ("loss:0", 0),
    ("loss:1", 125),
    ("lag_bytes", 24),
    ("stop_left_s", 25),
    ("unknown_key_ago_us", 26),
    ("datagram_bytes", 27),
    ("time_of_day_us", 28),
    ("stood_still_us", 29),
    ("stood_still", 30),
    ("stood_still_ago_us", 31),
    ("elections", 32),
    ("election_ago_us", 33),
    ("block_paths", 34),
)
"""`EVERYTHING` as a replica of 0.14.0 writes it, before it drops the last figures."""


def answer_with(figures: Iterable[tuple[str, int]]) -> DiagnosisAnswer:
    return DiagnosisAnswer(1, (), "", tuple(map(Figure._make, figures)))


def received(measured: Measurements) -> Measurements:
    """Return what a client gets from a replica that has measured this."""
    answer = decode_answer(encode_message(answer_with(figures_of(measured))))
    assert isinstance(answer, DiagnosisAnswer)
    return measurements_of(answer)


def test_all_figures_of_the_release_are_read() -> None:
    assert measurements_of(answer_with(RELEASED)) == EVERYTHING


def test_all_figures_are_written_in_the_order_of_the_release(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("raftudp.diagnosis.figures.FIGURES_MAXIMUM", len(RELEASED))

    assert figures_of(EVERYTHING) == RELEASED


def test_a_full_answer_drops_its_last_figures() -> None:
    assert figures_of(EVERYTHING) == RELEASED[:FIGURES_MAXIMUM]


@pytest.mark.parametrize("field", Measurements._fields)
def test_each_measurement_arrives(field: str) -> None:
    measured = Measurements()._replace(**{field: getattr(EVERYTHING, field)})

    assert measured != Measurements()
    assert received(measured) == measured


@pytest.mark.parametrize(
    ("measured", "figures"),
    [
        (Measurements(), ()),
        (Measurements(pause_us=0), (("pause_us", 0),)),
        (Measurements(stop_left_s=0), (("stop_left_s", 0),)),
        (Measurements(has_refused_write=True), (("data_full", 1),)),
        (Measurements(followers=Followers(with_blocks=())), (("followers_with_blocks", 0),)),
        (Measurements(followers=Followers(with_blocks=(1,))), (("followers_with_blocks", 2),)),
        (Measurements(lost_writes=LostWrites(None)), (("writes_lost:", 1),)),
        (Measurements(machine=ReportedMachine()), (("machine:", 0),)),
        (
            Measurements(restore=RestoreReport("", 0, is_interrupted=False, is_closed=True)),
            (("restore", 2), ("restore:", 0)),
        ),
    ],
)
def test_zero_and_nothing_stay_apart(
    measured: Measurements, figures: tuple[tuple[str, int], ...]
) -> None:
    assert figures_of(measured) == figures
    assert received(measured) == measured


def test_the_losses_of_the_first_six_followers_arrive_in_thousandths() -> None:
    followers = received(Measurements(followers=Followers(losses=(0.0126,) * 7))).followers

    assert [followers.loss_at(position) for position in range(7)] == [0.013] * 6 + [None]


def test_long_names_are_shortened_between_characters() -> None:
    long = "a" + "ä" * STATUS_TEXT_BYTES_MAXIMUM
    machine = ReportedMachine(long, 3)
    restore = RestoreReport(f"{long}/mon\nday", 7, is_interrupted=False, is_closed=False)

    told = received(
        Measurements(machine=machine, stopped_machine=StoppedMachine(long, 9), restore=restore)
    )

    assert told.machine == machine_as_received(machine) != machine
    assert told.stopped_machine and told.stopped_machine.name.startswith("aää")
    assert told.restore and told.restore.file.startswith("...ää")
    assert told.restore.file.endswith("ä/mon?day")


@pytest.mark.parametrize(
    ("figures", "expected"),
    [
        ([("restore", 3)], Measurements()),
        ([("machine_stopped_at", 9)], Measurements(stopped_machine=StoppedMachine("", 9))),
        ([("later", 1), ("later:text", 2), ("loss:6", 3), ("keys", 4)], Measurements(keys=4)),
    ],
)
def test_an_answer_may_end_early_or_have_unknown_names(
    figures: list[tuple[str, int]], expected: Measurements
) -> None:
    assert measurements_of(answer_with(figures)) == expected


_NAMES = st.sampled_from([name for name, _ in RELEASED]) | st.text(max_size=8)


@given(st.lists(st.tuples(_NAMES, st.integers(0, INTEGER_MAXIMUM)), max_size=FIGURES_MAXIMUM))
def test_any_figures_give_measurements(figures: list[tuple[str, int]]) -> None:
    assert measurements_of(answer_with(figures)).keys == dict(figures).get("keys")
