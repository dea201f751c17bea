"""The stored record of ended logins."""

import pytest

from raftudp.core.store.login_record import LoginRecord, decode_logins, encode_logins
from raftudp.limits import SIGN_OUTS_MAXIMUM


def test_a_full_record_forgets_no_sign_out() -> None:
    """It stops growing, and the order of merging does not matter."""
    ended = tuple(range(2, 2 * SIGN_OUTS_MAXIMUM + 1, 2))
    one = LoginRecord({("a", "f"): 2}, ended)
    other = LoginRecord({("a", "f"): 1}, (10**6,))
    both = decode_logins(encode_logins(one.merged(other)))
    assert both == other.merged(one) and both.counter(["a"]) == 2
    assert len(both.signed_out) == SIGN_OUTS_MAXIMUM
    assert all(map(both.is_signed_out, ended)) and not both.is_signed_out(5)


@pytest.mark.parametrize(
    "value", [b"\xff", b"[]", b'{"counters": [1]}', b'{"counters": [], "signed_out": [1e999]}']
)
def test_a_damaged_record_is_empty(value: bytes) -> None:
    """It must not lock the administrator out."""
    assert decode_logins(value) == LoginRecord()
