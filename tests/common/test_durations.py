"""Durations as people write them."""

import pytest

from raftudp.common.durations import parse_duration


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        *(("30", 30), ("0.5", 0.5), (" 30 ", 30), ("1e3", 1_000), ("-1", -1)),
        *(("500ms", 0.5), ("30s", 30), ("10m", 600), ("2h", 7_200), ("7d", 604_800)),
        *(("1h30m", 5_400), ("1.5h", 5_400), ("1m500ms", 60.5)),
    ],
)
def test_usual_forms_are_read(text: str, seconds: float) -> None:
    """A plain number is in seconds, as before units could be written."""
    assert parse_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize(
    "text", ["", "m", "10 m", "10x", "1m1m", "-1m", "٣m", "1h30", "1,5h", "10M"]
)
def test_other_texts_are_refused(text: str) -> None:
    """Nothing is guessed."""
    with pytest.raises(ValueError, match="is not a duration, such as 30"):
        parse_duration(text)
