"""The rules for the replicated state: a stopped or differing machine, a restore, a full store."""

from raftudp.common.sentences import Names
from raftudp.common.sizes import size_text
from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.silent_servers import on_kubernetes
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.restore_report import RestoreReport


def stopped_machines(evidence: Evidence) -> Finding | None:
    """Return the finding about the first stopped state machine, with all that stopped alike."""
    machines = evidence.measured(lambda one: one.stopped_machine)
    if not machines:
        return None

    first = next(iter(machines.values()))
    names = [name for name, machine in machines.items() if machine == first]
    return first.finding(names, evidence.site)


def differing_machines(evidence: Evidence) -> Finding | None:
    """The finding if the user's state machine had other results on some servers than on the
    leader.
    """
    indexes = evidence.measured(lambda one: one.machine_differs_at)
    names = [name for name, index in indexes.items() if index]
    if names:
        return advice.MACHINE_DIFFERS.found(servers=names)
    return None


def reported_restore(evidence: Evidence) -> Finding | None:
    """The finding about a restore that the leader reports."""
    # Only the leader's report counts, because a follower may be behind.
    leader = evidence.leader
    report = evidence.of_leader.restore
    if leader is None or report is None:
        return None
    cluster_id = None if leader.cluster is None else leader.cluster.cluster_id
    return pending_restore(report, evidence.site, cluster_id)


def pending_restore(report: RestoreReport, site: Site, cluster_id: bytes | None) -> Finding:
    """The finding about a restore that has begun and not ended."""
    if not report.is_interrupted:
        return advice.RESTORE_RUNNING.found(it=report)
    result = "serve an empty store" if report.is_closed else "keep the earlier data"
    cancel = advice.CANCEL_RESTORE.found(site, result=result)
    case = advice.RESTORE_INTERRUPTED if report.is_closed else advice.RESTORE_OVER_DATA_INTERRUPTED
    found = case.found(site, cluster_id=cluster_id, it=report)._replace(footnote=str(cancel))
    if report.is_placeholder:
        return found.then(advice.RESTORE_WITHOUT_OPTIONS.found())
    return found


def full_store(evidence: Evidence) -> Finding | None:
    """Return a finding if the leader's store counts as full, or else None."""
    # Only the leader refuses writes. A new leader reports no refusal, but the sizes.
    measured = evidence.of_leader
    if not measured.is_store_full:
        return None

    used = size_text(measured.data_memory_bytes or 0)
    maximum = size_text(measured.data_bytes_maximum or 0)
    return advice.STORE_FULL.found(used=used, maximum=maximum)


def add_low_limits(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the replicas whose data limit is below what the store uses. That becomes the
    cause if there is no other.
    """
    if evidence.best_informed is None:
        return found

    # A replica that is catching up does not have the whole store yet.
    sizes = evidence.measured(lambda one: one.data_memory_bytes)
    used = sizes.get(evidence.best_informed.name, 0)
    limits = evidence.measured(lambda one: one.data_bytes_maximum)
    names = sorted(name for name, limit in limits.items() if limit < used)
    if not names:
        return found

    named_limits = Names(f"{name} ({size_text(limits[name])})" for name in names)
    if found.cause == Cause.STORE_FULL:  # that finding has the size and the advice
        return found.then(advice.LIMIT_EXCEEDED.found(limits=named_limits))

    low = advice.LIMIT_TOO_LOW.found(servers=names, used=size_text(used), limits=named_limits)
    low = low.then(on_kubernetes(advice.RAISE_IN_STATEFUL_SET, evidence))
    if found.cause == Cause.NONE:
        return low.then(found.as_note()._replace(problem=""))
    return found.then(low.as_note())
