"""Follows the pairs of probes that show whether one path carries batches. There is no I/O.

A *batch* is several datagrams that leave in one system call. Some kernels accept that call, and
then damage the datagrams, above all if they have one size. So each round of MTU probes has a
*pair*: two probes of one size in one batch. The path gets batches only while its pairs arrive.
"""

from typing import Final, NamedTuple

LOST_PAIRS_FOR_FAULT: Final = 20
"""How many pairs must be lost, without one that arrives, before batches count as the cause.

A loss counts only if the round's two single probes arrived. Random loss hits those as often as the
pair. So at any rate of loss, it reaches this number after less than one in a million lost pairs.
"""


class BatchFault(NamedTuple):
    """A report that batches do not reach a host."""

    host: str
    refusal: str | None
    """The kernel's error, if it refuses batches. None if it accepts them, and they are lost."""


class BatchPath:
    """The fate of the pairs of probes on the path to one receiver."""

    def __init__(self) -> None:
        self._awaited: set[int] = set()
        """The transfer numbers of the latest pair's probes that are not acknowledged yet."""
        self._lost_pairs = 0
        self._is_refused = False

    @property
    def loses_batches(self) -> bool:
        """Whether so many pairs were lost that random loss does not explain it."""
        return self._lost_pairs >= LOST_PAIRS_FOR_FAULT

    @property
    def awaits_pair(self) -> bool:
        """Whether the latest pair was sent, and has neither arrived nor been given up."""
        return bool(self._awaited)

    def note_sent(self, transfers: set[int]) -> None:
        """Record that the kernel has accepted a pair with these transfer numbers."""
        self._awaited = transfers
        self._is_refused = False

    def note_refused(self) -> bool:
        """Record that the kernel has refused a pair. Returns whether that is news."""
        was_refused = self._is_refused
        self._is_refused = True
        self._lost_pairs = 0
        return not was_refused

    def acknowledge(self, transfer: int) -> bool:
        """Record the acknowledgement of a probe. Returns whether it completes the latest pair."""
        if transfer not in self._awaited:
            return False

        self._awaited.remove(transfer)
        if self._awaited:
            return False

        self._lost_pairs = 0
        return True

    def note_lost(self, *, singles_arrived: bool) -> bool:
        """Give up the latest pair. Returns whether `loses_batches` has become true."""
        self._awaited = set()
        if not singles_arrived:
            return False

        self._lost_pairs += 1
        return self._lost_pairs == LOST_PAIRS_FOR_FAULT
