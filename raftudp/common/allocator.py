"""Makes the C library reuse the memory of large messages."""

from __future__ import annotations

from functools import cache
from typing import Final

from raftudp.limits import MIB

REUSED_BLOCK_BYTES: Final = 4 * MIB


@cache
def reuse_large_blocks() -> None:
    """Let glibc keep enough free memory for the copies of a large value.

    It keeps twice the size of the largest block that the process has freed, and returns the rest to
    the kernel (see M_MMAP_THRESHOLD in mallopt(3)). A value of 1 MB has more than two copies on its
    way, so each read would cause hundreds of page faults.

    Unlike `mallopt`, freeing one block overrides no setting of the user's program.
    """
    bytes(REUSED_BLOCK_BYTES)
