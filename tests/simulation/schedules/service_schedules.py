"""Schedules for a queue and a counter: failing workers, late messages and restores."""

from collections.abc import Iterator
from contextlib import contextmanager

from raftudp.core.store.keys.commands import DeleteRange, Txn
from raftudp.core.store.restores.commands import LeaseRule
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.client_messages import Write
from raftudp.simulation.applications.client_process import ClientProcess
from raftudp.simulation.applications.records import CLAIMS, RUNNING, WAITING, JobKind
from raftudp.simulation.applications.service import Ending
from raftudp.simulation.checks.violations import Stuck, Violation
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.network.network import HeldPacket
from raftudp.simulation.network.transport import RequestPacket
from raftudp.simulation.restores.commands import BackupCommand
from raftudp.simulation.restores.files import SimulatedBackup
from raftudp.simulation.results import RunResult
from tests.simulation.schedules.restore_schedules import RestoreWorld


class ServiceWorld(RestoreWorld):
    """A cluster whose only clients are the workers and producers of a job queue and a counter."""

    def __init__(self, seed: int, ttl_s: int) -> None:
        super().__init__(seed, is_in_use=False)
        self.reader.end()
        self.service.start(ttl_s)

    def wait_for_job(self) -> ClientProcess:
        """Let time pass until a worker begins a job that will call `finish`. Returns the worker."""
        running = self.service.running
        earlier = set(running)

        def workers() -> list[ClientProcess]:
            new = [job for job in running if job not in earlier]
            return [running[job] for job in new if job.value.startswith(JobKind.FINISHES)]

        self.run_until(lambda: bool(workers()), step_us=1_000)
        return workers()[0]

    @contextmanager
    def all_busy(self) -> Iterator[None]:
        """Wait until every worker process runs a job, and keep all jobs from finishing during the
        block.
        """
        service = self.service
        service.holds_jobs = True
        self.run_until(
            lambda: set(service.running.values()) >= set(service.workers), step_us=10_000
        )
        yield
        service.holds_jobs = False

    def back_up(self) -> SimulatedBackup:
        """Make a backup while every worker has claimed a job."""
        with self.all_busy():
            command = self.restores.run(BackupCommand)
            self.wait_for_commands()
        return command.fetched[-1]

    def drain(self) -> None:
        """Stop the producers, and run until no job is waiting or running."""
        self.service.stop_producers()
        try:
            self.run_until(lambda: self.service.unsettled is None, step_us=50_000)
        except Stuck:
            raise Stuck(self.service.unsettled) from None

    @contextmanager
    def undoing(self, *, is_idle: bool) -> Iterator[None]:
        """Let the service work before and after a `with` block that rolls its data back, as a
        restore does. With `is_idle`, the queue is emptied before the block, and the workers must
        empty it again afterwards before any new job wakes them.
        """
        self.run_s(1)
        if is_idle:
            self.drain()
        else:
            self.wait_for_job()
        yield
        if is_idle:
            self.drain()
            self.service.start_producers()
        self.run_s(2)

    def result(self) -> RunResult:
        """Let the service and the cluster settle, and check all answers."""
        self.drain()
        self._heal()
        return self._judge()


def failing_workers(seed: int) -> RunResult:
    """Test the job queue with workers that, in the middle of a job, are terminated or are paused
    for longer than their lease's time to live.
    """
    with ServiceWorld(seed, ttl_s=1) as world:
        service = world.service
        for ending in Ending:
            service.end_worker(world.wait_for_job(), ending)
        world.wait_for_job().pause(3 * MILLION)
        world.run_s(4)
        world.wait_for_job()
        world.leader.crash()
        world.run_s(2)
        return world.result()


def disturbed_answers(seed: int) -> RunResult:
    """Run the job queue and the counter while answers are delayed or duplicated, and replicas drop
    the stored results of commands.
    """
    with ServiceWorld(seed, ttl_s=3) as world:
        world.service.disturb_answers()
        world.run_until(lambda: len(world.service.records.additions) >= 100, step_us=10_000)
        world.service.heal()
        return world.result()


def late_removal(seed: int) -> RunResult:
    """Delay the request with which a worker removes its finished job and claims the next job. The
    request arrives after the worker's lease has expired and other workers have taken both jobs.
    """
    with ServiceWorld(seed, ttl_s=1) as world:
        service = world.service
        held: list[HeldPacket] = []

        def hold(source: str, destination: str, packet: object) -> bool:
            is_held = source == held[0].source if held else bool(_job_and_next(packet))
            if is_held:
                held.append(HeldPacket(source, destination, packet))
            return is_held

        with world.all_busy():
            world.run_s(1)  # workers know their next job only if many wait
        world.network.start_intercepting(hold)
        world.run_until(lambda: bool(held), step_us=10_000)
        service.stop_producers()
        running, waiting = _job_and_next(held[0].packet)
        job_id = running.removeprefix(RUNNING)
        service.held_job = job_id.decode()
        get = world.leader.state_machine.get
        world.run_until(
            lambda: not get(waiting) and any(job.id == service.held_job for job in service.running),
            step_us=10_000,
        )
        claim = get(CLAIMS + job_id)
        world.network.stop_intercepting(hold)
        world.network.deliver_soon(held[:1])
        world.run_s(1)
        if not get(running) or get(CLAIMS + job_id) != claim:
            raise Violation("claim", f"{held[0].source} has ended another worker's {claim}")
        service.held_job = None
        return world.result()


def _job_and_next(packet: object) -> tuple[bytes, ...]:
    """The keys of the running job that `packet` removes and of the waiting job that it claims.
    Empty if the packet has no such transaction.
    """
    request = packet.request.request if isinstance(packet, RequestPacket) else None
    if not isinstance(request, Write):
        return ()
    for command in request.commands:
        if isinstance(txn := decode_command(command).operation, Txn):
            deleted = sorted(part.key for part in txn.parts() if isinstance(part, DeleteRange))
            jobs = tuple(key for key in deleted if key.startswith((RUNNING, WAITING)))
            if len(jobs) == 2:
                return jobs
    return ()


def restore_in_place(seed: int, leases: LeaseRule | None, *, is_idle: bool) -> RunResult:
    """Restore a backup that brings back running jobs, while the leases of their workers still
    exist.
    """
    with ServiceWorld(seed, ttl_s=3) as world:
        backup = world.back_up()
        with world.undoing(is_idle=is_idle):
            world.restore(backup, leases)
        return world.result()


def restore_of_claims(seed: int) -> RunResult:
    """Test a restore that brings back claims on jobs, attached to the leases of workers that have
    since become idle.
    """
    return restore_in_place(seed, LeaseRule.BACKUP, is_idle=True)
