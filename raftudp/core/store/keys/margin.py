"""The *margin*: the time that a leader adds to a key's own time to live, because its clock may be
faster than the client's. See raftudp/server/replica/expiry/README.md#the-margin.
"""

from bisect import bisect_left
from functools import partial
from typing import Final

from raftudp.feature_level import SHORT_MARGIN
from raftudp.limits import TTL_MS_MAXIMUM, TTL_MS_MINIMUM

_CORRECTION_US: Final = 60_000_000
"""How much one clock may gain on another while programs correct them."""


def with_margin_us(ttl_ms: int, level: int) -> int:
    """How long a key with this time to live lasts after a renewal, at a feature level."""
    ttl_us = ttl_ms * 1_000
    fifth_us = ttl_us // 5
    if level < SHORT_MARGIN:
        return ttl_us + fifth_us

    return ttl_us + max(ttl_us // 1_000, min(fifth_us, _CORRECTION_US))


def without_margin_ms(left_us: int, level: int) -> int:
    """The shortest valid time to live with which a key lasts for `left_us`, at a feature level. It
    is at most `TTL_MS_MAXIMUM`.
    """
    lasting_us = partial(with_margin_us, level=level)
    return bisect_left(range(TTL_MS_MAXIMUM), left_us, lo=TTL_MS_MINIMUM, key=lasting_us)
