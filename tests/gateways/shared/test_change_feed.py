"""A feed reads changes once for all its readers, and never waits for one."""

import asyncio
from collections.abc import Callable

import pytest

from raftudp.client.results import Changes
from raftudp.core.store.keys.changes import KeyChange
from raftudp.core.store.keys.revisions import STEP
from raftudp.errors import NoAnswer
from raftudp.gateways.shared.change_feed import LATE_BATCHES_MAXIMUM, Batch, ChangeFeed, FeedReader
from raftudp.gateways.shared.turns import ITERATION_WORK, Share, SlicedTurns, Turns
from tests.ready_tasks import settle


class Replicas:
    """In place of a watch at the replicas."""

    def __init__(self) -> None:
        self.answers: asyncio.Queue[Changes | NoAnswer] = asyncio.Queue()

    def change(self, *revisions: int, key: bytes = b"a", more: bool = False) -> None:
        changes = tuple(KeyChange(key, b"", revision) for revision in revisions)
        self.answers.put_nowait(Changes(changes, revisions[-1], more))

    async def read(self, **_: bool) -> Changes:
        if isinstance(answer := await self.answers.get(), NoAnswer):
            raise answer
        return answer


class Reader(FeedReader):
    """Of the key `a`."""

    def __init__(self, feed: ChangeFeed, revision: int) -> None:
        super().__init__(feed, (b"a", b""), revision)
        self.replicas = Replicas()
        self.has_room = True
        self.batches: list[Batch] = []
        self.got: list[int] = []

    async def read(self) -> None:
        self.take_own(Batch.of(await self.replicas.read()))

    def has_room_for(self, _batch: Batch) -> bool:
        return self.has_room

    def post(self, batch: Batch, after: int) -> None:
        self.batches.append(batch)
        self.got += [change.revision for change in batch.changes if change.revision > after]

    def catch_up(self) -> None:
        assert not self.is_in_feed


def started(
    count: int, pause_s: Callable[[Changes], float] | None = None
) -> tuple[Replicas, ChangeFeed, list[Reader]]:
    """A feed with readers at the revision 1."""
    replicas = Replicas()
    feed = ChangeFeed(lambda _: replicas, Share(Turns()), pause_s)
    readers = [Reader(feed, 1) for _ in range(count)]
    assert all(reader.join(1) for reader in readers)
    return replicas, feed, readers


async def test_a_change_for_many_readers_takes_many_turns() -> None:
    """Meanwhile no reader can join that would miss it."""
    replicas, feed, readers = started(3 * ITERATION_WORK)
    replicas.change(2)
    await asyncio.sleep(0)
    assert (readers[0].revision, readers[-1].revision, feed.revision) == (2, 1, 1)
    assert not Reader(feed, 1).join(1)
    await settle()
    assert readers[-1].revision == feed.revision == 2


@pytest.mark.parametrize("is_behind", [False, True])
async def test_only_a_feed_that_is_not_behind_serves_a_crowd_in_slices(is_behind: bool) -> None:
    """With slices, writers would outrun it, and all its watches and lock queues would lag."""
    replicas = Replicas()
    feed = ChangeFeed(lambda _: replicas, Share(SlicedTurns()))
    readers = [Reader(feed, 1) for _ in range(ITERATION_WORK)]
    assert all(reader.join(1) for reader in readers)

    replicas.change(2, more=is_behind)
    await asyncio.sleep(0)

    assert readers[0].got == [2]
    assert readers[-1].got == ([2] if is_behind else [])


async def test_a_batch_is_encoded_once() -> None:
    """Also if its readers ask while the first one still encodes it."""
    encoded: list[None] = []

    async def encode() -> bytes:
        encoded.append(None)
        await asyncio.sleep(0)
        return b"encoded"

    replicas, _, readers = started(3)
    replicas.change(2)
    await settle()
    sent = await asyncio.gather(*[reader.batches[0].encoded(1, encode) for reader in readers])
    assert (sent, len(encoded)) == ([b"encoded"] * 3, 1)


async def test_a_slow_reader_leaves_and_joins_again() -> None:
    """It gets each change once, although it is first behind the feed and then ahead of it."""
    replicas, _, (slow, fast) = started(2)
    slow.has_room = False
    replicas.change(2, 3)
    await settle()
    slow.has_room = True
    for revisions, has_joined in (((2,), False), ((3, 4), True)):
        slow.replicas.change(*revisions)
        await slow.read()
        assert slow.is_in_feed == has_joined
    replicas.change(4, 5)
    await settle()
    assert slow.got == fast.got == [2, 3, 4, 5]


async def test_a_reader_that_is_far_ahead_does_not_join() -> None:
    """The level has risen. The feed's replica lacks that, and still names changes by log index."""
    replicas, feed, _ = started(1)
    reader = Reader(feed, 1)
    reader.replicas.change(STEP + 2, more=True)
    await reader.read()
    replicas.change(2, 3)
    await settle()
    assert not reader.is_in_feed
    replicas.change(STEP + 5)
    await settle()
    reader.replicas.change(STEP + 3, STEP + 5)
    await reader.read()
    assert reader.got == [STEP + 2, STEP + 3, STEP + 5] and reader.is_in_feed


async def test_a_feed_that_fails_sends_its_readers_away() -> None:
    """They go on after its revision, and the next one that has caught up starts it again."""
    replicas, _, (reader,) = started(1)
    replicas.change(7, key=b"other")
    replicas.answers.put_nowait(NoAnswer("no answer", "silent"))
    await settle()
    assert (reader.is_in_feed, reader.revision, reader.got) == (False, 7, [])
    assert reader.join(7)


@pytest.mark.parametrize("pauses", [False, True])
async def test_a_feed_that_stays_behind_sends_its_readers_away(pauses: bool) -> None:
    """By themselves, they can skip the changes of other keys. A feed with pauses keeps them."""
    replicas, _, (reader,) = started(1, (lambda _: 0) if pauses else None)
    for revision in range(LATE_BATCHES_MAXIMUM + 1):
        assert reader.is_in_feed
        replicas.change(2 + revision, key=b"other", more=True)
        await settle()
    assert reader.is_in_feed == pauses
