"""Compares the committed logs with the results that the programs of the simulated job queue and
counter have recorded.
"""

from collections.abc import Collection, Iterator, Mapping

from raftudp.core.consensus.vocabulary import Cluster
from raftudp.simulation.applications.records import (
    COUNTER,
    FAILED,
    RESULTS,
    RUNNING,
    WAITING,
    Records,
)
from raftudp.simulation.checks.violations import Violation
from raftudp.simulation.models.keyspace_model import ModelKeys
from raftudp.simulation.models.witness import Model, epoch_of_lost_refusal


def check_service(records: Records, models: Mapping[Cluster, Model], newest: Cluster) -> None:
    """Raise Violation unless the committed logs explain all results that the programs have
    recorded. The job queue must be empty by now.
    """
    _check_acknowledged(records, models.values())
    for model in models.values():
        _check_finished_once(model)
        _check_no_job_vanishes(records, model)
    _check_counter(records, models)
    if left := _jobs(models[newest].keyspace.keys, WAITING, RUNNING):
        raise Violation("lost job", f"the log still has {sorted(left)}, but the replicas don't")


def _jobs(keys: ModelKeys, *prefixes: bytes) -> set[str]:
    """The names of the jobs whose keys start with one of `prefixes`."""
    return {item.value.decode() for key, item in keys.items() if key.startswith(prefixes)}


def _check_acknowledged(records: Records, models: Collection[Model]) -> None:
    """Check that each acknowledged `put` and `finish` is in some committed log. The other checks of
    a run decide whether a recovery or a restore may undo these writes.
    """
    written = [
        (key, item.value) for one in models for _, key, item, _ in one.keyspace.events if item
    ]
    added = {value.decode() for key, value in written if key.startswith(WAITING)}
    if missing := [name for name in records.acknowledged if name not in added]:
        raise Violation("lost job", f"`put` has returned for {missing}, but no log has them")

    keys = {key for key, _ in written}
    if missing := [name for name in records.finished if RESULTS + name.encode() not in keys]:
        raise Violation("finish", f"it has succeeded for {missing}, but no log has its changes")


def _check_finished_once(model: Model) -> None:
    for revision, key, item, _ in model.keyspace.events:
        if key.startswith(RESULTS) and item is not None and item.version > 1:
            raise Violation("finish", f"{key!r} was written again at the revision {revision}")


def _check_no_job_vanishes(records: Records, model: Model) -> None:
    """Check that a job leaves the queue exactly when its result is written. Failed jobs count as
    queued. A job may vanish without a result only in a restore, or if its function returned without
    calling `finish`.
    """
    switches = {one.index for one in model.restores.switches}
    before: set[str] = set()
    for index, _, keys in model.keyspace.moments:
        queued = _jobs(keys, WAITING, RUNNING, FAILED)
        for name in sorted(queued):
            if RESULTS + name.encode() in keys:
                raise Violation("finish", f"{name} has its result at {index}, but is in the queue")

        vanished = set() if index in switches else before - queued - records.returned
        for name in sorted(vanished):
            if RESULTS + name.encode() not in keys:
                raise Violation("lost job", f"{name} has left the queue at {index} without result")
        before = queued


def _check_counter(records: Records, models: Mapping[Cluster, Model]) -> None:
    """Check that each change of the counter belongs to one call, and that each call returned the
    result of its own change. A call that raised `NotDone` changes nothing, unless a later recovery
    has lost the entry that refused its write.

    So between two restores of one log, the counter rises by at least the acknowledged amounts and
    at most the attempted ones, and no two calls return the same number.
    """
    results: set[tuple[int, int]] = set()
    cluster_ids: dict[int, bytes] = {}
    for cluster, model in models.items():
        seen: set[int] = set()
        for index, amount, number in _additions(model):
            call = records.additions.get(amount)
            lost = epoch_of_lost_refusal(models, model, index)
            is_refusal_lost = call is not None and lost is not None and lost == call.refused_in
            if call is None or (call.is_refused and not is_refusal_lost):
                raise Violation("counter", f"it changes by {amount} at {index}; the call is {call}")

            first_id = cluster_ids.setdefault(amount, cluster.cluster_id)
            if amount in seen or first_id != cluster.cluster_id:
                raise Violation("counter", f"{call} has added {amount} again at {index}")
            seen.add(amount)
            results.add((amount, number))

    for amount, call in records.additions.items():
        if call.result is not None and (amount, call.result) not in results:
            raise Violation("counter", f"no log has added {amount} with the result of {call}")


def _additions(model: Model) -> Iterator[tuple[int, int, int]]:
    """Log index, amount and result of each change of the counter, except by a restore."""
    switches = {one.index for one in model.restores.switches}
    before = 0
    for index, value in model.changes.get(COUNTER, ()):
        number = int(value or 0)
        if index not in switches and number != before:  # a recovery writes some values again
            yield index, number - before, number
        before = number
