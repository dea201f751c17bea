"""Only the valid claim ends a job, also if a transaction of the queue arrives late or twice."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Any
from unittest import mock

import pytest

from raftudp.client.queues.async_queue import AsyncJob
from raftudp.client.queues.queue_keys import JobClaim, JobOffer, QueueKeys
from raftudp.client.queues.worker_group import WorkerGroup
from raftudp.core.store.commands import Transaction
from raftudp.core.store.keys.commands import Failure, Receipt, Txn
from raftudp.errors import InvalidRequest, JobLost, NoAnswer, NotDone, OutcomeUnknown
from tests.in_memory_async_client import InMemoryAsyncClient, failing, no_fault
from tests.in_memory_cluster import one_replica


class TwoJobs:
    """A queue whose job `a` is claimed, and whose job `b` waits."""

    def __init__(self, runner: asyncio.Runner) -> None:
        self.run = runner.run
        self.client = InMemoryAsyncClient(one_replica(), 60)
        self.queue, self.queue_with_delay = (
            QueueKeys(self.client, "q", str, attempts=3, retry_delay=delay, ttl=60)
            for delay in (0, 60)
        )
        self.lease = self.run(self.client.grant_lease(60)).id
        self.first = self.add(b"a")
        self.next = self.add(b"b")
        self.claim = self.run(self.queue.claim(self.first))

    def add(self, name: bytes) -> JobOffer:
        key = self.queue.waiting + name
        revision = self.run(self.client.put(key, name)).revision
        return self.queue.offer_waiting(key, name, revision, self.lease)

    def offer_again(self) -> JobOffer:
        (job,) = self.run(self.queue.read([b"q/running/a"]))
        return self.queue.offer_again(job, self.lease)

    def job(self, left_s: int = 60) -> AsyncJob[str]:
        """What the function of a worker gets, which believes that its lease has `left_s` left."""
        return AsyncJob(self.queue, self.claim, mock.Mock(left_s=left_s), WorkerGroup())

    def expire(self) -> None:
        self.run(self.client.delete("q/claims/a"))

    def before_next_transaction(self, change: Callable[[], Awaitable[object]]) -> None:
        """Let another caller act between the reads of a call and its transaction."""

        async def overtake(operation: object) -> None:
            if isinstance(operation, Txn):
                self.client.before = no_fault
                await change()

        self.client.before = overtake

    def contents(self) -> list[Any]:
        return list(self.run(self.client.list("q/")))

    def keys(self) -> set[str]:
        return {item.key.decode().removeprefix("q/") for item in self.contents()}


@pytest.fixture
def jobs() -> Iterator[TwoJobs]:
    with asyncio.Runner() as runner:
        jobs = TwoJobs(runner)
        yield jobs
        runner.run(jobs.client.close())


ENDINGS: dict[str, Callable[[TwoJobs, JobClaim], Awaitable[Any]]] = {
    "remove": lambda jobs, claim: jobs.queue.remove(claim, None, None),
    "take next": lambda jobs, claim: jobs.queue.remove(claim, jobs.next, None),
    "become idle": lambda jobs, claim: jobs.queue.remove(claim, None, jobs.lease),
    "put aside": lambda jobs, claim: jobs.queue.put_aside(claim, "why"),
    "give back": lambda jobs, claim: jobs.queue.give_back(claim, 60),
    "retry": lambda jobs, claim: jobs.queue.postpone(claim),
    "retry later": lambda jobs, claim: jobs.queue_with_delay.postpone(claim),
}


@pytest.mark.parametrize("name", ENDINGS)
def test_only_the_latest_claim_can_end_a_job(jobs: TwoJobs, name: str) -> None:
    jobs.expire()
    assert jobs.run(jobs.queue.is_untouched(jobs.claim, 60))
    latest = jobs.run(jobs.queue.claim(jobs.offer_again()))
    assert latest.attempt == 2 and not jobs.run(jobs.queue.is_untouched(jobs.claim, 60))
    before = jobs.contents()
    refused = (False, (False, None))
    for lost in (jobs.claim, jobs.claim._replace(has_expired=True)):
        assert jobs.run(ENDINGS[name](jobs, lost)) in refused
        assert jobs.contents() == before
    assert jobs.run(ENDINGS[name](jobs, latest)) not in refused
    assert jobs.client.replicas.value(b"q/claims/a") != latest.token


def test_a_repeated_request_finds_its_own_claim(jobs: TwoJobs) -> None:
    assert jobs.run(jobs.queue.claim(jobs.first)).token == jobs.claim.token
    for _ in range(2):
        is_removed, following = jobs.run(jobs.queue.remove(jobs.claim, jobs.next, None))
        assert is_removed and following.token == jobs.next.claim.token
        assert jobs.keys() == {"claims/b", "running/b"}


def test_a_job_is_removed_although_the_next_one_is_gone(jobs: TwoJobs) -> None:
    jobs.run(jobs.client.delete("q/waiting/b"))
    assert jobs.run(jobs.queue.remove(jobs.claim, jobs.next, None)) == (True, None)
    assert not jobs.keys()


def test_an_outdated_offer_claims_nothing(jobs: TwoJobs) -> None:
    outdated = jobs.offer_again()
    assert jobs.run(jobs.queue.claim(outdated)) is None  # the job has a claim
    jobs.expire()
    assert jobs.run(jobs.queue.claim(jobs.offer_again()))
    jobs.expire()
    assert jobs.run(jobs.queue.claim(outdated)) is None  # it has had another attempt


def test_jobs_with_one_name_do_not_overwrite_each_other(jobs: TwoJobs) -> None:
    second = jobs.add(b"a")
    assert not jobs.run(jobs.queue.give_back(jobs.claim, 60))
    jobs.expire()
    assert jobs.run(jobs.queue.claim(second)) is None
    assert jobs.run(jobs.queue.put_aside(jobs.claim._replace(has_expired=True), "why"))
    assert not jobs.run(jobs.queue.retry("a", None))
    assert jobs.keys() >= {"waiting/a", "failed/a"}


@pytest.mark.parametrize(
    ("is_retried", "failed"),
    [(True, None), (True, b"a"), (False, None), (False, b"corrected")],
    ids=["finished", "failed again", "deleted", "corrected"],
)
def test_a_late_retry_leaves_a_changed_job_alone(
    jobs: TwoJobs, is_retried: bool, failed: bytes | None
) -> None:
    """Another caller retries, deletes or corrects the failed job after this one has read it."""

    async def change() -> None:
        if is_retried:
            assert await jobs.queue.retry("a", None)
            await jobs.client.delete("q/waiting/a")

        if failed is None:
            await jobs.client.delete("q/failed/a")
        else:
            await jobs.client.put("q/failed/a", failed)

    assert jobs.run(jobs.queue.put_aside(jobs.claim, "why"))
    jobs.before_next_transaction(change)

    assert not jobs.run(jobs.queue.retry("a", None))
    assert jobs.client.replicas.value(b"q/waiting/a") is None
    assert jobs.client.replicas.value(b"q/failed/a") == failed


def test_a_job_that_fails_during_a_clean_up_keeps_its_reason(jobs: TwoJobs) -> None:
    """Both records are left over from deleted jobs, and a new job has the ID of one of them."""
    jobs.run(jobs.client.transact(put={"q/why-failed/a": "old", "q/why-failed/gone": "old"}))
    jobs.before_next_transaction(lambda: jobs.queue.put_aside(jobs.claim, "why"))

    jobs.run(jobs.queue.drop_old_records())

    assert [failure.reason for failure in jobs.run(jobs.queue.failures(None, None))] == ["why"]
    assert jobs.client.replicas.value(b"q/why-failed/gone") is None


def test_a_job_is_finished_once(jobs: TwoJobs) -> None:
    job = jobs.job()
    assert jobs.run(job.finish())
    with pytest.raises(InvalidRequest, match="finished already"):
        jobs.run(job.finish())


def test_a_job_whose_claim_was_deleted_is_not_finished(jobs: TwoJobs) -> None:
    jobs.expire()
    with pytest.raises(JobLost):
        jobs.run(jobs.job().finish(put={"q/result": "1"}))
    assert jobs.keys() == {"running/a", "waiting/b"}


def test_a_removal_with_a_time_to_live_differs_in_nothing_else(jobs: TwoJobs) -> None:
    plain = jobs.queue.removal(jobs.claim, Txn())
    assert jobs.queue.removal(jobs.claim, Txn(ttl_ms=5_000)) == plain._replace(ttl_ms=5_000)


LOCK = {"raftudp/lock/night": "1 ada"}
"""A lock's key with its value, which is also its condition."""


@pytest.mark.parametrize("has_expired", [False, True])
def test_a_job_is_finished_under_a_lock(jobs: TwoJobs, has_expired: bool) -> None:
    jobs.run(jobs.client.transact(put=LOCK))
    job = jobs.job(left_s=0 if has_expired else 60)
    if has_expired:
        jobs.expire()

    assert jobs.run(job.finish(LOCK, {"q/result": "1"}, ttl=600))

    assert jobs.keys() == {"result", "waiting/b"}
    assert jobs.client.replicas.ttl_s(b"q/result") == 600


def test_a_job_whose_lock_is_lost_can_still_be_finished_without_it(jobs: TwoJobs) -> None:
    job = jobs.job()
    before = jobs.contents()

    assert not jobs.run(job.finish(LOCK, {"q/result": "1"}, ttl=600))

    assert jobs.contents() == before
    assert jobs.run(job.finish())


@pytest.mark.parametrize("left_s", [0, 60])
@pytest.mark.parametrize("is_after_read", [False, True])
def test_a_lock_does_not_replace_the_claim(jobs: TwoJobs, left_s: int, is_after_read: bool) -> None:
    jobs.run(jobs.client.transact(put=LOCK))
    offer = jobs.offer_again()

    async def take_over(operation: object) -> None:
        if isinstance(operation, Transaction) or not is_after_read:
            jobs.client.before = no_fault
            await jobs.client.delete("q/claims/a")
            assert await jobs.queue.claim(offer)

    jobs.client.before = take_over
    with pytest.raises(JobLost):
        jobs.run(jobs.job(left_s).finish(LOCK, {"q/result": "1"}, ttl=600))

    assert jobs.keys() == {"claims/a", "running/a", "waiting/b"}


def test_a_finish_under_a_lock_notices_a_claim_that_has_just_ended(jobs: TwoJobs) -> None:
    """The claim ends after the read, and no other worker has taken the job yet."""
    jobs.run(jobs.client.transact(put=LOCK))

    async def end_claim(operation: object) -> None:
        if isinstance(operation, Transaction):
            jobs.client.before = no_fault
            await jobs.client.delete("q/claims/a")

    jobs.client.before = end_claim
    with pytest.raises(JobLost):
        jobs.run(jobs.job().finish(LOCK, {"q/result": "1"}, ttl=600))

    assert jobs.keys() == {"running/a", "waiting/b"}


PARTLY_TIMED: dict[str, Any] = {"put": {"q/result": "", "q/total": ""}, "ttl": {"q/result": 600}}


def test_different_times_do_not_replace_the_claim(jobs: TwoJobs) -> None:
    offer = jobs.offer_again()
    jobs.expire()
    assert jobs.run(jobs.queue.claim(offer))

    with pytest.raises(JobLost):
        jobs.run(jobs.job().finish(**PARTLY_TIMED))

    assert jobs.keys() == {"claims/a", "running/a", "waiting/b"}


def test_the_requests_of_a_finish_share_its_timeout(jobs: TwoJobs) -> None:
    clock = mock.Mock(return_value=0.0)

    async def take_long(_operation: object) -> None:
        clock.return_value += 6

    jobs.client.after = take_long
    with (
        mock.patch.object(jobs.queue.state.waits, "now_s", clock),
        pytest.raises(NotDone, match="timeout ended before the job 'a'"),
    ):
        jobs.run(jobs.job().finish(**PARTLY_TIMED, timeout=5))

    assert jobs.client.replicas.value(b"q/result") is None


def test_a_finish_whose_read_gets_no_answer_is_not_done(jobs: TwoJobs) -> None:
    jobs.client.before = failing(NoAnswer("no server answered", "silent"), lambda _: True)

    with pytest.raises(NotDone, match="not done: no server answered"):
        jobs.run(jobs.job().finish(**PARTLY_TIMED))


def test_a_finish_neither_changes_a_lock_nor_takes_a_lease_under_it(jobs: TwoJobs) -> None:
    jobs.run(jobs.client.transact(put=LOCK))
    before = jobs.contents()

    for options in ({"put": LOCK}, {"delete": list(LOCK)}, {"lease": jobs.lease}):
        with pytest.raises(InvalidRequest, match="such as locks"):
            jobs.run(jobs.job().finish(LOCK, **options))

    assert jobs.contents() == before


def test_a_finish_whose_receipt_is_forgotten_is_unknown(jobs: TwoJobs) -> None:
    jobs.client.replicas.leader().state.keyspace.receipt_at = lambda _: Receipt(
        Failure.FORGOTTEN, 0, 0
    )
    with pytest.raises(OutcomeUnknown):
        jobs.run(jobs.job().finish())


def test_a_job_whose_finish_is_refused_is_kept(jobs: TwoJobs, caplog: Any) -> None:
    async def finish(job: AsyncJob[str]) -> None:
        await job.finish(expect={"absent": "1"})

    queue = jobs.client.queue("other", str, attempts=2, retry_delay=0)
    jobs.run(queue.put("a"))
    jobs.run(queue.work(finish, until_empty=True))
    assert jobs.run(queue.counts()) == (0, 0, 1)
    assert "put aside: its call of `finish` did not succeed" in caplog.text


def test_only_a_claim_that_cannot_expire_is_dropped(jobs: TwoJobs) -> None:
    async def claim_first(operation: object) -> None:
        if isinstance(operation, Txn):
            jobs.client.before = no_fault
            await jobs.client.put("q/claims/taken", "new", lease=jobs.lease)

    jobs.run(jobs.client.put("q/claims/delayed", "delay", ttl=60))
    jobs.run(jobs.client.transact(put={"q/claims/endless": "old", "q/claims/taken": "old"}))
    before = jobs.keys()
    jobs.client.before = claim_first
    jobs.run(jobs.queue.drop_endless_claims(0))
    assert before - jobs.keys() == {"claims/endless"}
