"""The groups that run whole programs: the restore commands, and the service with a job queue."""

from random import Random
from typing import override

from raftudp.simulation.applications.checks import check_service
from raftudp.simulation.applications.service import Service
from raftudp.simulation.groups.user_group import GroupEnvironment, Models, UserGroup
from raftudp.simulation.restores.fault import Restores
from raftudp.simulation.settings import Fault


class RestoreGroup(UserGroup):
    """The commands and clients of the fault `restores`."""

    def __init__(self, environment: GroupEnvironment) -> None:
        super().__init__(environment)
        self.restores = Restores(
            schedule=environment.schedule,
            random=Random(f"restore commands {environment.seed}"),
            checks=environment.checks,
            pods=environment.pods,
            callers=environment.callers,
            new_environment=lambda: environment.new_environment(environment.pods.wanted),
            has_room=not environment.has(Fault.FULL_STORES),
        )

    @override
    def begin_safety_phase(self) -> None:
        if self._environment.has(Fault.RESTORES):
            self.restores.start()

    @override
    def finish(self) -> None:
        self.restores.stop()

    @property
    @override
    def has_finished(self) -> bool:
        return self.restores.unsettled is None

    @override
    def repair(self) -> None:
        self.restores.repair()

    @override
    def check(self, models: Models) -> None:
        self.restores.check(models)

    @override
    def end(self) -> None:
        self.restores.end_all()


class ServiceGroup(UserGroup):
    """The producers and workers of the fault `jobs`."""

    def __init__(self, environment: GroupEnvironment, restores: Restores) -> None:
        super().__init__(environment)
        self._restores = restores
        self.service = Service(
            schedule=environment.schedule,
            random=Random(f"service {environment.seed}"),
            checks=environment.checks,
            pods=environment.pods,
            callers=environment.callers,
            new_environment=environment.for_new_user,
            are_claims_exclusive=self._are_claims_exclusive,
        )

    def _are_claims_exclusive(self) -> bool:
        """Whether at most one worker at a time may rely on a job's claim. Fast clocks, recoveries
        and restores can end a claim before its worker knows that.
        """
        if self._environment.has(Fault.CLOCKS) or self._restores.commands:
            return False
        return sum(one.is_open for one in self._environment.checks.epoch_records) == 1

    @override
    def begin_safety_phase(self) -> None:
        if self._environment.has(Fault.JOBS):
            self.service.start_with_faults()

    @override
    def finish(self) -> None:
        self.service.heal()

    @property
    @override
    def has_finished(self) -> bool:
        return self.service.unsettled is None

    @override
    def check(self, models: Models) -> None:
        newest = self._environment.checks.newest
        assert newest is not None, "the run settled"
        check_service(self.service.records, models, newest.cluster)

    @override
    def end(self) -> None:
        self.service.end_all()
