"""Schedules for a queue and a counter: failing workers, late messages, restores and recoveries."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from raftudp.core.store.keys.commands import DeleteRange, Txn
from raftudp.core.store.restores.commands import LeaseRule, Source
from raftudp.formats.encoding.records import decode_command
from raftudp.formats.wire.admin_messages import OpenForRestore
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
from raftudp.simulation.schedules.restore_schedules import RestoreWorld
from raftudp.simulation.users.operators import Operator, init_after_total_loss, recovery
from raftudp.simulation.world import RunResult


class ServiceWorld(RestoreWorld):
    """A cluster in which only the service writes."""

    def __init__(self, seed: int, ttl_s: int) -> None:
        super().__init__(seed, is_in_use=False)
        self.reader.end()
        self.service.start(ttl_s)

    def wait_for_job(self) -> ClientProcess:
        """Let time pass until a worker begins a job that will call `finish`. Returns the worker."""
        running = self.service.running
        earlier = {*running}

        def workers() -> list[ClientProcess]:
            new = [job for job in running if job not in earlier]
            return [running[job] for job in new if job.value.startswith(JobKind.FINISHES)]

        self.run_until(lambda: bool(workers()), step_us=1_000)
        return workers()[0]

    @contextmanager
    def all_busy(self) -> Iterator[None]:
        """Each worker process has a claim during this block."""
        service = self.service
        service.holds_jobs = True
        self.run_until(lambda: {*service.running.values()} >= {*service.workers}, step_us=10_000)
        yield
        service.holds_jobs = False

    def back_up(self) -> SimulatedBackup:
        """Make a backup that has claims of all workers."""
        with self.all_busy():
            command = self.restores.run(BackupCommand)
            self.wait_for_commands()
        return command.fetched[-1]

    def drain(self) -> None:
        """Add no further job, and wait until the workers have finished or put aside all."""
        self.service.stop_producers()
        try:
            self.run_until(lambda: not self.service.unsettled, step_us=50_000)
        except Stuck:
            raise Stuck(self.service.unsettled) from None

    @contextmanager
    def unnoticed(self, is_so: bool) -> Iterator[None]:
        """If so, the workers stand still in this block. Then no replica tells them of a loss."""
        self.service.pause_workers(is_so * 60 * MILLION)
        yield
        self.service.pause_workers(0)

    def wait_for_operators(self) -> None:
        """Let time pass until `init` or `recover` has ended."""
        self.run_until(lambda: not self.administrators.running, step_us=10_000)

    def replace_cluster(self) -> Operator:
        """All replicas lose their data. Start to create a new cluster at the same addresses."""
        assert self.checks.newest is not None, "the cluster was created"
        lost = self.checks.newest.cluster.cluster_id
        for process in self.pods.running():
            process.wipe()
        self.run_s(1)
        return self.start_operator(init_after_total_loss(self.names, lost))

    @contextmanager
    def undoing(self, *, is_idle: bool) -> Iterator[None]:
        """The service works on, and then the block undoes that. With `is_idle`, the workers have
        nothing to do meanwhile, and must then empty the queue before a new job wakes them.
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
    """During their jobs, workers are ended, and paused for longer than their `ttl`."""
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
    """Answers are late, repeated and forgotten."""
    with ServiceWorld(seed, ttl_s=3) as world:
        world.service.disturb_answers()
        world.run_until(lambda: len(world.service.records.additions) >= 100, step_us=10_000)
        world.service.heal()
        return world.result()


def late_removal(seed: int) -> RunResult:
    """A worker removes its job and claims the next one. That request arrives when the worker's
    lease has expired, and others have taken both jobs.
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
        world.network.intercept = hold
        world.run_until(lambda: bool(held), step_us=10_000)
        service.stop_producers()
        running, waiting = _job_and_next(held[0].packet)
        job_id = running.removeprefix(RUNNING)
        service.held_job, get = job_id.decode(), world.leader.state_machine.get
        world.run_until(
            lambda: not get(waiting) and any(job.id == service.held_job for job in service.running),
            step_us=10_000,
        )
        claim = get(CLAIMS + job_id)
        world.network.intercept = None
        world.network.deliver_soon(held[:1])
        world.run_s(1)
        if not get(running) or get(CLAIMS + job_id) != claim:
            raise Violation("claim", f"{held[0].source} has ended another worker's {claim}")
        service.held_job = ""
        return world.result()


def _job_and_next(packet: object) -> tuple[bytes, ...]:
    """The keys of both jobs, if the packet removes one and claims another."""
    request = packet.request.request if isinstance(packet, RequestPacket) else None
    for command in request.commands if isinstance(request, Write) else ():
        if isinstance(txn := decode_command(command).operation, Txn):
            deleted = sorted(part.key for part in txn.parts() if isinstance(part, DeleteRange))
            jobs = tuple(key for key in deleted if key.startswith((RUNNING, WAITING)))
            if len(jobs) == 2:
                return jobs
    return ()


def restore_in_place(seed: int, leases: LeaseRule | None, *, is_idle: bool) -> RunResult:
    """A backup brings back jobs that were running. The leases of their workers still live."""
    with ServiceWorld(seed, ttl_s=3) as world:
        backup = world.back_up()
        with world.undoing(is_idle=is_idle):
            world.restore(backup, leases)
        return world.result()


def restore_into_new_replicas(
    seed: int, leases: LeaseRule | None, *, is_idle: bool, is_unnoticed: bool = False
) -> RunResult:
    """All replicas are lost, and a restore creates a new cluster."""
    with ServiceWorld(seed, ttl_s=3) as world:
        backup = world.back_up()
        with world.undoing(is_idle=is_idle), world.unnoticed(is_unnoticed):
            world.replace_cluster().opening = OpenForRestore
            world.wait_for_operators()
            world.restore(backup, leases)
        return world.result()


def restore_of_other_data(seed: int, source: Source) -> RunResult:
    """A file without the queue and the counter is restored while jobs run."""
    with ServiceWorld(seed, ttl_s=3) as world:
        with world.undoing(is_idle=False):
            world.restore(world.restores.file_from(source))
        return world.result()


def empty_new_cluster(seed: int, *, is_idle: bool, is_unnoticed: bool = False) -> RunResult:
    """All replicas are lost, and `init` creates a new cluster."""
    with ServiceWorld(seed, ttl_s=3) as world:
        with world.undoing(is_idle=is_idle), world.unnoticed(is_unnoticed):
            world.replace_cluster()
            world.wait_for_operators()
        return world.result()


def recovery_of_a_stale_replica(seed: int, *, is_idle: bool, is_quick: bool) -> RunResult:
    """Only a replica survives that was cut off while jobs ran. With `is_quick`, the workers get no
    error, and keep their leases.
    """
    with ServiceWorld(seed, ttl_s=10 if is_quick else 1) as world:
        survivor = next(one for one in world.pods.running() if one is not world.leader)
        with world.all_busy():
            committed = len(world.checks.committed)
            world.run_until(lambda: survivor.replica.last_applied >= committed)
            world.isolate(survivor.name)
        with world.undoing(is_idle=is_idle), world.unnoticed(is_quick):
            for process in world.pods.running():
                if process is not survivor:
                    process.wipe()
            world.network.mend()
            world.run_s(2)
            world.start_operator(recovery(world.names, survivor.name, ()))
            world.wait_for_operators()
        return world.result()


def restore_of_claims(seed: int) -> RunResult:
    """A restore brings back claims, with the leases of workers that are idle by then."""
    return restore_in_place(seed, LeaseRule.BACKUP, is_idle=True)
