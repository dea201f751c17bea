"""Recreates the key `compact_rev_key` if it is missing, so that Kubernetes' API server does not
crash.

The API server's compactor compares the key's version in a transaction, and reads the key if the
version differs. It panics if that read finds nothing. This happens after restoring a backup that
predates the first compaction. Preserving the key during a restore would not be enough, because all
replicas may have lost their data.
"""

from typing import Final

from raftudp.core.store.keys.commands import Compare, GetRange, PutKey, Relation, Target, Txn
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.shared.audit_words import Operation

KEY: Final = b"compact_rev_key"
CREATE_IF_ABSENT: Final = Txn(
    (Compare(KEY, b"", Target.VERSION, Relation.EQUAL, 0),), (PutKey(KEY, b"0"),), ()
)
"""The transaction that creates the key of Kubernetes' compactor, if it is absent. The key holds the
last compacted revision, and starts as 0.
"""


def needs_key(txn: Txn) -> bool:
    """Whether `txn` comes from Kubernetes' compactor, and expects `compact_rev_key` to exist."""
    match txn:
        case Txn(
            [Compare(compared, b"", Target.VERSION, Relation.EQUAL, version)],
            [PutKey(written)],
            [GetRange(read)],
        ):
            return compared == written == read == KEY and version != 0
        case _:
            return False


async def create_key_if_absent(caller: EtcdCaller) -> None:
    """Create `compact_rev_key` if it is absent, and write an audit line only in that case."""
    await caller.known.wait_for_log()
    if (await caller.space.txn(CREATE_IF_ABSENT)).outcomes[0]:
        caller.known.audit_change(Operation.PUT, (KEY,), len(KEY) + 1, (), None)
