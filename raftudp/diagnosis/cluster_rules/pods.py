"""The rules that use what Kubernetes reports about the replicas' pods."""

from functools import reduce

from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.delays import waiting_writes
from raftudp.diagnosis.commands import kubectl_command
from raftudp.diagnosis.evidence import JUST_STARTED_S, Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.voters import Voters, case_by_tolerance, stopping_servers, working_voters


def members_without_pods(evidence: Evidence) -> Finding | None:
    """Return a finding if members have no pod. A pod that waits to run comes first."""
    if not evidence.without_pod:
        return None
    if any(pod.is_waiting for pod in evidence.pods.values()):
        return None

    voters = Voters(evidence)
    effect = "The cluster does not work now."
    if evidence.leader is not None and voters.have_majority():
        staying = set(voters.answering) - stopping_servers(evidence)
        if len(staying) > voters.needed:
            effect = "The cluster tolerates fewer failures now."
        else:
            effect = "The cluster tolerates no failure now."
    return advice.MEMBERS_WITHOUT_PODS.found(evidence.site, evidence.without_pod, effect=effect)


def add_removals(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the commands that remove the members without pods, if a leader can do so."""
    if evidence.leader is None or not Voters(evidence).have_majority():
        return found

    lines = [found.footnote]
    for name in evidence.without_pod:
        removal = advice.REMOVE_WITHOUT_POD.found(evidence.site, [name])
        free_name = advice.FREE_NAME.found(evidence.site, [name])
        lines += (str(removal), str(free_name))
    return found._replace(footnote="\n".join(lines).strip())


def add_possible_restart(found: Finding, evidence: Evidence) -> Finding:
    """On Kubernetes, add to a finding that its silent servers may be restarting. Kubernetes does
    not show a restart after the `stop` command, because the replica restarts inside the same
    container.
    """
    is_silence = found.cause in {Cause.MEMBER_DOWN, Cause.LEADER_UNREACHABLE}
    if not evidence.is_on_kubernetes or not is_silence:
        return found

    recently_heard = evidence.heard_within(JUST_STARTED_S * 1_000_000)
    if not recently_heard.issuperset(found.servers):
        return found

    found = found._replace(step="").then(advice.RESTARTING.found(servers=found.servers))
    if evidence.unreached:
        return found.then(advice.STILL_UNREACHED.found())
    return found


def add_pod_problems(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the problems that Kubernetes reports about the pods.

    If they explain why servers are silent, they replace the guessed causes.
    """
    if not evidence.pods:
        return found

    # Waiting pods may have data, so no advice that gives it up may remain.
    if _silent_with_waiting_pods(evidence) or _pods_explain(found, evidence):
        return _replace_with_reports(found, evidence)
    return _append_reports(found, evidence)


def _append_reports(found: Finding, evidence: Evidence) -> Finding:
    """Keep the text and the command of a finding, and add the reports about the pods."""
    service = _service(evidence)
    implies_service = found.cause in (Cause.NONE, Cause.MEMBER_DOWN) or found.is_loss
    if not implies_service and service.problem != found.problem:
        found = found.then(service)

    for report in _pod_reports(evidence):
        found = found.then(report)

    events_command = _see_events(evidence).command
    return found.then(advice.POD_DETAILS.found(command=events_command))


def _replace_with_reports(found: Finding, evidence: Evidence) -> Finding:
    """Keep the cause of a finding, but take the text and the command from the state of the pods."""
    pods = evidence.pods
    waiting = _silent_with_waiting_pods(evidence)
    absent = waiting or found.servers
    outdated = [name for name in waiting if pods[name].is_outdated and not pods[name].lacks_node]
    are_starting = all(_is_pod_new(evidence, name) and not pods[name].has_failed for name in absent)

    reports = _pod_reports(evidence)
    if outdated:
        parts = [*reports, advice.PODS_OUTDATED.found(evidence.site, outdated)]
    elif are_starting:
        how = "stopped, and will be started again" if waiting else "started"
        started = advice.PODS_STARTED.found(servers=absent, how=how)
        command_only = _see_events(evidence)._replace(problem="")
        parts = [started, *reports, command_only]
    else:
        parts = [*reports, _see_events(evidence)]

    headline, *details = parts
    replacement = reduce(Finding.then, [headline, _service(evidence), *details])
    return replacement._replace(
        cause=found.cause, servers=tuple(absent), is_urgent=bool(waiting) or found.is_urgent
    )


def _pod_reports(evidence: Evidence) -> list[Finding]:
    """Return a report for each reason that Kubernetes gives, the worst first. If a process has
    failed, a last report says how to read its log.
    """
    pods = evidence.pods
    names = _pods_worst_first(evidence)
    by_reason: dict[str, list[str]] = {}
    for name in names:
        by_reason.setdefault(pods[name].why, []).append(name)

    reports = [advice.POD_REPORT.found(servers=alike, why=why) for why, alike in by_reason.items()]
    if failed := [name for name in names if pods[name].has_failed]:
        logs = kubectl_command(evidence.places.namespace, "logs", failed[0], "--previous")
        reports.append(advice.POD_LOG.found(command=logs))
    return reports


def _see_events(evidence: Evidence) -> Finding:
    """Advise reading the events of the worst pod, or of the StatefulSet if that pod is missing."""
    names = _pods_worst_first(evidence)
    worst = evidence.pods[names[0]]
    if worst.found is None:
        return advice.POD_NOT_CREATED.found(evidence.site, names)
    return advice.POD_EVENTS.found(evidence.site, names)


def _pods_worst_first(evidence: Evidence) -> list[str]:
    def severity(name: str) -> tuple[bool, bool, bool]:
        pod = evidence.pods[name]
        is_silent = name not in evidence.answers
        return is_silent, pod.is_waiting, pod.has_failed

    return sorted(evidence.pods, key=severity, reverse=True)


def _silent_with_waiting_pods(evidence: Evidence) -> list[str]:
    pods = evidence.pods
    return [name for name in evidence.silent if name in pods and pods[name].is_waiting]


def _pods_explain(found: Finding, evidence: Evidence) -> bool:
    """Whether a finding only says that servers are not heard, and their pods show the reason."""
    if found.cause in {Cause.MEMBERS_DOWN, Cause.NO_ANSWER, Cause.NAME_NOT_RESOLVED}:
        if not found.servers:
            return False
        return all(_has_just_failed(evidence, name) for name in found.servers)

    is_silence = found.cause in {Cause.MEMBER_DOWN, Cause.MEMBER_APART, Cause.LEADER_UNREACHABLE}
    is_start = found.cause == Cause.CATCHING_UP and not found.is_urgent
    if not is_silence and not is_start:
        return False
    return all(pod_explains(evidence, name) for name in found.servers)


def pod_explains(evidence: Evidence, name: str) -> bool:
    """Whether the state of a server's pod explains why the server is not heard."""
    # A replica that is cut off is not Ready either, so that alone explains nothing.
    if (pod := evidence.pods.get(name)) is None:
        return False
    return pod.is_waiting or pod.started_ago_s is None or _is_pod_new(evidence, name)


def _has_just_failed(evidence: Evidence, name: str) -> bool:
    """Whether the replica's pod reports a failure, and is waiting to restart or has only just
    restarted.
    """
    pod = evidence.pods.get(name)
    if pod is None or not pod.has_failed:
        return False
    return pod.is_waiting or _is_pod_new(evidence, name)


def _is_pod_new(evidence: Evidence, name: str) -> bool:
    ago_s = evidence.pods[name].started_ago_s
    return ago_s is not None and ago_s < JUST_STARTED_S


def _service(evidence: Evidence) -> Finding:
    """The finding that says whether the cluster serves clients, and whether it tolerates
    a failure.
    """
    leader = evidence.leader
    if not evidence.is_open or len(working_voters(evidence)) < Voters(evidence).needed:
        return advice.SERVES_NOT.found()

    waiting = waiting_writes(evidence, leader.name) if leader else None
    if waiting:
        return Finding.note(waiting.problem)

    case = case_by_tolerance(
        evidence,
        none=advice.SERVES,
        until_stops=advice.SERVES_WITH_STOPPING_SPARE,
        lasting=advice.SERVES_WITH_SPARE,
    )
    return case.found()
