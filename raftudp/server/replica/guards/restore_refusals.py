"""Decides which reads are refused while a restore is in progress.

A store that had no data when its restore began is *closed*. It must not report a key or a lease as
absent, because the backup may contain it, and Kubernetes would treat it as deleted. It also refuses
to make backups, because empty backups would push good ones out of a rotation.

Locks, system keys and the current revision can still be read, so that gateways stay ready. For
writes, see `ReplicatedState.refuses`.
"""

from typing import Final

from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.visibility import USER_KEYS, View
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.formats.wire import client_messages as wire
from raftudp.limits import LOCK_PREFIX, SYSTEM_PREFIX, TOKEN_RECORD_PREFIX
from raftudp.server.replica.expiry.ttl_expiry import Renewal

_DATA: Final = View(LOCK_PREFIX, SYSTEM_PREFIX)


def refuses_read(state: ReplicatedState, read: object) -> bool:
    """Whether a read or a watch gets the refusal RESTORING."""
    if state.restore is None or not state.restore.is_closed:
        return False

    store = state.store
    match read:
        case wire.GetRequest(key=key) | wire.LifetimeRequest(key=key):
            is_token = key.startswith(TOKEN_RECORD_PREFIX) and key != TOKEN_RECORD_PREFIX
            return (is_token or _DATA.shows(key)) and store.records.get(key) is None
        case wire.RangePages(fetch=(key, end, _, _)) | wire.Watch(key=key, end=end):
            view = USER_KEYS if read.for_etcd else _DATA
            return bool((key or end) and view.of_range(key, end))
        case wire.LeaseRequest(lease=lease) | wire.LeaseCheck(lease=lease):
            return store.leases.get(lease) is None
        case Renewal(names=names):
            leases = map(lease_id, names)
            return any(store.leases.get(lease) is None for lease in leases)
        case _:
            return True
