"""The groups of users that work with one client session each."""

from collections.abc import Iterable
from typing import Final, override

from raftudp.simulation.clients.clients import CallerEnvironment, Done, SimulatedClient
from raftudp.simulation.clients.watchers import Watcher
from raftudp.simulation.environment.simulated_clock import MILLION
from raftudp.simulation.groups.user_group import GroupEnvironment, Models, UserGroup
from raftudp.simulation.models.witness import check_history, check_watch
from raftudp.simulation.servers.tested_machine import TestedMachine
from raftudp.simulation.settings import Fault
from raftudp.simulation.state_machines.machine_replay import MachineReplay
from raftudp.simulation.users.crowds import Crowd
from raftudp.simulation.users.lockers import Locker, Resource
from raftudp.simulation.users.lone_reader import LoneReader
from raftudp.simulation.users.stale_readers import StaleReader

CLIENTS: Final = 4
WATCHERS: Final = 2
LOCKERS: Final = 3
CROWDS: Final = 4


class ClientGroup(UserGroup):
    """The clients that send random operations, also to the user's own state machine."""

    def __init__(
        self, environment: GroupEnvironment, *, rate: int, machine: TestedMachine | None
    ) -> None:
        """Prepare clients that together send `rate` operations per simulated second."""
        super().__init__(environment)
        self._interval_us = CLIENTS * MILLION // max(1, rate)
        self._machine = machine
        self._clients: list[SimulatedClient] = []

    @property
    def done(self) -> list[Done]:
        """The finished operations of all clients."""
        return [one for client in self._clients for one in client.done]

    @property
    def waiting(self) -> int:
        """The number of operations without an outcome."""
        return sum(client.waiting for client in self._clients)

    @override
    def start(self) -> None:
        self._clients = [
            SimulatedClient(
                f"client-{number}",
                self._environment.for_new_user(),
                interval_us=self._interval_us,
                large_share=self._environment.drawn_faults.large_share,
                machine=self._machine,
            )
            for number in range(CLIENTS)
        ]
        self._environment.connect(*self._clients)

    @override
    def finish(self) -> None:
        for client in self._clients:
            client.finish()

    @property
    @override
    def has_finished(self) -> bool:
        return all(client.has_finished for client in self._clients)

    @override
    def check(self, models: Models) -> None:
        done = self.done
        check_history(models, done)

        if self._machine is not None:
            for cluster, model in models.items():
                of_epoch = [one for one in done if one.cluster == cluster]
                replay = MachineReplay(self._machine)
                replay.check(model.calls(), of_epoch)


class WatcherGroup(UserGroup):
    """The clients that watch a prefix."""

    def __init__(self, environment: GroupEnvironment) -> None:
        super().__init__(environment)
        self.members: list[Watcher] = []

    @override
    def start(self) -> None:
        for _ in range(WATCHERS):
            self._add(self._environment.for_new_user())

    def start_one(self, servers: Iterable[str]) -> None:
        """Start a watcher that is given only the named servers."""
        self._add(self._environment.new_environment(servers))

    def _add(self, environment: CallerEnvironment) -> None:
        watcher = Watcher(f"watcher-{len(self.members)}", environment)
        self.members.append(watcher)
        self._environment.connect(watcher)

    @property
    @override
    def has_finished(self) -> bool:
        newest = self._environment.checks.newest
        assert newest is not None, "the servers have applied its log"
        revision = self._environment.pods.running()[0].state_machine.revision
        return all(watcher.has_all(newest.cluster, revision) for watcher in self.members)

    @override
    def check(self, models: Models) -> None:
        for watcher in self.members:
            for watched in watcher.watched:
                check_watch(models[watched.cluster], watched)


class LockerGroup(UserGroup):
    """The clients that compete for one lock. Their `resource` checks each use when it happens."""

    def __init__(self, environment: GroupEnvironment) -> None:
        super().__init__(environment)
        self.resource = Resource(environment.schedule, environment.checks)
        self.members: list[Locker] = []

    @override
    def start(self) -> None:
        self.members = [
            Locker(f"locker-{number}", self._environment.for_new_user(), resource=self.resource)
            for number in range(LOCKERS)
        ]
        self._environment.connect(*self.members)

    @override
    def finish(self) -> None:
        for locker in self.members:
            locker.finish()

    @property
    @override
    def has_finished(self) -> bool:
        return all(locker.has_finished for locker in self.members)


class StaleReaderGroup(UserGroup):
    """A client that makes stale reads, in every fourth run. It checks each answer at once."""

    @override
    def start(self) -> None:
        if self._environment.seed % 4 == 3:
            reader = StaleReader("reader", self._environment.for_new_user())
            self._environment.connect(reader)


class LoneReaderGroup(UserGroup):
    """The client of the fault `lone-reader`. `CurrentReads` checks each of its answers at once."""

    def __init__(self, environment: GroupEnvironment) -> None:
        super().__init__(environment)
        self._reader: LoneReader | None = None

    @override
    def start(self) -> None:
        if self._environment.has(Fault.LONE_READER):
            self._reader = LoneReader("lone-reader", self._environment.for_new_user())
            self._environment.connect(self._reader)

    @override
    def finish(self) -> None:
        if self._reader is not None:
            self._reader.end()


class CrowdGroup(UserGroup):
    """The clients of the fault `crowds`. They send requests only when they are told to rush."""

    def __init__(self, environment: GroupEnvironment) -> None:
        super().__init__(environment)
        self.members: list[Crowd] = []

    @override
    def start(self) -> None:
        if self._environment.has(Fault.CROWDS):
            self.members = [
                Crowd(f"crowd-{number}", self._environment.for_new_user())
                for number in range(CROWDS)
            ]
            self._environment.connect(*self.members)

    @property
    @override
    def has_finished(self) -> bool:
        return all(crowd.has_finished for crowd in self.members)

    @override
    def check(self, models: Models) -> None:
        for crowd in self.members:
            for cluster, check_answer in crowd.answer_checks:
                check_answer(models[cluster])
