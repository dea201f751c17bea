"""Computes digests of the store, with which a client checks that all replicas hold the same data.

The client asks for a log index that the replicas have just applied, or will reach soon. At that
index, each replica freezes its store and reads it in small steps, as for a snapshot, while it
continues to apply commands. The digest is dropped if the store is already frozen, or is needed to
send or install a snapshot. The client then asks for another index.
"""

from dataclasses import dataclass
from typing import NamedTuple

from raftudp.core.consensus.vocabulary import Index
from raftudp.core.store.keys.range_reads import SEEK_WORK
from raftudp.core.store.keys.slices import RecordsSlice
from raftudp.core.store.slices import slice_work
from raftudp.core.store.state_digest import StateDigest
from raftudp.core.store.state_machine import FrozenState, ReplicatedState
from raftudp.core.store.work import work_of
from raftudp.formats.wire.admin_messages import DigestAnswer, DigestRequest
from raftudp.limits import DIGEST_TIMEOUT_US, DIGESTS_MAXIMUM


@dataclass(slots=True)
class _Digest:
    """The digest at one index."""

    asked_us: int
    """When a client asked for this digest last."""
    has_begun: bool = False
    value: bytes = b""
    """The bytes of the digest; empty until it is computed."""
    keys_count: int = 0


class _Current(NamedTuple):
    """The digest that is being computed."""

    index: Index  # type: ignore[assignment]  # hides tuple.index, which is not used
    frozen: FrozenState
    content: StateDigest


class Digests:
    """Schedules, computes and caches the digests of the store that clients request."""

    def __init__(self, state_machine: ReplicatedState) -> None:
        self._state_machine = state_machine
        self._digests: dict[Index, _Digest] = {}
        self._current: _Current | None = None
        self.next_index: Index | None = None
        """The lowest log index at which a requested digest has yet to begin; None if there is none.
        When the store has applied this index, `begin` must be called before it applies more.
        """

    def answer(self, request: DigestRequest, now_us: int) -> DigestAnswer:
        """Answer a request for the digest at a log index, and schedule its computation if
        possible. The answer has the digest if it is ready, and otherwise says whether it will be
        computed."""
        index = request.index
        applied = self._state_machine.last_applied
        digest = self._digests.get(index)

        # Once the next command has begun, the store is never at `applied` again.
        earliest = applied + 1 if self._state_machine.is_applying else applied
        if digest is None and index >= earliest:
            self._drop_forgotten(now_us)
            if len(self._digests) < DIGESTS_MAXIMUM:
                digest = self._digests[index] = _Digest(now_us)
                self._find_next()

        if digest is None:
            return DigestAnswer(
                request.request, applied, is_expected=False, digest=b"", keys_count=0
            )
        digest.asked_us = now_us
        return DigestAnswer(
            request.request,
            applied,
            is_expected=True,
            digest=digest.value,
            keys_count=digest.keys_count,
        )

    @property
    def is_computing(self) -> bool:
        """Whether a digest is being computed. The store stays frozen until the digest is
        finished.
        """
        return self._current is not None

    def begin(self, *, is_frozen: bool) -> None:
        """Begin the digest, when the store has applied `next_index`. If another reader has frozen
        the store (`is_frozen`), drop the request.
        """
        index = self._state_machine.last_applied
        assert index == self.next_index
        if is_frozen:
            del self._digests[index]
        else:
            self._digests[index].has_begun = True
            self._current = _Current(index, self._state_machine.freeze(), StateDigest())
        self._find_next()

    def compute(self) -> int:
        """Add the next slice of the frozen store to the digest, or finish the digest. Returns the
        units of work used.
        """
        assert self._current is not None
        index, frozen, content = self._current
        taken = frozen.read()
        if taken is not None:
            content.add(taken)
            size_bytes = sum(map(len, taken.records)) if isinstance(taken, RecordsSlice) else 0
            return work_of(SEEK_WORK + slice_work(taken), size_bytes)

        frozen.release()
        self._current = None
        digest = self._digests[index]
        digest.value = content.finish(index, frozen.level)
        digest.keys_count = content.keys_count
        return 1

    def abandon(self) -> None:
        """Drop an unfinished digest, because the store is needed for something else."""
        if self._current is not None:
            self._current.frozen.release()
            del self._digests[self._current.index]
            self._current = None

    def skip_to(self, index: Index) -> None:
        """Drop the requested digests below `index` that have not begun, because a snapshot has
        moved the store past their log indexes.
        """
        for skipped in [each for each in self._digests if each < index]:
            if not self._digests[skipped].has_begun:
                del self._digests[skipped]
        self._find_next()

    def _drop_forgotten(self, now_us: int) -> None:
        """Drop the digests that no client asks for any more."""
        for index, digest in list(self._digests.items()):
            is_current = self._current is not None and self._current.index == index
            if now_us - digest.asked_us >= DIGEST_TIMEOUT_US and not is_current:
                del self._digests[index]
        self._find_next()

    def _find_next(self) -> None:
        waiting = [index for index, digest in self._digests.items() if not digest.has_begun]
        self.next_index = min(waiting, default=None)
