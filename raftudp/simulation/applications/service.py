"""Simulates an application that uses a job queue and a counter. Runs its producers and workers, and
injects faults into their processes.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from random import Random
from typing import Any, Final

from raftudp.client.queues.async_queue import AsyncJob, AsyncJobQueue
from raftudp.client.queues.queue_keys import QueueKeys
from raftudp.errors import ClientError, JobLost, NotDone
from raftudp.simulation.applications.answer_faults import AnswerFaults
from raftudp.simulation.applications.client_process import ClientProcess
from raftudp.simulation.applications.records import (
    COUNTER,
    QUEUE,
    RESULTS,
    RUNNING,
    WAITING,
    CounterMethod,
    JobKind,
    Records,
)
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallerEnvironment, SimulatedCaller
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.servers.pods import Pods

CONCURRENCIES: Final = (1, 1, 3)
"""The number of jobs that a worker process runs at once, with one item for each worker."""
PRODUCERS: Final = 2
ATTEMPTS: Final = 3
TTLS_S: Final = (1, 3, 10)
RETRY_DELAY_S: Final = 1
BURST: Final = 6
ADDITIONS_IN_A_ROW: Final = 30
JOB_S_MAXIMUM: Final = 0.4
INTERVAL_S_MAXIMUM: Final = 1.2
"""The longest pause of a producer before it adds more jobs to the queue, or adds to the counter
again.
"""
FAULT_INTERVAL_US_MAXIMUM: Final = 4_000_000
_KINDS: Final = (*JobKind, *2 * (JobKind.FINISHES, JobKind.RETURNS))

type _Program = Callable[[ClientProcess], Coroutine[Any, Any, None]]


class Ending(Enum):
    """How a worker ends."""

    KILL = auto()
    CANCEL = auto()
    STOP = auto()
    """The worker stops gracefully: its running jobs may finish."""


def _report(violation: Violation) -> None:
    raise violation


class Service:
    """The workers and producers of one run. It does nothing until `start`."""

    def __init__(
        self,
        *,
        schedule: EventQueue,
        random: Random,
        checks: Checks,
        pods: Pods,
        callers: dict[str, SimulatedCaller],
        new_environment: Callable[[], CallerEnvironment],
        are_claims_exclusive: Callable[[], bool],
    ) -> None:
        """Create the service. Its processes add themselves to `callers` to receive messages."""
        self._schedule = schedule
        self._random = random
        self._checks = checks
        self._pods = pods
        self._callers = callers
        self._new_environment = new_environment
        self._are_claims_exclusive = are_claims_exclusive

        self._ttl_s = 0
        self._processes: list[ClientProcess] = []
        self._producers: list[ClientProcess] = []
        self._is_producing = self._has_faults = False
        self._queues: dict[ClientProcess, AsyncJobQueue[str]] = {}
        self._jobs = 0
        self._answer_faults = AnswerFaults(random, pods)

        self.records = Records()
        self.workers: dict[ClientProcess, int] = {}
        """The current worker processes, each with the number of jobs that it runs at once."""
        self.holds_jobs = False
        """Whether all running jobs are kept from finishing. Their functions wait until the flag is
        cleared.
        """
        self.held_job: str | None = None
        """The ID of a single job that is kept from finishing, as `holds_jobs` does for all. None
        if no job is held.
        """
        self.running: dict[AsyncJob[str], ClientProcess] = {}
        """Maps each job that is running now to its worker process, in the order in which the jobs
        started.
        """

    # ---- processes

    def start(self, ttl_s: int) -> None:
        """Start the workers and the producers."""
        self._ttl_s = ttl_s
        for concurrency in CONCURRENCIES:
            self._start_worker(concurrency)
        self.start_producers()

    def _start_worker(self, concurrency: int) -> None:
        worker = self._start("worker", partial(self._work, concurrency))
        self.workers[worker] = concurrency

    def end_worker(self, worker: ClientProcess, ending: Ending) -> None:
        """End a worker, and start another one."""
        if ending is Ending.STOP and worker in self._queues:
            worker.call_soon(self._queues[worker].stop)
        elif ending is Ending.CANCEL:
            worker.cancel()
        else:
            worker.kill()
        self._replace(worker)

    def _replace(self, worker: ClientProcess) -> None:
        if worker in self.workers:
            self._start_worker(self.workers.pop(worker))

    def start_producers(self) -> None:
        """Start the processes that add jobs and change the counter until `stop_producers`."""
        self._is_producing = True
        self._producers = [self._start("producer", self._produce) for _ in range(PRODUCERS)]

    def stop_producers(self) -> None:
        """Tell the producers to end after their present calls."""
        self._is_producing = False

    def _start(self, role: str, program: _Program) -> ClientProcess:
        name = f"{role}-{len(self._processes)}"
        environment = self._new_environment()
        process = ClientProcess(name, environment, self._callers, self._answer_faults, program)
        self._processes.append(process)
        return process

    def pause_workers(self, duration_us: int) -> None:
        """Pause all worker processes for `duration_us`. A duration of 0 ends the pause."""
        for worker in self.workers:
            worker.pause(duration_us)

    def disturb_answers(self) -> None:
        """Delay and duplicate some answers, and drop some receipts at the replicas, until `heal`.
        Also starts a producer that increments the counter with one request at a time.
        """
        self._answer_faults.start()
        self._producers.append(self._start("producer", partial(self._repeat, self._add_in_a_row)))

    def start_with_faults(self) -> None:
        """Start the workers and producers, and kill, stop or pause workers at random times until
        `heal`. In half of the runs, also call `disturb_answers`.
        """
        self.start(self._random.choice(TTLS_S))
        if self._random.random() < 0.5:
            self.disturb_answers()
        self._has_faults = True
        self._disturb_later()

    def _disturb_later(self) -> None:
        self._schedule.after(self._random.randrange(FAULT_INTERVAL_US_MAXIMUM), self._disturb)

    def _disturb(self) -> None:
        if not self._has_faults:
            return
        worker = self._random.choice(list(self.workers))
        if self._random.random() < 0.5:
            worker.pause(self._random.randrange(2 * self._ttl_s * MILLION))
        else:
            self.end_worker(worker, self._random.choice(tuple(Ending)))
        self._disturb_later()

    def heal(self) -> None:
        """Stop injecting faults, and stop the producers.

        The workers are deliberately not restarted. A restart would replace a worker's lease and so
        release its job claims, which would hide a claim that the worker has leaked.
        """
        self._has_faults = False
        self._answer_faults.stop()
        self.stop_producers()

    @property
    def unsettled(self) -> str | None:
        """A description of the producers or jobs that keep the run from ending, or None."""
        if any(one.is_alive for one in self._producers):
            return "a producer has not ended"
        if not (self.workers and self._pods.running()):
            return None

        latest = max(self._pods.running(), key=lambda one: one.replica.last_applied)
        keys = [key for key, _ in latest.state_machine.store.records.items()]
        jobs = [key for key in keys if key.startswith((WAITING, RUNNING))]
        return f"the jobs {jobs} are left to {list(self.workers)}" if jobs else None

    def end_all(self) -> None:
        """End all programs, because the run is over."""
        for process in self._processes:
            process.kill()

    # ---- the programs

    def _queue(self, process: ClientProcess) -> AsyncJobQueue[str]:
        keys: QueueKeys[str] = QueueKeys(
            process.client,
            QUEUE,
            str,
            attempts=ATTEMPTS,
            retry_delay=RETRY_DELAY_S,
            ttl=self._ttl_s,
            surroundings=process.surroundings,
        )
        return AsyncJobQueue(keys, str)

    def _is_of_lost_cluster(self, process: ClientProcess) -> bool:
        marked = self._checks.epoch_records[-1].cluster.cluster_id
        return process.client.cluster_id not in (None, marked)

    async def _work(self, concurrency: int, process: ClientProcess) -> None:
        queue = self._queues[process] = self._queue(process)
        try:
            await queue.work(partial(self._run_job, process), concurrency=concurrency)
        except ClientError as error:
            if process.is_alive and not self._is_of_lost_cluster(process):
                raise Violation("worker", f"`work` of {process} has raised {error!r}") from error
            if process.is_alive:
                self._schedule.after(0, self._replace, process)

    async def _run_job(self, process: ClientProcess, job: AsyncJob[str]) -> None:
        name = job.value
        kind = JobKind(job.value.partition("-")[0])
        self._check_alone(job)

        self.running[job] = process
        try:
            await asyncio.sleep(process.random.uniform(0, JOB_S_MAXIMUM))
            while self.holds_jobs or job.id == self.held_job:
                await asyncio.sleep(JOB_S_MAXIMUM)
        finally:
            del self.running[job]

        if kind is JobKind.FAILS or (kind is JobKind.FAILS_ONCE and job.attempt == 1):
            raise RuntimeError("this job fails")
        if kind is JobKind.RETURNS:
            self.records.returned.add(name)
        elif await job.finish(put={RESULTS + name.encode(): process.name}):
            self.records.finished.append(name)

    def _check_alone(self, job: AsyncJob[str]) -> None:
        """Check that no two attempts of a job have a valid claim at once. An earlier attempt may
        still run, but its `check` must raise.
        """
        for other in self.running:
            if other.id == job.id and self._are_claims_exclusive():
                with suppress(JobLost):
                    job.check()
                    other.check()
                    # The worker would take an exception for a failure of the job.
                    self._schedule.after(0, _report, Violation("overlap", f"{job} and {other}"))

    async def _produce(self, process: ClientProcess) -> None:
        calls = (self._put_jobs, self._add_twice)
        repetitions = [self._repeat(call, process) for call in calls]
        await asyncio.gather(*repetitions)

    async def _repeat(self, call: _Program, process: ClientProcess) -> None:
        while self._is_producing:
            await call(process)
            if self._is_of_lost_cluster(process):
                process.client.begin_anew()
            await asyncio.sleep(process.random.uniform(0, INTERVAL_S_MAXIMUM))

    async def _put_jobs(self, process: ClientProcess) -> None:
        """Add one job or a burst of jobs to the queue. A burst exercises the case in which a worker
        reads several jobs at once and then claims them in turn.
        """
        count = process.random.choice((1, 1, 1, 1, BURST))
        puts = [self._put_job(process) for _ in range(count)]
        await asyncio.gather(*puts)

    async def _put_job(self, process: ClientProcess) -> None:
        self._jobs += 1
        name = f"{process.random.choice(_KINDS)}-{self._jobs}"
        with suppress(ClientError):
            await self._queue(process).put(name)
            self.records.acknowledged.append(name)

    async def _add_twice(self, process: ClientProcess) -> None:
        """Add to the counter with two concurrent calls, which often conflict."""
        await asyncio.gather(self._add(process), self._add(process))

    async def _add_in_a_row(self, process: ClientProcess) -> None:
        """Increment the counter many times in sequence. This exercises the client's fast path,
        which is used only with one request at a time.
        """
        for _ in range(ADDITIONS_IN_A_ROW):
            if self._is_producing:
                await self._add(process, CounterMethod.INCREMENT)

    async def _add(self, process: ClientProcess, method: CounterMethod | None = None) -> None:
        """Add to the counter with `method`, or with a random one."""
        if method is None:
            method = process.random.choice(tuple(CounterMethod))
        client = process.client
        amount, addition = self.records.begin_addition(method)

        def add_amount(old: bytes | None) -> bytes:
            number = int(old or 0)
            return b"%d" % (number + amount)

        try:
            if method is CounterMethod.INCREMENT:
                addition.note_result(await client.increment(COUNTER, amount))
            else:
                item = await client.update(COUNTER, add_amount)
                assert item is not None, "the function has returned a value"
                addition.note_result(int(item.value))
        except NotDone:
            addition.note_refusal(client.cluster)
        except ClientError:
            pass  # the outcome is unknown
