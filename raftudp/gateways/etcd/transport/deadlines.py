"""The header `grpc-timeout`, which calls in gRPC and in JSON may have."""

import re
from typing import Final

from raftudp.gateways.etcd.protocol.failures import Code

TOO_LATE: Final = Code.DEADLINE_EXCEEDED, "context deadline exceeded"
INVALID_TIMEOUT: Final = "malformed grpc-timeout: send up to 8 digits and a unit, such as 500m"
_TIMEOUT: Final = re.compile(rb"([0-9]{1,8})([HMSmun])")
_UNITS_S: Final = {b"H": 3_600, b"M": 60, b"S": 1, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}


def seconds_of(timeout: bytes) -> float | None:
    """The seconds in a header `grpc-timeout`; None if the value is not valid."""
    parts = _TIMEOUT.fullmatch(timeout)
    if parts is None:
        return None

    digits, unit = parts.groups()
    return int(digits) * _UNITS_S[unit]
