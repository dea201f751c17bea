"""The time that a leader adds to a key's time to live."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftudp.core.store.keys.margin import with_margin_us, without_margin_ms
from raftudp.feature_level import FIXED_EXPIRY, SHORT_MARGIN
from raftudp.limits import TTL_MS_MAXIMUM, TTL_MS_MINIMUM

LEVELS = st.sampled_from([FIXED_EXPIRY, SHORT_MARGIN])
TTLS_MS = st.integers(TTL_MS_MINIMUM, TTL_MS_MAXIMUM)


@pytest.mark.parametrize(
    ("ttl_s", "margin_s"),
    [(30, 6), (300, 60), (305, 60), (60_000, 60), (61_000, 61), (30 * 86_400, 2_592)],
)
def test_the_margin_is_a_fifth_a_minute_or_a_thousandth(ttl_s: int, margin_s: int) -> None:
    assert with_margin_us(ttl_s * 1_000, SHORT_MARGIN) == (ttl_s + margin_s) * 1_000_000
    assert with_margin_us(ttl_s * 1_000, FIXED_EXPIRY) == ttl_s * 1_200_000


@given(TTLS_MS, LEVELS)
def test_the_margin_can_be_subtracted_again(ttl_ms: int, level: int) -> None:
    lasting_us = with_margin_us(ttl_ms, level)

    assert without_margin_ms(lasting_us, level) == ttl_ms
    assert without_margin_ms(lasting_us + 1, level) == min(ttl_ms + 1, TTL_MS_MAXIMUM)
    assert without_margin_ms(0, level) == TTL_MS_MINIMUM


@given(TTLS_MS, TTLS_MS, LEVELS)
def test_a_rewritten_lock_lasts_as_long_as_its_holder_counts(
    ttl_ms: int, passed_ms: int, level: int
) -> None:
    """This holds without any margin, so the level may rise between the read and the write."""
    left_us = with_margin_us(ttl_ms, level) - passed_ms * 1_000

    assert without_margin_ms(left_us, level) >= ttl_ms - passed_ms
