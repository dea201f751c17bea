"""The groups of `KeyspaceUser`s, which record their answers in one `Observations`."""

from collections.abc import Iterable
from typing import Final, override

from raftudp.simulation.checks.rising_revisions import check_rising
from raftudp.simulation.groups.clients import ClientGroup
from raftudp.simulation.groups.user_group import GroupEnvironment, Models, UserGroup
from raftudp.simulation.models.witness import revisions_told
from raftudp.simulation.restores.holders import HOLDERS, RenewingUser
from raftudp.simulation.settings import Fault
from raftudp.simulation.users.keyspace_users import (
    KeyspaceUser,
    KeyspaceWatcher,
    LateLeaseKeeper,
    LeaseKeeper,
    Observations,
)

ETCD_USERS: Final = (KeyspaceUser, KeyspaceUser, KeyspaceWatcher, LeaseKeeper, LateLeaseKeeper)


class _KeyspaceGroup[UserT: KeyspaceUser](UserGroup):
    def __init__(self, environment: GroupEnvironment, observations: Observations) -> None:
        super().__init__(environment)
        self._observations = observations
        self.members: list[UserT] = []

    def _start_users(self, prefix: str, kinds: Iterable[type[UserT]]) -> None:
        for number, kind in enumerate(kinds):
            user = kind(f"{prefix}-{number}", self._environment.for_new_user(), self._observations)
            self.members.append(user)
            self._environment.connect(user)

    @override
    def finish(self) -> None:
        for user in self.members:
            user.finish()

    @property
    @override
    def has_finished(self) -> bool:
        return all(user.has_finished for user in self.members)

    @override
    def end(self) -> None:
        for user in self.members:
            user.end()


class EtcdGroup(_KeyspaceGroup[KeyspaceUser]):
    """The clients of etcd's API."""

    def __init__(
        self, environment: GroupEnvironment, observations: Observations, clients: ClientGroup
    ) -> None:
        """Prepare the users. Their revisions must rise together with those of `clients`."""
        super().__init__(environment, observations)
        self._clients = clients

    @override
    def start(self) -> None:
        if self._environment.drawn_faults.wants_keyspace:
            self._start_users("etcd", ETCD_USERS)

    @override
    def check(self, models: Models) -> None:
        """Check all observations, including those of the `HolderGroup`."""
        self._observations.check(models)
        check_rising([*revisions_told(models, self._clients.done), *self._observations.told])


class HolderGroup(_KeyspaceGroup[RenewingUser]):
    """The clients that renew a lock or lease while backups are restored."""

    @override
    def begin_safety_phase(self) -> None:
        if self._environment.has(Fault.RESTORES) and not self._environment.has(Fault.FULL_STORES):
            self.start_holders()

    def start_holders(self) -> None:
        """Start a client for each way to renew a lock."""
        self._start_users("holder", HOLDERS)
