"""What the machine offers to the tests: processors, memory and IPv6."""

import math
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from raftudp.common.control_groups import control_groups
from raftudp.common.machine_memory import memory_maximum

WORKERS_MAXIMUM = 8
"""Each worker collects all tests, so further workers save little time."""
WORKER_BYTES = 2**30
"""The memory for one worker and the replicas that it starts."""


def workers_maximum(root: Path = Path("/")) -> int:
    """The number of pytest workers for which this machine or container has room."""
    fit_in_memory = memory_maximum(root) // WORKER_BYTES
    return max(1, min(WORKERS_MAXIMUM, fit_in_memory, *_processor_limits(root)))


def _processor_limits(root: Path) -> Iterator[int]:
    for group in control_groups("cpu", root):
        # Version 2 of control groups has one file, and version 1 has two.
        for files in (["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):
            with suppress(OSError):
                quota, period = " ".join((group / file).read_text() for file in files).split()
                if quota.isdigit():  # "max" and "-1" mean that there is no limit
                    yield math.ceil(int(quota) / int(period))


def has_ipv6() -> bool:
    """Whether `::1` exists. With IPv6 switched off by sysctl, a socket can still bind to `::`."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as one:
            one.bind(("::1", 0))
    except OSError:
        return False
    return True
