"""Sizes as people write and read them."""

import pytest

from raftudp.common.sizes import parse_size, size_text


@pytest.mark.parametrize(
    ("text", "size_bytes"),
    [
        ("400000000", 400_000_000),
        ("1k", 1_000),
        ("400M", 400_000_000),
        ("400 MB", 400_000_000),
        ("1.5g", 1_500_000_000),
        ("400Mi", 400 * 1_024**2),
        (" 2GiB ", 2 * 1_024**3),
        ("812b", 812),
    ],
)
def test_usual_forms_are_read(text: str, size_bytes: int) -> None:
    """Plain bytes, and units of 1000 and 1024, as in Kubernetes."""
    assert parse_size(text) == size_bytes


@pytest.mark.parametrize("text", ["", "M", "-1", "1e9", "4 X", "1i", "iB", "10%", "1,5M", "٤M"])
def test_other_texts_are_refused(text: str) -> None:
    """Nothing is guessed."""
    with pytest.raises(ValueError, match="is not a size"):
        parse_size(text)


@pytest.mark.parametrize(
    ("size_bytes", "text"),
    [
        (0, "0 bytes"),
        (1, "1 byte"),
        (1_023, "1023 bytes"),
        (1_024, "1.00 KiB"),
        (1_024**2 - 1, "1.00 MiB"),
        (3_407_872, "3.25 MiB"),
        (410 * 1_024**2, "410 MiB"),
        (2**62, "4096 PiB"),
    ],
)
def test_a_size_has_about_three_digits(size_bytes: int, text: str) -> None:
    """The unit changes before the number gets long."""
    assert size_text(size_bytes) == text
