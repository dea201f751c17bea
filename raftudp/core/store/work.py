"""Defines the units of work, and the generators that divide a long task into steps.

One unit is about the cost of reading one key and adding it to an answer. Work is never measured
with a clock, so the simulator runs the same steps as a real process.
"""

from collections.abc import Generator
from typing import Final

type Stepwise[T] = Generator[int, None, T]
"""A generator for work that can be interrupted. It yields the units of work of each step, and
returns the result.

The store may change between two steps of a read. No step is larger than `limits.STEP_WORK_MAXIMUM`.
"""

BYTES_PER_KEY: Final = 1_024
"""The number of bytes that are copied or sent in one unit of work."""
PASSED_PER_KEY: Final = 8
"""The number of keys that are compared, sorted or freed in one unit of work."""
CHANGE_WORK: Final = 4
"""The units of work to write or delete a key."""
TTL_WORK: Final = 6
"""The units of work to begin the time to live of a key, and for the leader to start its timer."""
PUT_WORK: Final = 2
"""The units of work to apply one put of a batch, not counting its bytes. No write costs less."""
COMMAND_WORK: Final = 16
"""The units of work to decode and execute a command, or to handle a request, without its keys."""
REFUSAL_WORK: Final = 2
"""The units of work to refuse a request, and to report that."""
STEP_WORK: Final = 1_024
"""The approximate units of work in one step of a task that can be interrupted at any point."""


def work_of(keys: int, size_bytes: int = 0) -> int:
    """The units of work for `keys` keys, whose names and values have `size_bytes` in all."""
    return keys + size_bytes // BYTES_PER_KEY


def finish[T](steps: Stepwise[T]) -> T:
    """Run all steps of a `Stepwise` task, and return its result. Don't call this in a replica's
    event loop, which it would block.
    """
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result
