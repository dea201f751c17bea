"""What happens in a run: rounds of administration and faults, in an order that the seed gives."""

import random
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager

from tests.suites.integration.released_version import released_source, stop
from tests.suites.programs.soak.faults import FAULTS, OUTAGES, Victims, pause_servers
from tests.suites.programs.soak.installation import Installation
from tests.suites.programs.soak.program import Program
from tests.suites.programs.soak.report import PROGRESS_S

FAULT_S = (0.5, 3.0)
LONG_FAULT_S = (8.0, 30.0)
"""Long enough for locks to expire, and for Patroni to demote its primary."""
LONG_FAULT_SHARE = 0.15
REACTION_S = 4
"""How long programs get to act on the restored keys."""
SECONDS_PER_DOWNGRADE = 1_200


class Schedule:
    def __init__(
        self, installation: Installation, programs: Sequence[Program], release: str, seed: int
    ) -> None:
        """`release`: the version to which the installation is updated."""
        self._installation = installation
        self._report = installation.report
        self._programs = programs
        self._release = release
        self._replica_release = installation.release
        self._random = random.Random(seed)
        self._unused_faults: list[Callable] = []
        self._backups: list[str] = []
        self._is_first_round = True

    def run(self, duration_s: int) -> None:
        """Run one round with each kind of event, and further ones until the time is over."""
        deadline = time.monotonic() + duration_s
        self._check()
        # These come first, because a higher feature level prevents a downgrade.
        is_update = self._release != self._replica_release
        versions = [self._release, self._replica_release] if is_update else []
        for release in versions * (duration_s // SECONDS_PER_DOWNGRADE):
            self._roll(release)
            self._check()
        while self._is_first_round or time.monotonic() < deadline:
            for step in self._round():
                step()
                self._check()
            self._is_first_round = False
            self._report.show_counts()

    def _round(self) -> list[Callable[[], None]]:
        steps = [self._back_up, self._update, self._replace_member, self._crash_programs]
        if self._is_first_round:
            self._random.shuffle(steps)
            return [*steps, self._restore_latest, self._remaining_faults]
        steps += [self._restore_latest, self._restore_any, self._restore_any, *[self._fault] * 4]
        self._random.shuffle(steps)
        return steps

    def _check(self) -> None:
        self._installation.check_health()
        with ThreadPoolExecutor(len(self._programs)) as pool:
            list(pool.map(lambda program: program.check(), self._programs))

    # ---- faults

    def _fault(self) -> None:
        """Each kind occurs before any is repeated. It hits the leader more often than others."""
        installation = self._installation
        choice = self._random.choice
        if not self._unused_faults:
            self._unused_faults = self._random.sample(FAULTS, len(FAULTS))
        fault = self._unused_faults.pop()
        leader = installation.wait_until_ready()
        replica = choice([leader, choice(installation.members)])
        servers = [choice(installation.etcd_servers), choice(installation.gateways)]
        is_long = not self._is_first_round and self._random.random() < LONG_FAULT_SHARE
        seconds = self._random.uniform(*(LONG_FAULT_S if is_long else FAULT_S))
        # etcd's client needs 40 s to give up a silent gateway. A test of its own covers that.
        is_outage = fault in OUTAGES or (is_long and fault is pause_servers)
        outages = (program.around_outage() for program in self._programs if is_outage)
        with _all_of(outages), fault(installation, Victims(replica, servers)) as names:
            detail = f"{names} for {seconds:.1f} s (leader: {leader})"
            self._report.event(fault.__name__.replace("_", " "), detail)
            time.sleep(seconds)
        installation.wait_until_ready()

    def _remaining_faults(self) -> None:
        while self._unused_faults:
            self._fault()

    def _crash_programs(self) -> None:
        self._report.event("kill holders")
        with _all_of(program.crashed() for program in self._programs):
            self._fault()

    # ---- administration

    def _update(self) -> None:
        self._roll(self._release)
        self._installation.command("level", "raise", "--yes", attempts=3)

    def _roll(self, release: str) -> None:
        """Restart one process at a time, with faults while the versions are mixed."""
        installation = self._installation
        self._report.event(f"rolling restart from {self._replica_release} to {release}")
        self._replica_release = release
        for number, name in enumerate(self._random.sample(installation.members, 3)):
            if number:
                self._fault()
            stop(installation.replicas, name)
            installation.replicas.sources[name] = released_source(release)
            installation.start(name)
        installation.wait_until_ready()
        # Gateways stay upgraded when the replicas go back.
        installation.release = self._release
        for server in installation.servers:
            server.stop()
            server.start()

    def _replace_member(self) -> None:
        name = self._random.choice(self._installation.members)
        self._report.event("replace member", name)
        self._installation.add_spare()
        self._fault()
        self._installation.remove_member(name)

    def _back_up(self) -> None:
        file = f"backup-{len(self._backups)}"
        self._installation.client.put("state", file, timeout=PROGRESS_S)
        with _all_of(program.around_backup() for program in self._programs):
            self._report.event("backup", file)
            self._command_with_fault("backup", file)
        self._backups.append(file)

    def _restore_latest(self) -> None:
        """Each program is in the state in which a wrong restore would break its promise."""
        with _all_of(program.around_restore() for program in self._programs):
            self._restore(self._backups[-1])
            time.sleep(REACTION_S)

    def _restore_any(self) -> None:
        """The programs go on as usual, so locks change hands during the restore."""
        self._restore(self._random.choice(self._backups))

    def _restore(self, file: str) -> None:
        client = self._installation.client
        client.put("state", "changed", timeout=PROGRESS_S)
        self._report.event("restore", file)
        number = self._backups.index(file)
        with _all_of(program.around_any_restore(number) for program in self._programs):
            self._command_with_fault("restore", file, "--yes", client.cluster_id.hex())
        if client.get("state", timeout=PROGRESS_S).value.decode() != file:
            self._report.violation(f"the restore did not bring back the data of {file}")

    def _command_with_fault(self, *words: str) -> None:
        """If the fault ends the command, run it again, as the manual says."""
        with ThreadPoolExecutor(1) as pool:
            command = pool.submit(self._installation.command, *words, attempts=5)
            time.sleep(self._random.uniform(0, 1))
            self._fault()
            command.result()


@contextmanager
def _all_of(contexts: Iterable[AbstractContextManager[object]]) -> Iterator[None]:
    with ExitStack() as stack:
        for context in contexts:
            stack.enter_context(context)
        yield
