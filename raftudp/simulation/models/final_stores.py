"""Checks that each replica's store ends with what the committed log prescribes."""

from raftudp.core.store.keys.leases import lease_id
from raftudp.core.store.keys.records import key_value_of
from raftudp.core.store.keys.times_to_live import ttl_from
from raftudp.core.store.state_machine import ReplicatedState
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.models.witness import Model


def check_store(server: str, machine: ReplicatedState, model: Model) -> None:
    """Raise Violation unless `machine` has the keys, leases and timers of `model`."""
    contents = model.contents()
    for key in sorted(model.changes):
        item = machine.get(key)
        held = None if item is None else (item.revision, item.value)
        if held != contents.get(key):
            raise Violation("store", f"{server} holds {held} under {key!r}")

    store = machine.store
    keys = {key: key_value_of(key, record) for key, record in store.records.items()}
    if keys != model.keyspace.keys:
        raise Violation("store", f"{server} holds other versions or leases")

    lease_times = store.leases.times
    leases = {lease_id(name) for name, _ in lease_times.records.items()}
    timed = [key for key, _ in store.ttls.records.items()]
    if (leases, timed) != (set(model.keyspace.leases), model.timed_keys):
        raise Violation("store", f"{server} has timers for {sorted(leases)}, {timed}")

    for key, record in store.ttls.records.items():
        ttl = ttl_from(record)
        given_ms = model.transaction_ttls_ms.get((key, ttl.renewed_at))
        if given_ms not in (None, ttl.ttl_ms):
            raise Violation("store", f"{server} gives {key!r} {ttl.ttl_ms} ms, not {given_ms}")
