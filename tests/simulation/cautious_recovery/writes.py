"""The writers of a run, and the checks of their acknowledged writes."""

from collections.abc import Iterable
from itertools import count
from typing import Final, NamedTuple

from raftudp.core.consensus.vocabulary import Entry, EntryKind, Index, ServerId
from raftudp.core.store.commands import Put
from raftudp.errors import ClientError
from raftudp.simulation.checks.between_servers import Checks
from raftudp.simulation.checks.epoch_record import EpochRecord, is_before
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.clients.clients import CallerEnvironment
from raftudp.simulation.clients.coroutine_caller import CoroutineCaller

PAUSE_US: Final = 500_000
TIMEOUT_S: Final = 2.0


class AcknowledgedWrite(NamedTuple):
    """A write that has succeeded, and its place in the log."""

    key: bytes
    position: Index
    entry: Entry


class Writer(CoroutineCaller):
    """A client that writes one new key after the other, and adds each success to `acknowledged`."""

    def __init__(
        self,
        name: str,
        environment: CallerEnvironment,
        checks: Checks,
        acknowledged: list[AcknowledgedWrite],
    ) -> None:
        super().__init__(name, environment)
        self._checks = checks
        self._acknowledged = acknowledged

    async def _run(self) -> None:
        for number in count():
            key = f"{self.name}/{number}/".encode()
            newest = self._checks.moment().cluster
            result = await self._result_of(Put(key, b""), TIMEOUT_S)

            if not isinstance(result, ClientError):
                epoch, write = self._find(key)
                self._acknowledged.append(write)
                if is_before(self._checks.epoch_records, epoch.cluster, newest):
                    old = epoch.cluster.epoch
                    raise Violation("two clusters", f"the replaced epoch {old} accepts {key!r}")

            await self._sleep(PAUSE_US)

    def _find(self, key: bytes) -> tuple[EpochRecord, AcknowledgedWrite]:
        """The newest epoch that has committed the write of `key`, and that write."""
        for epoch in reversed(self._checks.epoch_records):
            for index, entry in enumerate(epoch.committed, 1):
                is_command = entry.kind is EntryKind.COMMAND
                if is_command and isinstance(entry.data, bytes) and key in entry.data:
                    return epoch, AcknowledgedWrite(key, index, entry)

        raise Violation("lost write", f"{key!r} was acknowledged, but never committed")


def writes_on_disks(
    checks: Checks, writes: Iterable[AcknowledgedWrite], instances: Iterable[ServerId]
) -> dict[AcknowledgedWrite, str]:
    """Map each of the `writes` that is durable at one of the `instances` to that server's name."""
    return {
        write: identity.name
        for identity in instances
        for write in writes
        if checks.is_durable(identity, write.position, write.entry.term)
    }


def check_kept(epoch: EpochRecord, on_silent_disks: dict[AcknowledgedWrite, str]) -> None:
    """Raise Violation if the recovered `epoch` lacks a write that a silent server had."""
    for write, name in on_silent_disks.items():
        if write.entry not in epoch.committed:
            raise Violation(
                "lost write", f"the recovery has lost {write.key!r}, which the silent {name} had"
            )
