"""The files that simulated restores read: backups made during the run, and randomly generated
backups.
"""

from collections.abc import Iterable, Iterator
from random import Random
from typing import Final

from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Cluster
from raftudp.core.store.keys.leases import lease_name
from raftudp.core.store.keys.records import KeyValue, record_of
from raftudp.core.store.keys.slices import LeasesSlice, RecordsSlice, TtlsSlice
from raftudp.core.store.slices import Slice
from raftudp.limits import KEY_MEMORY_BYTES, TTL_MS_MINIMUM
from raftudp.operations.administration.backup_file import BackupFacts, EtcdFacts
from raftudp.simulation.clients.clients import KEYS, LARGE_VALUE_BYTES, enlarged
from raftudp.simulation.models.backup_contents import contents_of
from raftudp.simulation.models.restore_model import LOGINS, TOKENS, logins_value
from raftudp.simulation.users.lockers import LOCK

SLICE_KEYS: Final = 4
"""The largest number of keys in one `RecordsSlice` of a simulated backup. It is small, so that even
the restore of a small store needs several `RestoreBlock` commands.
"""
LEASED_KEY: Final = b"x-leased"
TIMED_KEY: Final = b"x-timed"
"""A key in invented backups that has a time to live without a lease. No client writes or renews
this key or `LEASED_KEY`, so both must expire.
"""
LEASE: Final = 2**41
"""The ID of the one lease in randomly generated backups and etcd snapshots. It is above the lease
IDs of clients.
"""
LOGINS_KEY: Final = LOGINS + b"user"
TOKEN_KEY: Final = TOKENS + b"token"
ETCD_NAME: Final = "snapshot"
"""The prefix of the values in randomly generated snapshots of etcd, by which the checks recognise
these values.
"""
_CLIENT_KEYS: Final = (*(b"k%d" % number for number in range(KEYS)), b"c1", b"c4", b"e1", b"e2")
_REVISIONS: Final = (400_000, 900_000)
"""The lowest and highest revision of a randomly generated backup or etcd snapshot. The range is
above the log indexes of a run, and below the run's revisions once they have jumped ahead, as in a
recovery.
"""
_TIME_TO_LIVE: Final = (1).to_bytes(8) + TTL_MS_MINIMUM.to_bytes(8)


class SimulatedBackup:
    """A `CheckedBackup` in memory."""

    def __init__(self, name: str, facts: BackupFacts, slices: Iterable[Slice]) -> None:
        self._name = name
        self.facts: Final = facts
        self._slices = [part for one in slices for part in _shortened(one)]
        self.contents: Final = contents_of(self._slices)

    def __str__(self) -> str:
        return self._name

    def slices(self) -> Iterator[Slice]:
        return iter(self._slices)

    outline = slices

    def keys_with_ttl(self) -> Iterator[bytes]:
        return iter(sorted(self.contents.timed))


def _shortened(one: Slice) -> Iterator[Slice]:
    if not isinstance(one, RecordsSlice):
        yield one
        return
    for at in range(0, len(one.keys), SLICE_KEYS):
        yield RecordsSlice(one.keys[at : at + SLICE_KEYS], one.records[at : at + SLICE_KEYS])


def etcd_snapshot(random: Random) -> SimulatedBackup:
    """Generate a random etcd snapshot, in the decoded form that a restore reads."""
    etcd = EtcdFacts(
        has_checksum=True,
        largest_keys=(),
        keys_with_lease=1,
        keys_with_missing_lease=0,
        earlier_changes=0,
        is_auth_enabled=False,
        users=(),
        roles=(),
        members=3,
        alarms=(),
        refusal="",
    )
    facts = _facts(random)._replace(etcd=etcd)
    return _invented(f"{ETCD_NAME}-{facts.revision}", facts, {}, random)


def other_backup(random: Random, latest_token: int) -> SimulatedBackup:
    """Generate a random backup of another cluster, in which `LOCK` is held with the fencing token
    `latest_token`.
    """
    facts = _facts(random)._replace(latest_token=latest_token, leased_keys=2, dropped_keys=1)
    values = {
        LOCK: b"%d stranger" % latest_token,
        LOGINS_KEY: logins_value([facts.revision]),
        TOKEN_KEY: b"other token",
        TIMED_KEY: b"timed",
    }
    return _invented(f"backup-{facts.revision}", facts, values, random)


def empty_backup(random: Random) -> SimulatedBackup:
    """The backup of another cluster without keys."""
    return SimulatedBackup("empty", _facts(random), ())


def _facts(random: Random) -> BackupFacts:
    cluster = Cluster(random.randbytes(16), FIRST_EPOCH, bytes(16))
    revision = random.randint(*_REVISIONS)
    return BackupFacts(
        made_at=None,
        made_by=None,
        cluster=cluster,
        index=revision,
        term=1,
        keys=0,
        size_bytes=0,
        revision=revision,
    )


def _invented(
    name: str, facts: BackupFacts, values: dict[bytes, bytes], random: Random
) -> SimulatedBackup:
    """Build a backup from `values`, after adding `LEASED_KEY` and some keys that the run's clients
    use.
    """
    for key in (*random.sample(_CLIENT_KEYS, 8), LEASED_KEY):
        value = b"%b-%b" % (name.encode(), key)
        values[key] = enlarged(value, LARGE_VALUE_BYTES) if random.random() < 0.1 else value

    keys = sorted(values)
    records = []
    for key in keys:
        # Low revisions are also those of other changes in this cluster.
        highest = random.choice((200, facts.revision))
        modified = random.randint(2, highest)
        created, version = random.choice(((modified, 1), (modified - 1, 2)))
        lease = LEASE if key == LEASED_KEY else 0
        item = KeyValue(
            key=key,
            value=values[key],
            create_revision=created,
            mod_revision=modified,
            version=version,
            lease=lease,
        )
        index = 1 if facts.etcd else modified
        records.append(record_of(index, item))

    slices: list[Slice] = [RecordsSlice(keys, records)]
    if facts.leased_keys:
        slices.append(TtlsSlice(facts.latest_token, [LOCK, TIMED_KEY], [_TIME_TO_LIVE] * 2))
    slices.append(LeasesSlice([lease_name(LEASE)], [_TIME_TO_LIVE]))

    data_bytes = sum(len(key) + len(value) for key, value in values.items())
    overhead_bytes = KEY_MEMORY_BYTES * (len(keys) + 1)
    facts = facts._replace(keys=len(keys), leases=1, memory_bytes=data_bytes + overhead_bytes)
    return SimulatedBackup(name, facts, slices)
