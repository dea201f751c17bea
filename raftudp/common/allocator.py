"""Makes the C library reuse the memory of large messages."""

from functools import cache
from typing import Final

from raftudp.limits import MIB

REUSED_BLOCK_BYTES: Final = 4 * MIB


@cache
def reuse_large_blocks() -> None:
    """Make glibc keep enough free memory for the copies of a large value, by allocating and freeing
    one large block.

    glibc keeps free memory up to twice the size of the largest block that the process has freed,
    and returns the rest to the kernel (see M_MMAP_THRESHOLD in mallopt(3)). Reading a value of 1 MB
    makes more than two copies, so each read would otherwise cause hundreds of page faults.

    Unlike `mallopt`, this overrides no setting of the user's program.
    """
    bytes(REUSED_BLOCK_BYTES)
