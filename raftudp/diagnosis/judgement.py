"""Decides from the evidence what is wrong with a cluster. The first rule that applies wins."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import reduce
from itertools import groupby
from typing import Final, assert_never, overload

from raftudp.common.compat.releases import is_later
from raftudp.common.durations import duration_text
from raftudp.common.sentences import Names
from raftudp.common.sizes import size_text
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, Cluster, ServerId
from raftudp.diagnosis import advice, plans, versions
from raftudp.diagnosis.certificate_reports import CertificateReport
from raftudp.diagnosis.commands import (
    UNKNOWN_ADDRESS,
    UNKNOWN_NAME,
    Site,
    kubectl_command,
    start_command,
)
from raftudp.diagnosis.election_timeouts import ADVISED_MS_MAXIMUM, advised_timeouts
from raftudp.diagnosis.evidence import (
    THROTTLED_PERCENT,
    UNHEARD_US,
    Evidence,
    OwnState,
    has_log,
    log_end,
    log_position,
)
from raftudp.diagnosis.failed_request import (
    LEADER_MISSED_US,
    NO_KEY,
    Condition,
    Contact,
    FailedRequest,
    resolve_advice,
    with_errors,
)
from raftudp.diagnosis.finding import Case, Finding
from raftudp.diagnosis.path_figures import ELECTION_TIMEOUT, LAG_BYTES, LASTING_LOSS, ROUND_TRIP
from raftudp.diagnosis.places import Prompt
from raftudp.diagnosis.reports import send_errors_of
from raftudp.diagnosis.restore_report import RestoreReport, restore_report
from raftudp.diagnosis.stopped_machine import stopped_machine
from raftudp.diagnosis.wait_figures import (
    BEHIND_US,
    COMMIT_WAIT,
    DISK_WAIT,
    FOLLOWERS_BEHIND,
    FOLLOWERS_LOSSY,
    STOP_LEFT,
)
from raftudp.formats.wire import recent_figures, replica_states
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.system.marker.content import MarkerContent, MarkerState
from raftudp.system.network.addresses import is_same_server
from raftudp.version import parse_reported_version

SAFE_MEMBERS: Final = 3
"""The smallest number of members with which a cluster tolerates a failure."""
RECENT_US: Final = 5_000_000
JUST_STARTED_S: Final = 30
"""Uptime below which a replica counts as just started. The leader may need this long to find a new
process: the DNS of Kubernetes caches addresses.
"""
SLOW_DISK_US: Final = 250_000
LONG_WAIT_US: Final = 500_000
"""Queueing time of requests above which a replica counts as overloaded."""
LONG_PAUSE_US: Final = 1_000_000
"""Duration of one event-loop iteration above which a replica is reported as overloaded or
suspended. A single such pause delays requests, whether or not it causes an election.
"""
SLOW_US: Final = 200_000
"""Round-trip time to the leader above which a follower counts as slow, because it delays writes."""
LAG_ENTRIES: Final = 1_000
"""Number of missing log entries above which a follower counts as behind."""
MANY_ELECTIONS: Final = 3
CALM_US: Final = 60_000_000
"""Time since the latest election after which frequent elections are no longer reported."""
CLOCKS_APART_US: Final = 1_000_000
"""Smallest difference between two servers' clocks that is reported. A smaller one could come from
the servers answering at different moments, although all are asked at once.
"""


@overload
def judge(evidence: Evidence | OwnState | FailedRequest) -> Finding: ...
@overload
def judge(evidence: Evidence, plan: plans.RepairPlan) -> Finding | None: ...
def judge(
    evidence: Evidence | OwnState | FailedRequest, plan: plans.RepairPlan | None = None
) -> Finding | None:
    """Return a finding with the most likely cause of a problem, and what to do.

    With a repair `plan`, return the objection to that plan instead, or None if there is none.
    """
    if isinstance(evidence, OwnState):
        return _replica(evidence)
    if isinstance(evidence, FailedRequest):
        return _request(evidence)
    if plan is not None:
        return _objection(evidence, plan)
    found = _with_versions(evidence)
    if found.is_urgent or found.remedy or not evidence.is_open:
        return found
    return reduce(Finding.then, side_notes(evidence), found)


def side_notes(evidence: Evidence) -> list[Finding]:
    """Return the notes that are not failures: message loss, an unfinished upgrade, and clocks that
    differ.
    """
    lossy = evidence.followers_in(FOLLOWERS_LOSSY)  # an older leader does not name these followers
    notes = [
        advice.LOSSY_PATH.found(percent=percent).then(
            advice.LOSSY_FOLLOWERS.found(servers=lossy, leader=leader) if lossy else None
        )
        for leader, percent in evidence.figure(LASTING_LOSS).items()
    ]
    return [*notes, *filter(None, (versions.open_upgrade(evidence), _differing_clocks(evidence)))]


def _differing_clocks(evidence: Evidence) -> Finding | None:
    times = sorted((us, name) for name, us in evidence.figure(recent_figures.TIME_OF_DAY).items())
    if not times or (apart_us := times[-1][0] - times[0][0]) < CLOCKS_APART_US:
        return None
    return advice.CLOCKS_DIFFER.found(
        ahead=times[-1][1], behind=times[0][1], seconds=apart_us / 1e6
    )


def _objection(evidence: Evidence, plan: plans.RepairPlan) -> Finding | None:
    if isinstance(plan, plans.InitAfterLoss | plans.Recover | plans.FinishRecovery):
        if found := versions.objection_to_new_epoch(evidence.answers.values()):
            return found

    match plan:
        case plans.Init(site):
            return _init(evidence, site)
        case plans.InitAfterLoss(site):
            return _init_after_loss(evidence, site)
        case plans.Recover(survivor):
            return _recover(evidence, survivor)
        case plans.FinishRecovery(survivor):
            return _finish_recovery(evidence, survivor)
        case plans.Wipe(servers):
            return _wipe(evidence, servers)
        case plans.SkipIndex(index):
            return _skip(evidence, index)
        case _:
            assert_never(plan)


# -- majorities ------------------------------------------------------------------------------------


def _majority_of(members: int) -> int:
    """Return the size of the smallest majority in a cluster of `members` servers."""
    return members // 2 + 1


def tolerated_failures(members: int) -> int:
    """Return the number of failures that a cluster of `members` servers tolerates."""
    return members - _majority_of(members)


class Voters:
    """The voting members that may still have their data, according to the most recent log.

    A member that answers with a different instance ID has lost its data, even if it is catching up.
    A member that does not answer is assumed to have its data, unless it is known to be gone.
    """

    def __init__(self, evidence: Evidence) -> None:
        members = evidence.newest[0].membership.members if evidence.newest else ()
        instances = {
            member.name: member.instance_id for member in members if member.instance_id is not None
        }
        answers = evidence.answers
        self.needed = _majority_of(len(members))
        self.answering = [
            n for n, answer in answers.items() if answer.instance_id == instances.get(n)
        ]
        self.silent = [name for name in evidence.may_have_data if name in instances]

    def have_majority(self) -> bool:
        """Whether the voters that answer are a majority."""
        return len(self.answering) >= self.needed

    def is_quorum_lost(self) -> bool:
        """Whether the answering and the silent voters together are fewer than a majority."""
        return len(self.answering) + len(self.silent) < self.needed


# -- what is wrong with a cluster ------------------------------------------------------------------


def _with_versions(evidence: Evidence) -> Finding:
    """Diagnose the cluster, including problems that are caused by the replicas' software
    versions.
    """
    # A replica that waits for its peers to be upgraded looks as if it were cut off or empty.
    answers = evidence.answers.values()
    if stopped := versions.stopped_rollout(answers):
        return stopped

    found = _cluster(evidence)
    if not found.is_loss and (names := versions.left_behind(evidence)):
        behind = advice.LEFT_BEHIND.found(servers=names)
        is_symptom = found.cause in ("member-apart", "catching-up") and set(found.servers) <= set(
            names
        )
        if is_symptom or not found.is_urgent or found.cause == "members-apart":
            return behind
        return found.then(behind._replace(cause=""))

    if not found.is_urgent and (unusable := versions.unusable_cluster(answers)):
        return found._replace(footnote=f"{found.footnote}\n{unusable}".strip())
    return found


def _split_brain(evidence: Evidence) -> Finding | None:
    """Return a finding if one cluster is serving while other servers belong to a different cluster,
    or if servers remain in an epoch that a recovery has replaced.
    """
    sides: dict[Cluster, dict[str, StatusAnswer]] = {}
    for address, _, answer, _ in evidence.reports:  # both sides may use the same names
        if answer is not None and answer.cluster is not None:
            sides.setdefault(answer.cluster, {})[address] = answer
    opened = [one for one, side in sides.items() if any(a.is_open for a in side.values())]
    serving = [one for one in opened if any(a.leader.name for a in sides[one].values())]
    if len(sides) < 2 or not serving:
        return None

    names = {one: Names(answer.name for answer in side.values()) for one, side in sides.items()}
    latest = max(opened, key=lambda one: one.epoch)
    if old := [c for c in sides if c.cluster_id == latest.cluster_id and c.epoch < latest.epoch]:
        is_written = any(one in serving for one in old)
        return advice.SPLIT_BRAIN.found(
            servers=[name for one in old for name in names[one]],
            addresses=Names(address for one in old for address in sides[one]),
            recovered=names[latest],
            epoch=latest.epoch,
            effect="clients can write there" if is_written else "stale reads can return it",
        )

    if len(serving) < 2:
        ours = serving[0]
        others = [one for one in sides if one.cluster_id != ours.cluster_id]
        if not others:
            return None
        return advice.OTHER_CLUSTER.found(
            servers=[name for one in others for name in names[one]],
            addresses=Names(address for one in others for address in sides[one]),
            others=names[ours],
            cluster_id=ours.cluster_id,
        )

    texts = [f"{names[c]} (cluster {c.cluster_id.hex()}, at {Names(sides[c])})" for c in serving]
    return advice.TWO_CLUSTERS.found(sides="; ".join(texts))


def _cluster(evidence: Evidence) -> Finding:
    if split := _split_brain(evidence):
        return split

    if evidence.newest:
        found = _interrupted_recovery(evidence) or _with_data(evidence)
    else:
        found = _without_data(evidence)
    if evidence.without_pod and not any(pod.is_waiting for pod in evidence.pods.values()):
        found = _members_without_pods(evidence)

    here = evidence.processes
    if evidence.is_beside_up and found.cause in {"members-apart", "member-apart"}:
        found = found._replace(step=advice.ASK_UP)  # one machine has no firewall between them
    if found.cause in {"members-down", "members-apart", "member-down", "member-apart"}:
        if not (here and here.stopped) and (reason := _reason_for_silence(evidence)):
            # What a server has seen comes before the general advice.
            found = found._replace(step="").then(reason._replace(step=reason.step or found.step))

    found = _with_pods(_with_restart(found, evidence), evidence).then(_blocked_join(evidence))
    found = _with_low_limits(found, evidence).then(_waiting_stop(evidence))
    found = _with_removals(found, evidence)

    if here is None:
        return found
    if names := here.misconfigured:
        return advice.WRONG_SETTINGS.found(servers=names, failure=here.failures[names[0]])

    if here.paused or here.cut_off:
        case = advice.PAUSED if here.paused else advice.CUT_OFF
        found = _with_fault(found, case.found(evidence.site, here.paused or here.cut_off))
    for name, failure in here.failures.items():
        found = found.then(advice.PROCESS_FAILED.found(servers=[name], failure=failure))

    if found.is_loss and here.set_aside:
        folders = advice.SET_ASIDE.found(folders=", ".join(here.set_aside))
        return found._replace(footnote=f"{found.footnote}\n{folders}".strip())
    return found


def _with_fault(found: Finding, fault: Finding) -> Finding:
    """Rewrite `found` to name `fault`, a failure that the user has injected, such as a pause.

    Ending the fault loses no data, so that advice replaces all other advice.
    """
    if found.cause in {advice.WORKS.cause, "member-apart"}:
        found = advice.WORKS_WITH_FAULT.found(servers=fault.servers, fault=fault.problem)
        return found._replace(remedy=fault.remedy)
    if found.cause == advice.WRONG_KEY.cause:
        found = advice.ALL_PAUSED.found(servers=found.servers)
    return found._replace(step="", footnote="", advises_recovery=False).then(fault)


# -- a server with data answers -------------------------------------------------------------------


def _with_data(evidence: Evidence) -> Finding:
    voters = Voters(evidence)
    leader = evidence.leader
    if evidence.silent_leader and evidence.silent_leader in evidence.unreached:
        return _at_addresses(advice.LEADER_UNREACHED, evidence, [evidence.silent_leader])

    is_reported = "quorum-lost" in evidence.states and not voters.have_majority()
    # To the replicas, a server whose data ended with its process is only unreachable.
    if is_reported or (evidence.gone and voters.is_quorum_lost()):
        return _quorum_lost(evidence)

    heard = [n for n in voters.silent if _is_heard(evidence, n) and evidence.runs(n) is not False]
    if len(voters.answering) + len(heard) < voters.needed:
        return _no_majority(evidence, voters)

    machines = {evidence.names[at]: stopped_machine(one) for at, one in evidence.diagnoses.items()}
    if stopped := next(filter(None, machines.values()), None):
        return stopped.finding(
            [name for name in machines if machines[name] == stopped], evidence.site
        )

    if leader is None:
        return _no_leader(evidence, voters)

    found = next(filter(None, _with_leader(evidence, leader)))
    if not (refused := list(_refused_files(evidence))):
        return found

    files = reduce(Finding.then, [*refused, advice.REPAIR_FILES.found()])
    # Another problem can last for days, and must not hide that a removed user still gets in.
    is_worse = found.cause not in (advice.WORKS.cause, advice.CERTIFICATE_EXPIRING.cause)
    return found.then(files._replace(cause="")) if is_worse else files


def _at_addresses(case: Case, evidence: Evidence, names: Sequence[str]) -> Finding:
    return case.found(servers=names, addresses=Names(evidence.addresses[name] for name in names))


def _refused_files(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings about files that gateways or replicas can't use. Servers that have the same
    problem share a finding.
    """
    for (file, error), reports in groupby(evidence.refused_files, lambda each: each[:2]):
        servers = [each.server for each in reports]
        name = file.replace("_", " ")
        yield advice.FILE_REFUSED.found(servers=servers, file=name, error=error)
    for file, case in advice.REPLICA_FILES_REFUSED.items():
        if replicas := evidence.figure(f"refused:{file}"):
            yield case.found(servers=sorted(replicas))


def _interrupted_recovery(evidence: Evidence) -> Finding | None:
    """Return a finding if the marker file records a recovery that can still be finished."""
    marker = evidence.marker
    if marker is None or marker.state is not MarkerState.RECOVERING or evidence.is_open:
        return None
    for name, answer in evidence.answers.items():
        is_survivor = marker.membership.is_filled_by(ServerId(name, answer.instance_id))
        if is_survivor or answer.cluster == marker.cluster:
            survivor = marker.survivor.name
            epoch = marker.cluster.epoch
            found = advice.RECOVERY_INTERRUPTED.found(evidence.site, survivor=survivor, epoch=epoch)
            return found if evidence.leader else found._replace(cause="quorum-lost")
    return None


def _quorum_lost(evidence: Evidence) -> Finding:
    best = evidence.newest[0]
    site = evidence.site
    silent = _blocking_recovery(evidence)
    check = advice.other_directory_note(site.places) if best.durability == "disk" else ""
    if silent:
        found = _missing(advice.NEWER_COPY_POSSIBLE, evidence, silent, log=best, check=check)
        found = _or_recover(found, evidence)
    else:
        found = advice.QUORUM_LOST.found(site, survivor=best.name, log=best, check=check)
        # The survivor may have missed removals, and so count members that no longer exist.
        if unheard := Voters(evidence).silent:
            found = found.then(advice.START_SILENT_FIRST.found(servers=unheard))
    return _without_rollout(found._replace(advises_recovery=True), site)


def _without_rollout(found: Finding, site: Site) -> Finding:
    """On Kubernetes, add to a finding the warning not to start a rollout of the pods."""
    # On Kubernetes, a rollout could end the pod with the last copy of the data.
    return found if site.places.known_in_pod is None else found.then(advice.NO_ROLLOUT.found())


def _blocking_recovery(evidence: Evidence) -> list[str]:
    """The silent servers that must start, or be declared gone, before a recovery is allowed."""
    marker = evidence.marker
    voters = Voters(evidence)
    if marker is not None:
        latest_served = marker.cluster.epoch
        if marker.state is MarkerState.RECOVERING:
            latest_served -= 1
        if log_position(evidence.newest[0])[0] < latest_served:
            return evidence.may_have_data  # the members of the later epoch are not known
    return [] if voters.is_quorum_lost() else voters.silent


def _or_recover(found: Finding, evidence: Evidence) -> Finding:
    silent = _blocking_recovery(evidence)
    if evidence.still_heard(silent):
        return found
    last = advice.RECOVER_WITHOUT.found(evidence.site, silent, survivor=evidence.newest[0].name)
    return found._replace(footnote=str(last), advises_recovery=True)


def _no_majority(evidence: Evidence, voters: Voters) -> Finding:
    if not voters.silent:  # the replicas will soon report a lost quorum
        return advice.TOO_FEW_VOTERS.found()

    # The silent members may be a majority that works, behind a firewall or in another site.
    hidden = [name for name in voters.silent if evidence.runs(name) is not False]
    may_work = not (evidence.processes or evidence.is_beside_up) and len(hidden) >= voters.needed
    found = _missing(
        advice.NO_MAJORITY_REACHED if may_work else advice.NO_MAJORITY,
        evidence,
        voters.silent,
        voters=Names(voters.answering),
        count=len(voters.answering),
        members=len(evidence.members),
        needed=voters.needed,
    )

    if voters.is_quorum_lost():  # starting the silent members is not enough
        return found._replace(is_urgent=False)
    if evidence.processes or evidence.is_beside_up or not voters.answering:
        return found
    return _or_recover(found, evidence)


def _no_leader(evidence: Evidence, voters: Voters) -> Finding:
    cut_off = evidence.processes.cut_off if evidence.processes else ()
    if cut_off and max(1, len(set(voters.answering) - set(cut_off))) < voters.needed:
        # No election can succeed, so there is no reason to wait for one.
        return advice.MEMBERS_APART.found(servers=voters.answering)._replace(is_urgent=True)

    if evidence.silent_leader:
        found = _at_addresses(advice.LEADER_SILENT, evidence, [evidence.silent_leader])
        return found if evidence.has_waited else found._replace(cause=advice.ELECTION.cause)

    # Present silence outranks an earlier pause.
    is_apart = evidence.diagnoses and all(map(evidence.is_cut_off, evidence.diagnoses))
    if not is_apart and (slow := _delay(evidence) or _long_round_trip(evidence)):
        return advice.SLOW_ELECTION.found(servers=slow.servers).then(slow)

    if not evidence.has_waited:
        return advice.ELECTION.found()

    for address, name in evidence.names.items():
        is_silence = evidence.is_cut_off(address) or _reason_for_silence(evidence)
        if (refusals := evidence.refused_votes(address)) and not is_silence:
            return advice.VOTES_REFUSED.found(servers=[name], refusal=refusals[-1])
    return _leader_twice(evidence, voters) or advice.MEMBERS_APART.found(servers=voters.answering)


def _leader_twice(evidence: Evidence, voters: Voters) -> Finding | None:
    """Return a finding if all voters follow a leader, but this client has asked its replacement."""
    leaders = {evidence.answers[name].leader for name in voters.answering}
    if len(leaders) != 1:
        return None
    name, member = leaders.pop()
    if name not in evidence.answers or name in voters.answering:
        return None
    if evidence.answers[name].uptime_s * 1_000 <= 2 * ADVISED_MS_MAXIMUM:
        return None  # followers name a crashed leader until their election timeout
    if is_same_server(other := evidence.addresses[name], member):
        return None
    return advice.RUNS_TWICE.found(servers=[name], member=member, other=other)


def _with_leader(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding | None]:
    """The findings about a cluster with a leader and a majority, the most important first."""
    answers = evidence.answers
    if not leader.is_open:
        yield _not_open(evidence, leader)
    yield reported_restore(evidence)
    yield differing_machines(evidence)

    newer, _ = parse_reported_version(leader.version)
    for name, answer in answers.items():
        version, _ = parse_reported_version(answer.version)
        if answer.state == replica_states.CATCHING_UP and is_later(newer, version):
            yield advice.MEMBER_OUTDATED.found(servers=[name], version=version, newer=newer)

    yield _full_store(evidence, leader.name)
    yield _waiting_writes(evidence, leader.name)
    yield from _absent_members(evidence, leader)
    if expired := [each for each in evidence.certificates if each.has_expired]:
        yield expiring_certificate(expired)

    yield from _running_twice(evidence, leader)
    for name, answer in answers.items():
        if answer.is_dismissed:
            undo = advice.UNDO_REMOVAL.found(evidence.site, [name])
            yield advice.REMOVED.found(servers=[name])._replace(footnote=str(undo))
        if answer.state == replica_states.CATCHING_UP or answer.cluster is None:
            is_new = evidence.is_on_kubernetes and answer.uptime_s < JUST_STARTED_S
            case = advice.STARTED_CATCHING_UP if is_new else advice.CATCHING_UP
            yield case.found(servers=[name])

    yield _frequent_elections(evidence, leader.name)
    yield _delay(evidence)
    yield _long_round_trip(evidence)
    yield _all_followers_slow(leader)

    lacks_much = leader.name in evidence.figure(LAG_BYTES)  # a few entries can have megabytes
    most = max((follower.lag_entries for follower in leader.followers), default=0)
    for name, _index, lag, rtt_us, _heard_us in leader.followers:
        if (rtt_us or 0) > SLOW_US or lag > LAG_ENTRIES or (lacks_much and lag == most > 0):
            yield advice.SLOW_MEMBER.found(servers=[name], ms=(rtt_us or 0) / 1000, lag=lag)
    yield _followers_behind(evidence, leader.name)

    if evidence.certificates:
        yield expiring_certificate(evidence.certificates)
    for report in evidence.backups:
        if report.has_failed or report.is_overdue:
            case = advice.BACKUP_FAILED if report.has_failed else advice.BACKUP_OVERDUE
            yield case.found(it=report)

    ages = " ".join(report.text for report in evidence.backups)
    yield advice.WORKS.found(leader=leader.name)._replace(step=ages)


def _running_twice(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding]:
    """Yield a finding for each process that has the name of a member that still runs."""
    for other, _, answer, _ in evidence.reports:
        if answer is None or not (member := evidence.running_twice.get(answer.name)):
            continue
        if not leader.membership.is_filled_by(ServerId(answer.name, answer.instance_id)):
            yield advice.RUNS_TWICE.found(servers=[answer.name], member=member, other=other)


def _all_followers_slow(leader: StatusAnswer) -> Finding | None:
    """Return a finding if there are several followers and all answer the leader late, so that no
    single follower is the likely cause.
    """
    round_trips = {name: rtt_us or 0 for name, _index, _lag, rtt_us, _heard_us in leader.followers}
    if len(round_trips) <= 1 or (shortest_us := min(round_trips.values())) <= SLOW_US:
        return None
    return advice.ALL_FOLLOWERS_SLOW.found(
        servers=sorted(round_trips), leader=leader.name, ms=shortest_us / 1000
    )


def _lagging(evidence: Evidence) -> set[str]:
    """Return the names of the servers that answer, but wait for their disk or lag behind the
    leader, and so can't store a new entry soon.
    """
    return {*evidence.figure(DISK_WAIT), *evidence.followers_in(FOLLOWERS_BEHIND)}


def _working(evidence: Evidence) -> set[str]:
    """Return the names of the leader and of the voters that answer it."""
    leader = evidence.leader
    if leader is None:
        return set()

    voters = Voters(evidence)
    running = [*voters.answering, *(name for name in voters.silent if name in evidence.unreached)]
    return {name for name in running if name == leader.name or _is_heard(evidence, name)}


def _spare_voters(evidence: Evidence, without: Collection[str] = ()) -> int:
    """Return how many more voters than a majority can store a new entry soon, not counting those in
    `without`. The result is negative if they are no majority.
    """
    storing = _working(evidence).difference(_lagging(evidence), without)
    return len(storing) - Voters(evidence).needed


def _stopping(evidence: Evidence) -> set[str]:
    """Return the names of the replicas that are known to have been told to stop."""
    # A replica reports its wait only after some seconds, but its pod shows it at once.
    ending = {name for name, pod in evidence.pods.items() if pod.is_ending}
    return ending.union(evidence.figure(STOP_LEFT))


def _by_tolerance(evidence: Evidence, *, none: Case, until_stops: Case, lasting: Case) -> Case:
    """Choose a case by whether the cluster tolerates a further failure, and whether it still does
    without the replicas that wait to stop.
    """
    if _spare_voters(evidence, without=_stopping(evidence)) > 0:
        return lasting
    return until_stops if _spare_voters(evidence) > 0 else none


def _waiting_writes(evidence: Evidence, leader: str) -> Finding | None:
    """The finding if the leader commits nothing, or if its next commit needs a server that lags."""
    voters = Voters(evidence)
    lagging = _lagging(evidence)
    running = [*voters.answering, *(name for name in voters.silent if name in evidence.unreached)]
    heard = _working(evidence)
    wait_us = evidence.figure(COMMIT_WAIT).get(leader, 0)
    if not wait_us and (not lagging or len(heard - lagging) >= voters.needed):
        return None

    reason = (
        _disks_behind(evidence)
        or _followers_behind(evidence, leader)
        or _delay(evidence)
        or _long_round_trip(evidence)
        or advice.NO_COMMIT.found(leader=leader, seconds=wait_us / 1e6)
    )
    problem = f"{advice.WRITES_WAIT.problem} {reason.problem}"
    found = reason._replace(problem=problem, is_urgent=True)

    if apart := [name for name in running if name not in heard | lagging]:
        found = found.then(advice.ALSO_APART.found(servers=apart))
    if down := [n for n in evidence.silent if n in evidence.members and n not in running]:
        found = found.then(_missing(advice.ALSO_DOWN, evidence, down))
    return found


def _disks_behind(evidence: Evidence) -> Finding | None:
    if not (waits := evidence.figure(DISK_WAIT)):
        return None
    return advice.DISK_BEHIND.found(servers=sorted(waits), seconds=max(waits.values()) / 1e6)


def _followers_behind(evidence: Evidence, leader: str) -> Finding | None:
    if not (names := evidence.followers_in(FOLLOWERS_BEHIND)):
        return None
    return advice.MEMBER_BEHIND.found(servers=names, leader=leader, seconds=BEHIND_US / 1e6)


def _absent_members(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding | None]:
    """The findings about servers that this client or the leader does not hear."""
    answers = evidence.answers
    members = Names(evidence.members)

    # A member that receives nothing still asks for votes. It works only if it answers the leader.
    unreached = [n for n in members if n in evidence.unreached and _is_heard(evidence, n)]
    if missing := [name for name in evidence.silent if name in members and name not in unreached]:
        case = _by_tolerance(
            evidence,
            none=advice.MEMBER_DOWN,
            until_stops=advice.SPARE_STOPPING,
            lasting=advice.SPARE_DOWN,
        )
        yield _missing(case, evidence, missing)
    if unreached:
        yield _at_addresses(advice.MEMBER_UNREACHED, evidence, unreached)

    outside = [name for name in evidence.silent if name not in leader.membership.dismissed]
    if outside and len(members) < SAFE_MEMBERS:
        yield _missing(advice.ONLY_COPY, evidence, outside, members=members, leader=leader.name)

    if apart := [n for n in evidence.heard_us if n in answers and not _is_heard(evidence, n)]:
        yield versions.ignored_members(leader, [answers[name] for name in apart])
        if evidence.figure(DISK_WAIT).keys() >= set(apart):
            yield _disks_behind(evidence)  # a follower stops answering if its disk hangs for long
        unexplained = [name for name in apart if not _has_just_started(evidence, name)]
        case = advice.MEMBER_APART if unexplained else advice.JUST_STARTED
        yield case.found(servers=unexplained or apart, leader=leader.name)


def _blocked_join(evidence: Evidence) -> Finding | None:
    """Return a finding if a new server can't join because a member is down. The leader adds a
    server with a new name only while all members run.
    """
    leader = evidence.leader
    members = evidence.members
    down = [name for name in evidence.silent if name in members and not _is_heard(evidence, name)]
    if leader is None or not down:
        return None
    running = {*evidence.answers, *evidence.heard_within(UNHEARD_US)}
    new = sorted(running - {*members, *leader.membership.dismissed})
    return advice.JOIN_BLOCKED.found(servers=new, member=down[0]) if new else None


def _waiting_stop(evidence: Evidence) -> Finding | None:
    """Return a finding if replicas that were told to stop still wait. It names the members that the
    leader does not hear, except those without pods: another finding has the advice for them.
    """
    left_s = evidence.figure(STOP_LEFT)
    leader = evidence.leader
    if not left_s:
        return None

    stopping = sorted(left_s)
    left = duration_text(min(left_s.values()))
    followers = [name for name in evidence.members if leader and name != leader.name]
    unheard = [name for name in followers if not _is_heard(evidence, name)]
    awaited = Names(name for name in unheard if name not in evidence.without_pod)
    if not awaited:
        return advice.STOP_DELAYED.found(servers=stopping, left=left)

    found = advice.STOP_WAITS.found(servers=stopping, awaited=awaited, left=left)
    is_needed = _spare_voters(evidence, without=stopping) < 0
    return found.then(advice.STILL_NEEDED.found(servers=stopping) if is_needed else None)


def _has_just_started(evidence: Evidence, name: str) -> bool:
    """Whether a server's recent start explains why the leader does not hear it."""
    if evidence.processes is not None and evidence.processes.cut_off:
        return False
    uptime_s = evidence.answers[name].uptime_s
    heard_us = evidence.heard_us[name]
    is_unheard = heard_us is None or heard_us > uptime_s * 1_000_000
    return uptime_s < JUST_STARTED_S and (is_unheard or evidence.is_on_kubernetes)


def _with_restart(found: Finding, evidence: Evidence) -> Finding:
    """On Kubernetes, add to a finding that its silent servers may be restarting. Kubernetes does
    not show a restart after the `stop` command, because the replica restarts inside the same
    container.
    """
    if not evidence.is_on_kubernetes or found.cause not in {"member-down", "leader-unreachable"}:
        return found
    if not evidence.heard_within(JUST_STARTED_S * 1_000_000).issuperset(found.servers):
        return found
    found = found._replace(step="").then(advice.RESTARTING.found(servers=found.servers))
    return found.then(advice.STILL_UNREACHED.found() if evidence.unreached else None)


def expiring_certificate(reports: Sequence[CertificateReport]) -> Finding:
    """Return the finding about the first certificate to expire, with all gateways that use it.

    Gateway certificates take precedence over those of certificate authorities, which may be unused.
    """
    first = min(reports, key=lambda each: (each.is_authority, each.expires))
    servers = [each.server for each in reports if each._replace(server=first.server) == first]
    if first.is_authority:
        case = advice.AUTHORITY_EXPIRED if first.has_expired else advice.AUTHORITY_EXPIRING
    else:
        case = advice.CERTIFICATE_EXPIRED if first.has_expired else advice.CERTIFICATE_EXPIRING
    return case.found(servers=servers, it=first)


def _not_open(evidence: Evidence, leader: StatusAnswer) -> Finding:
    marker = evidence.marker
    epoch = log_position(leader)[0]
    survivor = leader.name
    is_ours = marker is not None and marker.cluster == leader.cluster
    state = marker.state if marker is not None and is_ours else None
    if epoch == FIRST_EPOCH or state in (MarkerState.CREATING, MarkerState.CREATED):
        return _unfinished_creation(advice.NOT_OPEN, evidence.site, epoch)
    if marker is not None and is_ours:
        survivor = marker.survivor.name
    return advice.EPOCH_NOT_OPEN.found(evidence.site, survivor=survivor, epoch=epoch)


def _unfinished_creation(usual: Case, site: Site, epoch: int) -> Finding:
    """Return the finding for a cluster whose creation was not finished. It is built from the
    template `usual`. A cluster that replaces a lost cluster gets other advice, except in the shell
    of `raftudp up`.
    """
    # A cluster that begins in a later epoch replaces a lost one, whose clients may be running.
    if epoch == FIRST_EPOCH or site.places.prompt is Prompt.SHELL_OF_UP:
        return usual.found(site)
    found = advice.REPLACEMENT_INTERRUPTED.found(site)
    return found._replace(cause=usual.cause, footnote=str(advice.FINISH_EMPTY.found(site)))


def reported_restore(evidence: Evidence) -> Finding | None:
    """The finding about a restore that the leader reports."""
    # Only the leader's report counts, because a follower may be behind.
    told = {evidence.names[address]: one for address, one in evidence.diagnoses.items()}
    leader = evidence.leader
    if leader is None or (report := restore_report(told.get(leader.name))) is None:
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
    return found.then(advice.RESTORE_WITHOUT_OPTIONS.found() if report.is_placeholder else None)


def _full_store(evidence: Evidence, leader: str) -> Finding | None:
    """Return a finding if the leader's store counts as full, or else None."""
    # Only the leader refuses writes. A new or older leader reports no refusal, but the sizes.
    used, maximum, has_refused = (
        evidence.figure(figure).get(leader, 0)
        for figure in ("data_memory_bytes", "data_bytes_maximum", "data_full")
    )
    if not is_full(used, maximum, has_refused=bool(has_refused)):
        return None
    return advice.STORE_FULL.found(used=size_text(used), maximum=size_text(maximum))


def _with_low_limits(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the replicas whose data limit is below what the store uses. That becomes the
    cause if there is no other.
    """
    if evidence.best_informed is None:
        return found

    # A replica that is catching up does not have the whole store yet.
    used = evidence.figure("data_memory_bytes").get(evidence.best_informed.name, 0)
    limits = evidence.figure("data_bytes_maximum")
    names = sorted(name for name, limit in limits.items() if limit < used)
    if not names:
        return found

    named_limits = Names(f"{name} ({size_text(limits[name])})" for name in names)
    if found.cause == advice.STORE_FULL.cause:  # that finding has the size and the advice
        return found.then(advice.LIMIT_EXCEEDED.found(limits=named_limits))

    low = advice.LIMIT_TOO_LOW.found(servers=names, used=size_text(used), limits=named_limits)
    low = low.then(_on_kubernetes(advice.RAISE_IN_STATEFUL_SET, evidence))
    if found.cause == advice.WORKS.cause:
        return low.then(found._replace(cause="", problem=""))
    return found.then(low._replace(cause=""))


def is_full(used: int, maximum: int, *, has_refused: bool) -> bool:
    """Whether a store that uses `used` of `maximum` bytes counts as full. `has_refused` says
    whether the leader has refused a write for lack of room.
    """
    # One very large write can be refused although most of the store is free.
    return maximum > 0 and used * 100 >= maximum * (50 if has_refused else 99)


def differing_machines(evidence: Evidence) -> Finding | None:
    """The finding if the user's state machine had other results on some servers than on the
    leader.
    """
    names = [name for name, index in evidence.figure("machine_differs_at").items() if index]
    return advice.MACHINE_DIFFERS.found(servers=names) if names else None


def _throttling(evidence: Evidence) -> Finding | None:
    told = evidence.figure(THROTTLED_PERCENT)
    return (
        advice.THROTTLED.found(servers=sorted(told), percent=max(told.values())) if told else None
    )


def _delay(evidence: Evidence) -> Finding | None:
    # Throttling also lengthens the measured writes and waits.
    if throttled := _throttling(evidence):
        return throttled
    if behind := _disks_behind(evidence):
        return behind

    slow = {name: us for name, us in evidence.figure("disk_write_us").items() if us > SLOW_DISK_US}
    if slow:
        seconds = max(slow.values()) / 1e6
        pauses = evidence.figure("pause_us")
        # Overload also causes pauses that are too short to measure, and 0.11.3 subtracts none.
        if all(pauses.get(name, 0) > LONG_PAUSE_US for name in slow):
            pause_s = max(pauses[name] for name in slow) / 1e6
            return advice.DISK_OR_PAUSE.found(servers=slow, seconds=seconds, pause=pause_s)
        return advice.SLOW_DISK.found(servers=slow, seconds=seconds)

    dropping = evidence.figure("dropped_ago_us")
    for name, wait_us in evidence.figure("request_wait_us").items():
        if wait_us > LONG_WAIT_US or name in dropping:
            dropped = ", and some were dropped or refused" if name in dropping else ""
            return advice.TOO_MANY_REQUESTS.found(
                servers=[name], seconds=wait_us / 1e6, dropped=dropped
            )

    for name, pause_us in evidence.figure("pause_us").items():
        if pause_us > LONG_PAUSE_US:
            used = evidence.figure("pause_cpu_us").get(name, 0) / 1e6
            return advice.OVERLOADED.found(servers=[name], seconds=pause_us / 1e6, used=used)
    return None


def _frequent_elections(evidence: Evidence, leader: str) -> Finding | None:
    count = max(evidence.figure(recent_figures.ELECTIONS).values(), default=0)
    ago_us = min(evidence.figure(recent_figures.ELECTION_AGO).values(), default=0)
    if count < MANY_ELECTIONS or ago_us > CALM_US:
        return None

    if throttled := _throttling(evidence):
        reason = throttled
    elif pauses := evidence.figure(recent_figures.LONGEST_PAUSE):
        longest_us = max(pauses.values())
        wanted_ms = advised_timeouts(2 * longest_us)
        case = advice.ELECTIONS_BY_PAUSES if wanted_ms else advice.ELECTIONS_BY_LONG_PAUSES
        reason = case.found(servers=sorted(pauses), seconds=longest_us / 1e6, wanted_ms=wanted_ms)
    else:
        slow = _delay(evidence) or _long_round_trip(evidence)
        reason = slow or advice.ELECTIONS_UNEXPLAINED.found(leader=leader)

    minutes = recent_figures.RECENT_US // 60_000_000
    return advice.FREQUENT_ELECTIONS.found(count=count, minutes=minutes).then(reason)


def _long_round_trip(evidence: Evidence) -> Finding | None:
    round_trips = evidence.figure(ROUND_TRIP)
    if not round_trips:
        return None
    name = max(round_trips, key=round_trips.__getitem__)
    wanted_ms = advised_timeouts(5 * round_trips[name])
    return (advice.LONG_ROUND_TRIP if wanted_ms else advice.TOO_LONG_ROUND_TRIP).found(
        servers=[name],
        ms=round_trips[name] / 1000,
        timeout_ms=evidence.figure(ELECTION_TIMEOUT).get(name, 0) // 1000,
        wanted_ms=wanted_ms,
    )


def _is_heard(evidence: Evidence, name: str) -> bool:
    heard_us = evidence.heard_us.get(name)
    return heard_us is not None and heard_us <= UNHEARD_US


# -- no server with data answers ------------------------------------------------------------------


def _without_data(evidence: Evidence) -> Finding:
    silent = evidence.may_have_data
    site = evidence.site
    if evidence.gone and not silent:
        return advice.LOST_WITH_PROCESSES.found(site, sorted(evidence.gone))
    if not evidence.answers:
        return _nobody_answers(evidence)
    if not silent:
        return _all_empty(evidence)

    if _is_new(evidence):
        return _missing(advice.NOT_ALL_STARTED, evidence, silent)

    found = _missing(advice.DATA_SILENT, evidence, silent)
    if evidence.states != {"total-loss"} or evidence.processes or evidence.still_heard(silent):
        return found
    last = _replace_without(site, silent, evidence.earlier_cluster)
    return found._replace(footnote=str(last))


def _all_empty(evidence: Evidence) -> Finding:
    states = evidence.states
    site = evidence.site
    if _is_new(evidence):
        if (marker := evidence.marker) is None or evidence.processes is not None:
            return advice.NOT_CREATED.found(site)
        return _unfinished_creation(advice.CREATION_INTERRUPTED, site, marker.cluster.epoch)

    if states == {replica_states.NOT_INITIALISED} and evidence.earlier_cluster is None:
        if not evidence.marker_problem:
            return advice.MARKER_UNUSED.found(file=evidence.unused_marker)
        return advice.MARKER_UNREADABLE.found(why=evidence.marker_problem)

    elsewhere = _data_elsewhere(evidence)
    # `raftudp up` knows all servers, so its replicas will soon find out that all data is lost.
    if elsewhere and evidence.processes is None:
        return elsewhere

    # Replicas that wait for a server that has left never find out that all are empty.
    if not elsewhere and (
        "total-loss" in states or states == {replica_states.NOT_INITIALISED} or evidence.left
    ):
        found = _total_loss(site, evidence.marker, evidence.used_cluster)
        is_recorded = evidence.marker or "total-loss" in states
        return found if is_recorded else found.then(advice.USED_BEFORE.found())

    case = advice.DATA_NOT_FOUND if evidence.has_waited else advice.DATA_SEARCH
    return case.found(site)


def _is_new(evidence: Evidence) -> bool:
    """Whether nothing suggests that a cluster was created."""
    return evidence.states == {replica_states.NOT_INITIALISED} and not (
        evidence.earlier_cluster or evidence.marker_problem or evidence.unused_marker
    )


def _data_elsewhere(evidence: Evidence) -> Finding | None:
    """Return a finding if all servers that answer are empty, but at least one of them receives
    messages from a member with data.
    """
    hearing = [name for name, answer in evidence.answers.items() if answer.state == "quorum-lost"]
    return advice.DATA_ELSEWHERE.found(servers=hearing) if hearing and not evidence.newest else None


def _total_loss(site: Site, marker: MarkerContent | None, used: bytes | None = None) -> Finding:
    """Return the finding for a cluster whose servers in `site` are all empty. If the marker file
    lists further members, which may have the data, the advice is to start them first.
    """
    asked = dict(site.servers)
    if marker and (unlisted := {name: at for name, at in marker.servers if name not in asked}):
        everyone = Site([*site.servers, *unlisted.items()], site.places)
        return advice.DATA_UNLISTED.found(everyone, unlisted)
    case = advice.TOTAL_LOSS
    other = advice.REPLACE_BY_EMPTY
    if site.places.prompt is Prompt.SHELL_OF_UP:
        case = advice.TOTAL_LOSS_HERE
        other = advice.REPLACE_BY_BACKUP
    cluster_id = used if marker is None else marker.cluster.cluster_id
    check = advice.other_directory_note(site.places)
    found = case.found(site, cluster_id=cluster_id, check=check)
    return found._replace(footnote=str(other.found(site, cluster_id=cluster_id)))


def _replace_without(site: Site, gone: Sequence[str], cluster_id: bytes | None) -> Finding:
    """Return the advice to replace a lost cluster without the servers in `gone`.

    Its command restores a backup. Its footnote shows how to create an empty cluster instead.
    """
    found = advice.RESTORE_WITHOUT.found(site, gone, cluster_id=cluster_id)
    empty = advice.REPLACE_BY_EMPTY.found(site, gone, cluster_id=cluster_id)
    return found._replace(footnote=str(empty))


# -- servers that do not answer -------------------------------------------------------------------


def _nobody_answers(evidence: Evidence) -> Finding:
    silent = evidence.silent
    runs = {evidence.runs(name) for name in silent}
    unresolved = [r.server for r in evidence.reports if r.cause == advice.UNRESOLVED.cause]
    if unresolved:
        found = advice.UNRESOLVED.found(evidence.site, map(evidence.names.__getitem__, unresolved))
        return found.then(_on_kubernetes(advice.NAMES_OF_PODS, evidence))

    if (send_errors := send_errors_of(evidence.reports)) and len(send_errors) == len(silent):
        return advice.CANT_SEND.found(servers=silent, unsent=with_errors(send_errors))

    if runs == {False}:
        case = advice.ALL_STOPPED if evidence.processes else advice.NOT_RUNNING
    else:
        case = advice.WRONG_KEY if True in runs else advice.NO_ANSWER
    hint = None if runs == {False} else _on_kubernetes(advice.READY_PODS, evidence)
    return _missing(case, evidence, silent).then(hint)


def _on_kubernetes(case: Case, evidence: Evidence) -> Finding | None:
    return case.found(evidence.site) if evidence.is_on_kubernetes else None


def _missing(case: Case, evidence: Evidence, silent: Sequence[str], **facts: object) -> Finding:
    """Return the finding of `case` for the `silent` servers, with advice on how to start them."""
    names = Names(silent)
    are_stopped = all(evidence.runs(name) is False for name in names)
    how = f"{names:is|are} not running" if are_stopped else f"{names:does|do} not answer"
    if (
        are_stopped
        and evidence.processes is None
        and set(names) <= dict(evidence.site.servers).keys()
    ):
        how += f" at {Names(evidence.addresses[name] for name in names)}"  # they may run elsewhere

    found = case.found(
        evidence.site,
        names,
        survivor=evidence.newest[0].name if evidence.newest and not evidence.leader else None,
        cluster_id=evidence.earlier_cluster,
        silence=f"{names} {how}",
        **facts,
    )

    start = _start(evidence, names)
    return found.then(start._replace(problem="") if start and case is advice.ONLY_COPY else start)


def _start(evidence: Evidence, silent: Sequence[str]) -> Finding | None:
    """Return advice on how to start the `silent` servers, or to see why they do not answer."""
    site = evidence.site
    here = evidence.processes
    stopped = [name for name in silent if evidence.runs(name) is False]
    if here is not None:
        return advice.START.found(site, here.stopped) if stopped else None
    if evidence.is_beside_up and stopped:
        return advice.START_BESIDE_UP.found(servers=stopped, line=start_command(stopped))
    if evidence.is_beside_up:
        return Finding("", advice.ASK_UP)
    if site.places.known_in_pod is not None or evidence.is_on_kubernetes:
        return advice.SEE_PODS.found(site)
    return _start_by_hand(evidence, silent, stopped)


def _start_by_hand(evidence: Evidence, silent: Sequence[str], stopped: list[str]) -> Finding | None:
    """Advise how to start or check silent servers outside `raftudp up` and Kubernetes.

    A `raftudp serve` command is offered only if the server's data is not needed. The data directory
    is unknown, so the command would start the server empty.
    """
    site = evidence.site
    names = stopped + [name for name in silent if evidence.runs(name) is None]
    if not names:
        heard = [name for name in silent if name in evidence.unreached]
        return _at_addresses(advice.IF_RUNNING, evidence, heard) if heard else None

    check = _at_addresses(advice.IF_ELSEWHERE if stopped else advice.IF_RUNNING, evidence, names)
    if not stopped:
        check = check.then(advice.PING.found(site, names))
        if not evidence.answers or _is_heard(evidence, names[0]):
            return check

    is_replaceable = _is_new(evidence) or (evidence.leader and Voters(evidence).have_majority())
    if any(answer.durability == "disk" for answer in evidence.answers.values()):
        case = advice.START_WITH_DISK
    elif is_replaceable and len(site.servers) == len(evidence.addresses):
        # The replica must listen where the members expect it. This client may use another name.
        servers = [(name, evidence.members.get(name, at)) for name, at in site.servers]
        return check.then(advice.START_EMPTY.found(site._replace(servers=servers), names))
    else:
        case = advice.START_IN_MEMORY if evidence.newest else advice.START_AS_BEFORE
    return case.found(site, names).then(check)


def _reason_for_silence(evidence: Evidence) -> Finding | None:
    """Return the finding if a server reports a likely reason why others are not heard: a name that
    it can't resolve, or datagrams with an unknown key.
    """
    for address, told in evidence.diagnoses.items():
        if told.unresolved and not _pod_explains(evidence, told.unresolved.partition(".")[0]):
            name = evidence.names[address]
            found = advice.UNRESOLVED_BY_SERVER.found(servers=[told.unresolved], name=name)
            return found.then(_on_kubernetes(advice.NAMES_OF_PODS, evidence))
    names = [n for n, ago_us in evidence.figure("unknown_key_ago_us").items() if ago_us < RECENT_US]
    return advice.UNKNOWN_KEY.found(servers=names) if names else None


def _members_without_pods(evidence: Evidence) -> Finding:
    voters = Voters(evidence)
    effect = "The cluster does not work now."
    if evidence.leader is not None and voters.have_majority():
        staying = set(voters.answering) - _stopping(evidence)
        has_spare = len(staying) > voters.needed
        effect = f"The cluster tolerates {'fewer failures' if has_spare else 'no failure'} now."
    return advice.MEMBERS_WITHOUT_PODS.found(evidence.site, evidence.without_pod, effect=effect)


def _with_removals(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the commands that remove the members without pods, if a leader can do so."""
    if evidence.leader is None or not Voters(evidence).have_majority():
        return found

    lines = [found.footnote]
    for name in evidence.without_pod:
        lines.append(str(advice.REMOVE_WITHOUT_POD.found(evidence.site, [name])))
        lines.append(str(advice.FREE_NAME.found(evidence.site, [name])))
    return found._replace(footnote="\n".join(lines).strip())


def _with_pods(found: Finding, evidence: Evidence) -> Finding:
    """Add to a finding the problems that Kubernetes reports about the pods.

    If they explain why servers are silent, they replace the guessed causes.
    """
    pods = evidence.pods
    site = evidence.site
    if not pods:
        return found

    names = sorted(
        pods, key=lambda n: (n in evidence.answers, not pods[n].is_waiting, not pods[n].has_failed)
    )
    reports = [
        advice.POD_REPORT.found(servers=[n for n in names if pods[n].why == why], why=why)
        for why in dict.fromkeys(pods[name].why for name in names)
    ]
    if failed := [name for name in names if pods[name].has_failed]:
        logs = kubectl_command(site.places.namespace, "logs", failed[0], "--previous")
        reports.append(advice.POD_LOG.found(command=logs))

    case = advice.POD_NOT_CREATED if pods[names[0]].found is None else advice.POD_EVENTS
    last = case.found(site, names)
    service = _service(evidence)

    # Waiting pods may have data, so no advice that gives it up may remain.
    waiting = [name for name in evidence.silent if name in pods and pods[name].is_waiting]
    if not waiting and not _pods_explain(found, evidence):
        if found.cause not in (advice.WORKS.cause, advice.MEMBER_DOWN.cause) and not found.is_loss:
            if service.problem != found.problem:
                reports.insert(0, service)
        reports.append(advice.POD_DETAILS.found(command=last.command))
        return reduce(Finding.then, reports, found)

    absent = waiting or found.servers
    if outdated := [n for n in waiting if pods[n].is_outdated and not pods[n].lacks_node]:
        last = advice.PODS_OUTDATED.found(site, outdated)
    elif all(_is_pod_new(evidence, name) and name not in failed for name in absent):
        how = "stopped, and will be started again" if waiting else "started"
        reports.insert(0, advice.PODS_STARTED.found(servers=absent, how=how))
        last = last._replace(problem="")

    told = reduce(Finding.then, [reports[0], service, *reports[1:], last])
    return told._replace(
        cause=found.cause, servers=tuple(absent), is_urgent=bool(waiting) or found.is_urgent
    )


def _pods_explain(found: Finding, evidence: Evidence) -> bool:
    """Whether a finding only says that servers are not heard, and their pods show the reason."""
    is_silence = found.cause in {"member-down", "member-apart", "leader-unreachable"}
    if found.cause in {"members-down", "no-answer", "name-not-resolved"}:
        return bool(found.servers) and all(_has_just_failed(evidence, n) for n in found.servers)
    is_start = found.cause == advice.JUST_STARTED.cause and not found.is_urgent
    return (is_silence or is_start) and all(_pod_explains(evidence, n) for n in found.servers)


def _pod_explains(evidence: Evidence, name: str) -> bool:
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
    if not evidence.is_open or len(_working(evidence)) < Voters(evidence).needed:
        return advice.SERVES_NOT.found()
    if leader and (waiting := _waiting_writes(evidence, leader.name)):
        return Finding("", waiting.problem)

    case = _by_tolerance(
        evidence,
        none=advice.SERVES,
        until_stops=advice.SERVES_WITH_STOPPING_SPARE,
        lasting=advice.SERVES_WITH_SPARE,
    )
    return case.found()


# -- before `init` ---------------------------------------------------------------------------------


def _init(evidence: Evidence, site: Site) -> Finding | None:
    marker = evidence.marker
    answers = evidence.answers
    if marker is None:  # another member may have the data of a cluster
        knowing = [
            name
            for name, answer in answers.items()
            if answer.state != replica_states.NOT_INITIALISED
        ]
        return advice.INIT_SECOND.found(site, knowing, file=site.places.marker) if knowing else None

    if marker.state is MarkerState.CREATING:
        return _failed_creation(evidence, site, marker)
    if not evidence.joined and not evidence.silent:
        return _unchanged(_data_elsewhere(evidence)) or _total_loss(site, marker)
    if marker.state is MarkerState.RECOVERING:
        survivor = marker.survivor.name
        cluster_id = marker.cluster.cluster_id
        return advice.INIT_IN_RECOVERY.found(site, survivor=survivor, cluster_id=cluster_id)
    return None


def _failed_creation(evidence: Evidence, site: Site, marker: MarkerContent) -> Finding | None:
    """Return a finding if all members answer, but so many have restarted empty that the creation of
    the cluster can't finish.
    """
    members = marker.membership.members
    answers = evidence.answers
    joined = evidence.joined
    if any(member.name not in answers for member in members):
        return None

    empty = [member for member in members if member.name not in joined]
    restarted = [
        member.name for member in empty if answers[member.name].instance_id != member.instance_id
    ]
    if not restarted or (joined and len(restarted) <= tolerated_failures(len(members))):
        return None

    found = advice.INIT_FAILED.found(
        site, cluster_id=marker.cluster.cluster_id, restarted=Names(restarted)
    )
    with_backup = advice.REPLACE_BY_BACKUP.found(site, cluster_id=marker.cluster.cluster_id)
    found = found._replace(footnote=str(with_backup))
    return found.then(advice.EMPTY_FIRST.found(servers=joined) if joined else None)


def _init_after_loss(evidence: Evidence, site: Site) -> Finding | None:
    """Return the objection to replacing a lost cluster, or None. All servers in `site` must answer
    and be empty. Other members can be declared gone.
    """
    marker = evidence.marker
    assert marker is not None, "the marker file names the lost cluster"
    if evidence.joined:
        return advice.INIT_NO_LOSS.found(site, evidence.joined)

    silent = [name for name, _ in site.servers if name not in evidence.answers]
    if not silent and (elsewhere := _data_elsewhere(evidence)):
        return _unchanged(elsewhere)

    if marker.state is not MarkerState.CREATING:  # otherwise it had no clients, and has no data
        silent = silent or evidence.may_have_data
    if not silent:
        return None

    if heard := evidence.still_heard(silent):
        return _at_addresses(advice.STILL_HEARD, evidence, heard)
    gone = sorted({*evidence.gone, *silent})
    last = _replace_without(site, gone, marker.cluster.cluster_id)
    return advice.MAY_HAVE_DATA.found(servers=silent)._replace(footnote=str(last))


def _unchanged(found: Finding | None) -> Finding | None:
    return found and advice.UNCHANGED.found().then(found)


# -- before `recover` ------------------------------------------------------------------------------


def _recover(evidence: Evidence, survivor: str) -> Finding | None:
    """Return the objection to a recovery from `survivor`, or None. The quorum must be lost, and no
    server that answers may have newer data than `survivor`.
    """
    site = evidence.site
    marker = evidence.marker
    gone = sorted(evidence.gone)
    assert marker is not None, "the marker file has the latest recovery epoch"

    if alive := [name for name in gone if name in evidence.joined]:
        return advice.NOT_GONE.found(servers=alive, options=" --gone ".join(alive))
    if not evidence.newest:
        if evidence.silent:
            return advice.NO_COPY_ANSWERS.found(
                servers=evidence.silent, names=", ".join(evidence.silent)
            )
        return _data_elsewhere(evidence) or _total_loss(site, marker)

    voters = Voters(evidence)
    best = evidence.newest[0]
    if not voters.is_quorum_lost() and voters.have_majority():
        earlier = marker.survivor.name
        is_recovered = marker.state is MarkerState.RECOVERED and best.cluster == marker.cluster
        case = (
            advice.RECOVERED_BEFORE if is_recovered and earlier != survivor else advice.HAS_QUORUM
        )
        return case.found(site, gone, survivor=earlier)

    newest = [answer.name for answer in evidence.newest]
    if silent := _blocking_recovery(evidence):
        return _silent_may_have_data(
            evidence, silent, survivor if survivor in newest else best.name
        )

    assert voters.is_quorum_lost(), "otherwise a majority answers, or silent members prevent it"
    if survivor in newest:
        return None

    mine = evidence.answers.get(survivor)
    what = "does not answer"
    if mine is not None:
        what = "is empty" if mine.cluster is None else f"has data {log_end(mine)}"
    return advice.NEWER_COPY.found(
        site,
        gone,
        survivor=best.name,
        chosen=f"{survivor} {what}",
        newest=" or ".join(newest),
        end=log_end(best),
    )


def _silent_may_have_data(evidence: Evidence, silent: Sequence[str], survivor: str) -> Finding:
    """Return the objection to a recovery that the `silent` servers prevent."""
    if heard := evidence.still_heard(silent):
        return _at_addresses(advice.STILL_HEARD, evidence, heard)
    case = advice.EARLIER_EPOCH if Voters(evidence).is_quorum_lost() else advice.MAY_HAVE_QUORUM
    gone = sorted({*evidence.gone, *silent})
    last = advice.RECOVER_WITHOUT.found(evidence.site, gone, survivor=survivor)
    return case.found(servers=silent)._replace(footnote=str(last))


def _finish_recovery(evidence: Evidence, survivor: str) -> Finding | None:
    """Return the objection to finishing an interrupted recovery, or None.

    `survivor` must match the marker file, and no majority may have come back to serve clients in
    the previous epoch. The new epoch is not open yet, so it has no writes to lose.
    """
    marker = evidence.marker
    assert marker is not None, "the marker file names the recovery"
    chosen = marker.survivor.name
    answered = [(r, r.answer.cluster) for r in evidence.reports if r.answer is not None]
    before = Evidence([r for r, cluster in answered if cluster not in (None, marker.cluster)])
    if before.newest and before.newest[0].is_open and Voters(before).have_majority():
        return advice.QUORUM_CAME_BACK.found(servers=before.answers, survivor=chosen)
    if survivor != chosen:
        return advice.OTHER_RECOVERY.found(evidence.site, sorted(evidence.gone), survivor=chosen)
    return None


# -- before `skip` ---------------------------------------------------------------------------------


def _skip(evidence: Evidence, index: int) -> Finding | None:
    """Return the objection to skipping the command at log index `index`, or None.

    A majority must answer, and no server that answers may have applied the command. Replicas that
    have applied it restart empty after the skip, so they must be a minority.
    """
    answers = [report.answer for report in evidence.reports if report.answer is not None]
    if further := [answer.name for answer in answers if answer.last_applied >= index]:
        return advice.SKIP_APPLIED.found(servers=further, index=index)
    if len({answer.cluster for answer in answers} - {None}) > 1:
        return advice.SKIP_SEVERAL_CLUSTERS.found()
    voters = Voters(evidence)
    missing = [name for name in evidence.members if name not in voters.answering]
    if missing and not voters.have_majority():
        return advice.SKIP_MINORITY.found(servers=missing)
    return None


# -- before servers are wiped ---------------------------------------------------------------------


def _wipe(evidence: Evidence, names: Collection[str]) -> Finding | None:
    """Return a warning if wiping the servers in `names` would lose the quorum or all data, or else
    None.

    A server that does not answer counts as having data only if `raftudp up` knows that it is
    stopped and has a disk.
    """
    stopped = evidence.processes.stopped if evidence.processes else ()
    holding = {name for name, answer in evidence.answers.items() if has_log(answer)}
    holding |= set(stopped) & set(evidence.may_have_data)

    voters = Voters(evidence)
    members = evidence.members or evidence.addresses
    voting = (
        {*voters.answering, *holding.intersection(voters.silent)} if evidence.newest else holding
    )
    needed = _majority_of(len(members))
    others = sorted(holding.difference(names))

    if holding.isdisjoint(names) or len(voting.difference(names)) >= needed:
        return None
    if voting.isdisjoint(names) and any(answer.name not in names for answer in evidence.newest):
        return None  # they don't vote, and another server has data that is as recent

    unknown = Names(sorted((members.keys() & evidence.may_have_data) - holding - set(names)))
    unless = f", unless {unknown} still {unknown:has|have} data" if unknown else ""
    joining = Names(sorted((members.keys() & evidence.answers.keys()) - voting - set(names)))
    if not others:
        case = advice.WOULD_LOSE_ALL
    elif joining and len(others) >= needed:
        case = advice.WOULD_LACK_VOTERS
    else:
        case = advice.WOULD_LOSE_QUORUM
    found = case.found(
        servers=others, joining=joining, unless=unless, needed=needed, members=len(members)
    )

    if voters.have_majority() and len(voting.difference(names)) + len(joining) >= needed:
        return found.then(advice.WAIT_FOR_VOTERS.found(servers=joining))

    startable = [name for name in stopped if name not in names]
    if startable and len(voting) >= needed:
        return found.then(advice.AVOID_LOSS.found(start=start_command(startable)))
    return found


# -- what a replica says about itself --------------------------------------------------------------


def _replica(own: OwnState) -> Finding:
    """Diagnose a replica from its own state. The finding has no text if nothing is wrong."""
    if own.state == replica_states.NOT_INITIALISED and own.marker_problem:
        return advice.MARKER_UNREADABLE.found(why=own.marker_problem)

    if own.status.is_dismissed:
        found = advice.OWN_REMOVAL.found(own.site, [own.status.identity.name])
    elif own.state == "ready":
        found = Finding("none", "")
    elif own.state == replica_states.OUTDATED:
        found = advice.LEFT_BEHIND.found(servers=[own.status.identity.name])
    elif own.state == "total-loss":
        found = _total_loss(own.site, own.marker)
    elif own.state == "quorum-lost":
        found = _own_copy(own)
    else:
        found = _not_ready(own)

    return found._replace(footnote="; ".join(filter(None, (found.footnote, own.marker_problem))))


def _own_copy(own: OwnState) -> Finding:
    """The advice to recover from this replica's data."""
    # If another replica has more data than this one, `recover` refuses and names it.
    status = own.status
    check = advice.other_directory_note(own.site.places)
    site = own.site._replace(servers=[(s.name, s.address) for s in status.membership.members])
    if not site.servers:
        return advice.OWN_COPY_LOST.found(own.site, check=check)
    found = advice.OWN_COPY.found(site, survivor=status.identity.name, log=status, check=check)
    return _without_rollout(found, site)


def _not_ready(own: OwnState) -> Finding:
    status = own.status
    members = [s.name for s in status.membership.members]
    heard = {status.identity.name, *own.heard}
    silent = [name for name in members or dict(own.site.servers) if name not in heard]

    if own.state == "no-quorum" and (own.is_new_pod or not own.has_waited):
        case = advice.OWN_NEW_POD if own.is_new_pod else advice.OWN_ELECTION
        return case.found(seconds=JUST_STARTED_S)
    if own.state == "no-quorum" and own.disk_write_us > SLOW_DISK_US:
        return advice.OWN_SLOW_DISK.found()
    if own.state == "no-quorum" and members:
        missing = len(silent) - tolerated_failures(len(members))
        if missing <= 0:
            return advice.OWN_NO_LEADER.found(servers=members)
        which = {1: "one of them", len(silent): "them"}.get(missing, f"{missing} of them")
        return advice.OWN_MINORITY.found(servers=silent, which=which if silent[1:] else silent[0])

    if own.state == replica_states.NOT_INITIALISED:
        if status.is_everyone_empty and own.is_marker_known:
            unused = own.unused_marker if own.marker is None else ""
            case = advice.MARKER_UNUSED if unused else advice.NOT_CREATED
            return case.found(own.site, file=unused)
        case = advice.OWN_WAIT
    elif status.membership.is_filled_by(status.identity):
        return advice.OWN_APPLYING.found()
    elif silent and status.leader is None:
        case = advice.OWN_WAIT_FOR_DATA
    else:
        is_joining = members and status.identity.name not in members
        return (
            advice.OWN_JOINING.found(servers=members)
            if is_joining
            else advice.OWN_CATCHING_UP.found()
        )
    if own.is_new:
        case = advice.OWN_SEARCH
    return case.found(servers=silent or ["all of them"])


# -- why a request of a client failed --------------------------------------------------------------


def _request(failed: FailedRequest) -> Finding:
    condition = failed.condition
    holding = failed.holding
    asked = failed.asked
    unsent = with_errors(failed.send_errors)
    also_unsent = unsent and f". This machine can't send to {unsent}"
    if condition is Condition.NO_LEADER and (found := _too_few_answers(failed, also_unsent)):
        return found

    case = advice.ERRORS[condition]
    if condition is Condition.NO_LEADER and failed.leaderless_us >= LEADER_MISSED_US:
        case = advice.ERROR_MEMBERS_APART
    if leader := failed.silent_leader:
        case = advice.ERROR_LEADER_SILENT

    servers = [(server.name or UNKNOWN_NAME, server.address) for server in asked]
    addresses = {server.address for server in asked}
    if condition is Condition.SILENT and addresses <= failed.send_errors.keys():
        case = advice.ERROR_CANT_SEND
    elif condition is Condition.SILENT and addresses <= failed.unresolved.keys():
        case = advice.ERROR_ONE_UNRESOLVED if failed.is_directed else advice.ERROR_UNRESOLVED
    elif condition is Condition.SILENT and failed.places.is_found_up:
        case = advice.ERROR_ONE_OF_UP_SILENT if failed.is_directed else advice.ERROR_UP_SILENT
    elif condition is Condition.SILENT:
        if failed.is_in_pod:
            case = advice.ERROR_SILENT_IN_POD
        if failed.is_directed:
            case = advice.ERROR_ONE_SILENT
        if not failed.has_key:
            case = case._replace(cause="wrong-key")
    elif condition is Condition.EMPTY and failed.answered == asked and failed.cluster is None:
        case = advice.ERROR_ALL_EMPTY
    elif condition is Condition.QUORUM_LOST and not holding and failed.answered == asked:
        case = advice.ERROR_DATA_ELSEWHERE
        servers.append((UNKNOWN_NAME, UNKNOWN_ADDRESS))

    ours = failed.cluster and failed.cluster.cluster_id.hex()
    hosts = failed.unresolved_hosts
    resolve = resolve_advice(failed.unresolved, is_in_pod=failed.is_in_pod)
    theirs = None if failed.best is None else failed.best.told_cluster
    return case.found(
        Site(servers, failed.places),
        _names(failed.answered),
        asked=", ".join(server.address for server in asked),
        no_key="" if failed.has_key else NO_KEY,
        unresolved=hosts,
        unsent=unsent,
        also=also_unsent + (hosts and f". Can't resolve {hosts}. {resolve}"),
        resolve=resolve,
        leader=leader,
        ours=ours,
        theirs=theirs and theirs.cluster_id.hex(),
        used=f", but this client used the cluster {ours} before" if ours else "",
    )


def _too_few_answers(failed: FailedRequest, also: str) -> Finding | None:
    """Return a finding if fewer than a majority of the members answered with their data. Without
    the member list, the servers that were asked count as the members. `also` ends the problem.
    """
    members = failed.members or _names(failed.asked)
    answered = _names(failed.answered)
    holding = Names(name for name in _names(failed.holding) if name in members)
    needed = _majority_of(len(members))
    if failed.is_directed or len(holding) >= needed:
        return None

    silent = Names(name for name in members if name not in answered)
    return advice.ERROR_NO_MAJORITY.found(
        servers=holding,
        answered=holding or f"{answered} can't vote",
        count=len(holding),
        members=len(members),
        needed=needed,
        how="" if failed.holding == failed.answered else " with data",
        also=also,
        action=f"start {silent}" if silent else "wait",
    )


def _names(servers: Sequence[Contact]) -> Names:
    return Names(server.name or server.address for server in servers)
