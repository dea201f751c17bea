"""Decides when backups are made and restored, and when restore commands are killed, paused or
cancelled.
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import Any, Final

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Outcome
from raftudp.core.store.restores.commands import CancelRestore, LeaseRule, Source
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.clients.clients import CallerEnvironment, SimulatedCaller
from raftudp.simulation.environment.event_queue import EventQueue
from raftudp.simulation.models.witness import Model
from raftudp.simulation.restores import files
from raftudp.simulation.restores.checks import check_commands
from raftudp.simulation.restores.commands import (
    BackupCommand,
    CancelCommand,
    CommandOptions,
    RestoreCommand,
    SimulatedCommand,
)
from raftudp.simulation.restores.users import AccessGateway, Reader, RestoreUser
from raftudp.simulation.servers.pods import Pods
from raftudp.simulation.servers.process import TIME_OF_DAY_US

INTERVAL_US: Final = 1_500_000
"""The longest time between two random decisions whether to start a backup, a restore or a
cancellation.
"""
PAUSE_US: Final = 3_000_000
"""The longest time for which a restore command is paused. This is long enough for the command's
lock to expire.
"""
STEPS: Final = 18
"""The exclusive upper limit for the random step (see `SimulatedCommand.steps`) at which a restore
command is killed or paused. A restore has about this number of steps.
"""
KEPT_PREFIXES: Final = (b"e", b"e1", b"g", b"k1", b"q/", b"r", b"t", b"x-")
_COUNTED_AS: Final = {
    Source.SAME_CLUSTER: "restores_of_same_cluster",
    Source.OTHER_CLUSTER: "restores_of_other_cluster",
    Source.ETCD: "restores_of_etcd",
}


class Restores:
    """Starts and checks the backup and restore commands of one run. Creating this object starts
    nothing.
    """

    def __init__(
        self,
        *,
        schedule: EventQueue,
        random: Random,
        checks: Checks,
        pods: Pods,
        callers: dict[str, SimulatedCaller],
        new_environment: Callable[[], CallerEnvironment],
        has_room: bool,
    ) -> None:
        """Prepare the fault. Each process that it starts is added to `callers`. If `has_room` is
        false, the fault adds no keys to the store, because they would leave no room for the last
        writes of the clients.
        """
        self._schedule = schedule
        self._random = random
        self._checks = checks
        self._pods = pods
        self._callers = callers
        self._new_environment = new_environment
        self._has_room = has_room

        self._is_active = False
        self._users: list[RestoreUser] = []
        self._latest: RestoreCommand | None = None
        self.commands: list[SimulatedCommand] = []
        self.counts: Counter[str] = Counter()
        """The counts of finished and cancelled restores. The keys are field names of
        `results.Counts`. Empty until `check` has run.
        """

    # ---- processes

    def start_user[UserT: RestoreUser](self, kind: type[UserT]) -> UserT:
        """Start a client that runs until `stop`."""
        user = kind(f"user-{len(self._users)}", self._new_environment())
        self._callers[user.name] = user
        self._users.append(user)
        return user

    def run[CommandT: SimulatedCommand](
        self, kind: Callable[[str, CallerEnvironment], CommandT]
    ) -> CommandT:
        """Start an administrator's command of the class `kind`."""
        environment = self._new_environment()
        command = kind(f"command-{len(self.commands)}", environment)
        self._callers[command.name] = command
        self.commands.append(command)
        return command

    def restore(self, file: files.SimulatedBackup, **options: Any) -> RestoreCommand:
        """Start a command that restores `file`. The keyword arguments are fields of
        `CommandOptions`.
        """
        chosen = CommandOptions(is_pending=self.is_pending, **options)
        self._latest = self.run(partial(RestoreCommand, file=file, options=chosen))
        return self._latest

    def file_from(self, source: Source) -> files.SimulatedBackup:
        """A backup file from `source`: generated data for etcd or another cluster, and otherwise a
        random backup that was made earlier in this run.
        """
        if source is Source.ETCD:
            return files.etcd_snapshot(self._random)
        if source is Source.OTHER_CLUSTER:  # its clock was ahead
            latest_token = TIME_OF_DAY_US + 10**9 * (1 + len(self.commands))
            return files.other_backup(self._random, latest_token)
        return self._random.choice([file for one in self.commands for file in one.fetched])

    @property
    def is_pending(self) -> bool:
        """Whether `raftudp status` would show a restore."""
        return any(one.state_machine.restore is not None for one in self._pods.running())

    @property
    def is_running(self) -> bool:
        """Whether any backup, restore or cancellation command is still running."""
        return not all(one.has_finished for one in self.commands)

    # ---- random runs

    def begin_in_new_cluster(self) -> None:
        """In some runs, let a restore begin before any client writes."""
        if self._has_room and self._random.random() < 0.5:
            source = self._random.choice((Source.OTHER_CLUSTER, Source.ETCD))
            command = self.restore(self.file_from(source), is_new=True)
            self._disturb(command)
            while self.is_running and not self.is_pending:
                self._schedule.run_until(self._schedule.now_us + 1_000)

    def start(self) -> None:
        """Make backups and restore them, until `stop`."""
        self._is_active = True
        self.start_user(Reader)
        if self._has_room:
            self.start_user(AccessGateway)
        self._schedule.after(self._random.randrange(INTERVAL_US), self._decide)

    def _decide(self) -> None:
        if not self._is_active:
            return
        self._schedule.after(self._random.randrange(INTERVAL_US), self._decide)

        draw = self._random.random()
        if self.is_running and self._random.random() < 0.6:
            return

        if self.is_pending and draw < 0.7:
            self._end_pending()
        elif draw > 0.85 or not any(one.fetched for one in self.commands):
            self.run(BackupCommand)
        else:
            source = self._random.choice(tuple(Source)) if self._has_room else Source.SAME_CLUSTER
            self._restore_somehow(self.file_from(source))

    def _end_pending(self) -> None:
        assert self._latest is not None, "it has begun the restore"
        if self._random.random() < 0.3:
            self.run(CancelCommand)
        else:
            self._restore_somehow(self._latest.file)

    def _restore_somehow(self, file: files.SimulatedBackup) -> None:
        random = self._random
        newest = self._checks.moment().cluster
        # Backups of other clusters are restored with `keys_only`. Such a restore depends on whether
        # the user's state machine is still unused, which the model can't tell.
        is_own = newest is not None and newest.cluster_id == file.facts.cluster.cluster_id
        is_new = not is_own and random.random() < 0.2  # clients may have been faster
        keys_only = not is_own or random.random() < 0.2

        leases = random.choice((None, None, *LeaseRule))
        kept_count = random.choice((0, 0, 1, 3))
        kept_prefixes = random.sample(KEPT_PREFIXES, kept_count)
        window = random.choice((1, 1, 4))
        omits_block = self._is_active and random.random() < 0.08

        command = self.restore(
            file,
            is_new=is_new,
            keys_only=keys_only,
            leases=leases,
            kept_prefixes=tuple(kept_prefixes),
            window=window,
            omits_block=omits_block,
        )
        if self._is_active:
            self._disturb(command)

    def _disturb(self, command: RestoreCommand) -> None:
        draw = self._random.random()
        step = self._random.randrange(STEPS)
        if draw < 0.25:
            command.at_step[step] = command.end
        elif draw < 0.5:
            command.at_step[step] = partial(command.pause, self._random.randrange(PAUSE_US))

    # ---- the end

    def stop(self) -> None:
        """Stop starting random backups and restores, and end the clients from `start_user`."""
        self._is_active = False
        for user in self._users:
            user.end()

    def repair(self) -> None:
        """Finish or cancel an interrupted restore."""
        is_switching = any(one.state_machine.is_switching for one in self._pods.running())
        if self.is_pending and not (self.is_running or is_switching):
            self._end_pending()

    @property
    def unsettled(self) -> str | None:
        """A description of the unfinished restore work that keeps the run from ending, or None."""
        if self.is_running or self.is_pending:
            return "a restore has not ended"
        stores = [one.state_machine for one in self._pods.running()]
        if any(one.get(key) for one in stores for key in (files.LEASED_KEY, files.TIMED_KEY)):
            return "a restored key has not expired"
        if any(one.dropped.parts for one in stores):
            return "replaced data was not freed"
        return None

    def end_all(self) -> None:
        """End all clients and commands that this object has started. Called at the end of
        the run.
        """
        for caller in (*self._users, *self.commands):
            caller.end()

    def check(self, models: Mapping[Cluster, Model]) -> None:
        """Raise Violation unless the committed logs explain all answers. Counts the restores."""
        check_commands(self.commands, models)
        for user in self._users:
            for cluster, check_answer in user.answer_checks:
                check_answer(models[cluster])

        # The log of a recovered cluster has the earlier restores too.
        switches = {one.begin: one for each in models.values() for one in each.restores.switches}
        resumed = {
            one.restore_id
            for one in self.commands
            if isinstance(one, RestoreCommand) and one.options.is_pending
        }

        for begin, switched in switches.items():
            self.counts[_COUNTED_AS[begin.source]] += 1
            if switched.was_closed:
                self.counts["restores_into_empty"] += 1
            if begin.restore_id in resumed:
                self.counts["restores_resumed"] += 1

        all_sent = [sent for command in self.commands for sent in command.sent]
        cancellations = [sent for sent in all_sent if isinstance(sent.operation, CancelRestore)]
        self.counts["restores_cancelled"] = sum(
            sent.outcome is Outcome.DONE for sent in cancellations
        )
