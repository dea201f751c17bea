"""Detects whether this process was forked, for objects that only one process may use.

`os.register_at_fork` is not enough: servers such as uWSGI fork in C, and don't tell Python. The
process ID is not enough either: a child can have the ID of an ancestor that has ended, or that is
in another PID namespace. So each process also marks a page of memory that Linux clears in a child.
"""

import mmap
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Final

MADV_WIPEONFORK: Final = 18
"""The `madvise` option that clears a page in a forked child, from Linux 4.14 on. The module `mmap`
has no name for it.
"""


def _new_mark() -> tuple[int, mmap.mmap]:
    page = mmap.mmap(-1, mmap.PAGESIZE, access=mmap.ACCESS_COPY)
    if sys.platform == "linux":
        with suppress(OSError):  # then the process ID alone decides
            page.madvise(MADV_WIPEONFORK)
    page[0] = 1
    return os.getpid(), page


_MARKS: Final = {0: _new_mark()}
"""Maps the `fork_count` of this process and its ancestors to their process ID and a memory page.
The page's first byte is 1 until Linux clears it in a forked child.
"""
_INHERITED: Final[list[object]] = []


def fork_count() -> int:
    """A number that is higher in a forked process than in all its ancestors.

    An object stores this number when it is created. If the number has changed, the object belongs
    to another process.
    """
    count = len(_MARKS) - 1
    process_id, page = _MARKS[count]
    if page[0] and process_id == os.getpid():
        return count
    # Several threads may notice the fork at the same time. They all get the same number.
    _MARKS.setdefault(count + 1, _new_mark())
    return count + 1


class PerProcess[T]:
    """An object of which each process has its own, such as a thread lock. The lock that a forked
    child inherits may stay locked for ever, because the thread that held it is gone.
    """

    def __init__(self, create: Callable[[], T]) -> None:
        self._create = create
        self._by_fork_count: dict[int, T] = {}

    def get(self) -> T:
        """Return the object of this process. All threads get the same one, without a lock."""
        return self._by_fork_count.setdefault(fork_count(), self._create())


def keep_inherited(owner: object) -> None:
    """Keep an object inherited from the parent process alive, so that garbage collection does not
    close its file descriptors in the child.

    A daemon closes all descriptors after its fork, so their numbers may belong to other files by
    now.
    """
    _INHERITED.append(owner)
