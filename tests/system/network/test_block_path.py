"""When the blocks of one path are tried, begin, end and pause."""

import pytest

from raftudp.system.network.block_path import (
    FORGIVEN_BYTES,
    PAUSE_BYTES_MAXIMUM,
    PAUSE_BYTES_MINIMUM,
    ROUND_TRIP_US_MAXIMUM,
    SILENCE_US,
    TRIAL_DELAY_US_MAXIMUM,
    BlockPath,
    BlockProbe,
)
from raftudp.system.network.blocks import EXPECTED_US

BLOCK_BYTES = 60_000


def run_round(
    path: BlockPath, *, trip_us: int = 100, delay_us: int | None = 100
) -> BlockProbe | None:
    """Run a round at the time 0. Its block takes `delay_us` longer, or is lost if that is None."""
    probe = path.begin_round(0, may_try=True)
    path.note_probe_arrived(trip_us)
    if probe is not None and delay_us is not None:
        path.note_block_arrived(trip_us + delay_us)
    path.note_round_answered()
    return probe


def sit_out_pause(path: BlockPath) -> int:
    """Carry data until a trial is due. Returns its size."""
    carried_bytes = 0
    while not path.is_trial_due and carried_bytes <= PAUSE_BYTES_MAXIMUM:
        path.note_carried(PAUSE_BYTES_MINIMUM)
        carried_bytes += PAUSE_BYTES_MINIMUM
    return carried_bytes


def before_trial() -> BlockPath:
    path = BlockPath()
    assert run_round(path) is None
    assert sit_out_pause(path) == PAUSE_BYTES_MINIMUM
    return path


def with_blocks() -> BlockPath:
    path = before_trial()
    assert trial_sizes(path, mbit=1_000)[-1] == BLOCK_BYTES
    return path


def trial_sizes(path: BlockPath, *, mbit: int) -> list[int]:
    """Run the trials that are due, on a link of this speed. Returns their sizes."""
    sizes = []
    while path.is_trial_due:
        sizes.append(path.trial_bytes(BLOCK_BYTES))
        assert run_round(path, delay_us=8 * sizes[-1] // mbit) is BlockProbe.TRIAL
    return sizes


@pytest.mark.parametrize(("mbit", "sizes"), [(5, [3_750]), (50, [3_750, 7_500, 15_000, 30_000])])
def test_the_trials_of_a_slow_link_end_before_a_full_block(mbit: int, sizes: list[int]) -> None:
    path = before_trial()
    for _ in range(2):
        assert trial_sizes(path, mbit=mbit) == sizes
        assert path.until_us == 0
        sit_out_pause(path)


def test_a_prompt_trial_begins_blocks_for_less_time_than_the_receiver_accepts_them() -> None:
    assert before_trial().until_us == 0
    assert 0 < with_blocks().until_us < EXPECTED_US


def test_a_long_path_gets_no_trial() -> None:
    path = BlockPath()
    for _ in range(3):
        path.note_carried(PAUSE_BYTES_MAXIMUM)
        assert run_round(path, trip_us=ROUND_TRIP_US_MAXIMUM + 1) is None


def test_a_path_whose_size_does_not_suit_gets_no_trial() -> None:
    assert before_trial().begin_round(0, may_try=False) is None


@pytest.mark.parametrize(("delay_us", "factor"), [(None, 16), (TRIAL_DELAY_US_MAXIMUM + 1, 2)])
def test_each_failed_trial_makes_the_pause_longer(delay_us: int | None, factor: int) -> None:
    path = before_trial()
    for failures in range(1, 12):
        assert run_round(path, delay_us=delay_us) is BlockProbe.TRIAL
        assert path.is_paused
        wanted_bytes = min(PAUSE_BYTES_MINIMUM * factor**failures, PAUSE_BYTES_MAXIMUM)
        assert sit_out_pause(path) == wanted_bytes


def test_a_trial_fails_if_its_round_is_never_answered() -> None:
    path = before_trial()
    path.begin_round(0, may_try=True)
    assert path.begin_round(1, may_try=True) is None
    assert path.is_paused


@pytest.mark.parametrize(("carried_bytes", "factor"), [(0, 4), (FORGIVEN_BYTES, 1)])
def test_a_loss_ends_blocks_and_counts_once(carried_bytes: int, factor: int) -> None:
    path = with_blocks()
    path.note_carried(carried_bytes)
    path.note_loss()
    path.note_loss()

    assert path.until_us == 0
    assert sit_out_pause(path) == factor * PAUSE_BYTES_MINIMUM


def test_a_loss_during_the_pause_begins_it_again() -> None:
    path = before_trial()
    path.note_loss()
    assert sit_out_pause(path) == PAUSE_BYTES_MINIMUM


def test_only_a_path_that_has_sent_blocks_is_checked_and_a_lost_check_ends_them() -> None:
    path = with_blocks()
    assert run_round(path) is None

    path.note_carried(5_000)
    assert run_round(path) is BlockProbe.CHECK
    assert path.until_us > 0

    path.note_carried(5_000)
    assert run_round(path, delay_us=None) is BlockProbe.CHECK
    assert path.until_us == 0


def test_a_silent_receiver_gets_no_block_until_it_is_heard() -> None:
    path = with_blocks()
    path.note_heard(b"first", 0)
    assert path.until_us == SILENCE_US

    path.note_carried(5_000)
    assert path.begin_round(SILENCE_US, may_try=True) is None

    path.note_heard(b"first", 2 * SILENCE_US)
    assert path.until_us == 3 * SILENCE_US


def test_a_new_process_must_acknowledge_a_probe_first() -> None:
    path = with_blocks()
    path.note_heard(b"first", 0)
    path.note_heard(b"second", 0)
    path.note_carried(PAUSE_BYTES_MAXIMUM)

    assert path.until_us == 0
    assert not path.is_trial_due
