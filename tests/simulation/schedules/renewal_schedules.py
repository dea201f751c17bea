"""A schedule that tests lease renewals and token reads while the leader has commands that are
committed but not yet applied.
"""

from raftudp.client.requests import ClientOperation, Get, Question
from raftudp.client.results import Found, Value
from raftudp.core.consensus.vocabulary import Cluster
from raftudp.core.store.commands import Delete, Put
from raftudp.core.store.keys.commands import DeleteRange, GrantLease, RevokeLease, Txn
from raftudp.core.store.keys.leases import lease_name
from raftudp.errors import ClientError
from raftudp.formats.wire.client_messages import RenewalAnswer, renewal_of
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import TIMEOUT_US, CallerEnvironment, SimulatedCaller
from tests.simulation.schedules.crowd_schedules import CrowdedWorld

TOKEN = TOKEN_RECORD_PREFIX + b"app"
KEPT = 1
REVOKED = 2
GRANTED = 3
TTL_MS = 300_000
LONG_COMMAND = Txn((), (DeleteRange(b"c", b"d"),) * 32)


def renewals_behind_a_long_command(seed: int) -> None:
    """Check the leader's answers while a long command keeps it from applying later committed
    commands.

    Those commands revoke a lease, grant a lease and delete an access token. No answer may
    contradict them, and the renewal of an unrelated lease must succeed at once.
    """
    with CrowdedWorld(3, seed) as world:
        world.create_cluster()
        caller = ScriptedCaller(world._new_environment([one.name for one in world.pods.running()]))
        world._callers[caller.name] = caller
        caller.send(Put(TOKEN, b""), GrantLease(KEPT, TTL_MS), GrantLease(REVOKED, TTL_MS))
        world.run_until(lambda: len(caller.results) == 3)

        caller.send(LONG_COMMAND)
        world.run_until(lambda: world.leader.state_machine.is_applying)
        last = world.checks.moment().committed + 3
        caller.send(RevokeLease(REVOKED), GrantLease(GRANTED, TTL_MS), Delete(TOKEN))
        world.run_until(lambda: world.checks.moment().committed >= last)

        names = b"".join(map(lease_name, (KEPT, REVOKED, GRANTED)))
        renewal, get = caller.send(Question(renewal_of(names)), Get(TOKEN))
        world.run_until(lambda: renewal in caller.results and get in caller.results)

        renewed = caller.results[renewal]
        found = caller.results[get]
        if not isinstance(renewed, RenewalAnswer) or renewed.ttls_ms != (TTL_MS, None, None):
            raise Violation("lease", f"a renewal behind a long command got {renewed}")
        if not isinstance(found, Found) or found.item is not None:
            raise Violation("keyspace", f"the read of a removed token got {found}")


class ScriptedCaller(SimulatedCaller):
    """A simulated client that sends the operations that a test schedule gives it, and keeps their
    results.
    """

    def __init__(self, environment: CallerEnvironment, name: str = "renewer") -> None:
        super().__init__(name, environment)
        self.results: dict[int, Value | ClientError] = {}

    def send(self, *operations: ClientOperation, timeout_us: int = TIMEOUT_US) -> list[int]:
        """Send all operations at once. Returns their keys in `results`."""
        now_us = self._schedule.now_us
        handles = [self._session.submit(one, now_us, now_us + timeout_us) for one in operations]
        self._settle()
        return handles

    def _complete(self, handle: int, value: Value | ClientError, _: Cluster | None) -> None:
        self.results[handle] = value
