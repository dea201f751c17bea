"""How much memory this process may use, and how much of it the data may take."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftudp.common.control_groups import control_groups
from raftudp.limits import MIB

RESERVED_BYTES: Final = 160 * MIB
"""The memory reserved for the program, which takes 50 MiB, and the log, which takes up to 100 MiB.
"""
SHARE_PERCENT: Final = 40
"""The default data limit, as a percentage of the memory beyond `RESERVED_BYTES`.

The limit must leave room for a second copy of the data. A follower that receives a snapshot keeps
its old data until the new data is complete, and a replica that makes a snapshot keeps the old
values of changed keys. Fragmentation was measured to add up to a tenth.

The remaining memory is for the history of changes. Below 768 MiB of memory, it is less than the
history's default size.
"""
SMALLEST_SHARE: Final = 16
"""The divisor that bounds the default data limit from below: that limit is at least a sixteenth of
the memory.
"""


def default_data_bytes_maximum(memory_bytes: int) -> int:
    """The default data limit, in bytes, of a replica that may use `memory_bytes` of memory."""
    share = (memory_bytes - RESERVED_BYTES) * SHARE_PERCENT // 100
    return max(share, memory_bytes // SMALLEST_SHARE)


def memory_maximum(root: Path = Path("/")) -> int:
    """The memory of this machine, or of this process's container if it has less, in bytes."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    group_limits = [limit for _, limit in _cgroup_limits(root)]
    return min([machine, *group_limits])


def free_in_container(root: Path = Path("/")) -> int | None:
    """How many more bytes the processes of this container may use. None if no limit is known."""
    free = []
    for group, limit in _cgroup_limits(root):
        used = _statistic(group, "anon|total_rss")
        if used is not None:
            free.append(limit - used)
    return min(free, default=None)


def _cgroup_limits(root: Path) -> Iterator[tuple[Path, int]]:
    """The folders and memory limits of this process's control groups and all groups above them."""
    for folder in control_groups("memory", root):
        limits = (
            _number_in(folder / "memory.max"),  # version 2 of control groups
            _number_in(folder / "memory.limit_in_bytes"),  # version 1
            # In version 1, this includes the groups above that a container can't see.
            _statistic(folder, "hierarchical_memory_limit"),
        )
        yield from ((folder, limit) for limit in limits if limit is not None)


def _statistic(group: Path, name_pattern: str) -> int | None:
    """A number in a group's `memory.stat`. None if there is no such file or line."""
    with suppress(OSError):
        statistics = (group / "memory.stat").read_text()
        if found := re.search(rf"^(?:{name_pattern}) (\d+)$", statistics, re.MULTILINE):
            return int(found[1])
    return None


def _number_in(path: Path) -> int | None:
    """The number in a file. None if there is no such file, or no limit (`max`)."""
    try:
        return int(path.read_text())
    except OSError, ValueError:
        return None
