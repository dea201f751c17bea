"""The rules for a cluster that has a leader and a majority."""

from collections.abc import Iterator, Sequence
from functools import reduce
from itertools import groupby

from raftudp.common.durations import duration_text
from raftudp.common.sentences import Names
from raftudp.core.consensus.vocabulary import FIRST_EPOCH, ServerId
from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.certificate_reports import CertificateReport
from raftudp.diagnosis.cluster_rules.delays import (
    all_followers_slow,
    delayed_server,
    disks_behind,
    followers_behind,
    frequent_elections,
    long_round_trip,
    slow_followers,
    waiting_writes,
)
from raftudp.diagnosis.cluster_rules.silent_servers import about_silent, at_addresses
from raftudp.diagnosis.cluster_rules.state_machines import (
    differing_machines,
    full_store,
    reported_restore,
)
from raftudp.diagnosis.cluster_rules.without_data import unfinished_creation
from raftudp.diagnosis.evidence import JUST_STARTED_S, UNHEARD_US, Evidence, log_position
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.voters import SAFE_MEMBERS, case_by_tolerance, spare_voters
from raftudp.formats.wire import replica_states
from raftudp.formats.wire.client_messages import StatusAnswer
from raftudp.system.marker.content import MarkerState


def diagnose(evidence: Evidence, leader: StatusAnswer) -> Finding:
    """Return the most important finding, which may be that the cluster works."""
    found = next(finding for finding in _findings(evidence, leader) if finding)
    return _add_refused_files(found, evidence)


def _findings(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding | None]:
    """The findings about a cluster with a leader and a majority, the most important first."""
    if not leader.is_open:
        yield _not_open(evidence, leader)
    yield _former_members(evidence, leader)
    yield reported_restore(evidence)
    yield differing_machines(evidence)
    yield full_store(evidence)
    yield waiting_writes(evidence, leader.name)

    yield from _silent_members(evidence)
    yield _too_few_copies(evidence, leader)
    yield from _followers_apart(evidence, leader)
    if expired := [each for each in evidence.certificates if each.has_expired]:
        yield expiring_certificate(expired)

    yield from _running_twice(evidence, leader)
    yield from _removed_or_catching_up(evidence)

    yield frequent_elections(evidence, leader.name)
    yield delayed_server(evidence)
    yield long_round_trip(evidence)
    yield all_followers_slow(leader)
    yield from slow_followers(evidence, leader)
    yield followers_behind(evidence, leader.name)

    if evidence.certificates:
        yield expiring_certificate(evidence.certificates)
    for report in evidence.backups:
        if report.has_failed or report.is_overdue:
            case = advice.BACKUP_FAILED if report.has_failed else advice.BACKUP_OVERDUE
            yield case.found(it=report)

    ages = " ".join(report.text for report in evidence.backups)
    yield advice.WORKS.found(leader=leader.name)._replace(step=ages)


def _not_open(evidence: Evidence, leader: StatusAnswer) -> Finding:
    marker = evidence.marker
    epoch = log_position(leader).epoch
    survivor = leader.name
    is_creation = epoch == FIRST_EPOCH
    if not is_creation and marker is not None and marker.cluster == leader.cluster:
        if marker.state in (MarkerState.CREATING, MarkerState.CREATED):
            is_creation = True
        else:
            survivor = marker.survivor.name

    if is_creation:
        return unfinished_creation(advice.NOT_OPEN, evidence.site, epoch)
    return advice.EPOCH_NOT_OPEN.found(evidence.site, survivor=survivor, epoch=epoch)


def _former_members(evidence: Evidence, leader: StatusAnswer) -> Finding | None:
    """Return a finding if servers have missed their removal or replacement. They can't find the
    leader, so their logs and their clients may advise a recovery.
    """
    if not evidence.former_members:
        return None

    # The text names them by address, because current members may have the same names.
    members = sorted(evidence.members.items())
    return advice.FORMER_MEMBERS.found(
        servers=evidence.former_members.values(),
        addresses=Names(evidence.former_members),
        leader=leader.name,
        current=",".join(f"{name}={address}" for name, address in members),
    )


def _silent_members(evidence: Evidence) -> Iterator[Finding]:
    """Yield the findings about members that are silent, which means that they don't answer this
    client. Those that still answer the leader are only unreached. The others count as down.
    """
    members = evidence.members

    # A member that receives nothing still asks for votes. It works only if it answers the leader.
    unreached = [name for name in members if name in evidence.unreached and evidence.is_heard(name)]
    down = [name for name in evidence.silent if name in members and name not in unreached]

    if down:
        case = case_by_tolerance(
            evidence,
            none=advice.MEMBER_DOWN,
            until_stops=advice.SPARE_STOPPING,
            lasting=advice.SPARE_DOWN,
        )
        yield about_silent(case, evidence, down)
    if unreached:
        yield at_addresses(advice.MEMBER_UNREACHED, evidence, unreached)


def _too_few_copies(evidence: Evidence, leader: StatusAnswer) -> Finding | None:
    """Return a finding if the cluster has too few members to tolerate a failure, and servers that
    no administrator has removed are silent. A removed server that still runs comes first, because
    its removal may be a mistake.
    """
    if any(answer.is_dismissed for answer in evidence.answers.values()):
        return None

    members = Names(evidence.members)
    expected = [name for name in evidence.silent if name not in leader.membership.dismissed]
    if not expected or len(members) >= SAFE_MEMBERS:
        return None
    return about_silent(advice.ONLY_COPY, evidence, expected, members=members, leader=leader.name)


def _followers_apart(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding | None]:
    """Yield the findings about followers that answer this client, but not the leader."""
    answers = evidence.answers
    apart = [name for name in evidence.heard_us if name in answers and not evidence.is_heard(name)]
    if not apart:
        return

    disk_waits = evidence.measured(lambda one: one.disk_wait_us)
    if all(name in disk_waits for name in apart):
        yield disks_behind(evidence)  # a follower stops answering if its disk hangs for long

    unexplained = [name for name in apart if not _has_just_started(evidence, name)]
    if unexplained:
        yield advice.MEMBER_APART.found(servers=unexplained, leader=leader.name)
    else:
        yield advice.JUST_STARTED.found(servers=apart, leader=leader.name)


def _has_just_started(evidence: Evidence, name: str) -> bool:
    """Whether a server's recent start explains why the leader does not hear it."""
    if evidence.processes is not None and evidence.processes.cut_off:
        return False
    uptime_s = evidence.answers[name].uptime_s
    heard_us = evidence.heard_us[name]
    is_unheard = heard_us is None or heard_us > uptime_s * 1_000_000
    return uptime_s < JUST_STARTED_S and (is_unheard or evidence.is_on_kubernetes)


def _running_twice(evidence: Evidence, leader: StatusAnswer) -> Iterator[Finding]:
    """Yield a finding for each process that has the name of a member that still runs."""
    for other, _, answer, _ in evidence.reports:
        if answer is None:
            continue

        member = evidence.running_twice.get(answer.name)
        identity = ServerId(answer.name, answer.instance_id)
        if member and not leader.membership.is_filled_by(identity):
            yield advice.RUNS_TWICE.found(servers=[answer.name], member=member, other=other)


def _removed_or_catching_up(evidence: Evidence) -> Iterator[Finding]:
    for name, answer in evidence.answers.items():
        if answer.is_dismissed:
            undo = advice.UNDO_REMOVAL.found(evidence.site, [name])
            yield advice.REMOVED.found(servers=[name])._replace(footnote=str(undo))
        if answer.state == replica_states.CATCHING_UP or answer.cluster is None:
            is_new = evidence.is_on_kubernetes and answer.uptime_s < JUST_STARTED_S
            case = advice.STARTED_CATCHING_UP if is_new else advice.CATCHING_UP
            yield case.found(servers=[name])


def expiring_certificate(reports: Sequence[CertificateReport]) -> Finding:
    """Return the finding about the first certificate to expire, with all gateways that use it.

    Gateway certificates take precedence over those of certificate authorities, which may be unused.
    """
    first = min(reports, key=lambda each: (each.is_authority, each.expires))
    servers = [each.server for each in reports if _is_same_certificate(each, first)]
    if first.is_authority:
        case = advice.AUTHORITY_EXPIRED if first.has_expired else advice.AUTHORITY_EXPIRING
    else:
        case = advice.CERTIFICATE_EXPIRED if first.has_expired else advice.CERTIFICATE_EXPIRING
    return case.found(servers=servers, it=first)


def _is_same_certificate(one: CertificateReport, other: CertificateReport) -> bool:
    """Whether two reports are equal in everything but the gateway that wrote them."""
    return one._replace(server="") == other._replace(server="")


def _add_refused_files(found: Finding, evidence: Evidence) -> Finding:
    refused = list(_refused_files(evidence))
    if not refused:
        return found

    files = reduce(Finding.then, [*refused, advice.REPAIR_FILES.found()])
    # Another problem can last for days, and must not hide that a removed user still gets in.
    if found.cause in (Cause.NONE, Cause.CERTIFICATE_EXPIRING):
        return files
    return found.then(files.as_note())


def _refused_files(evidence: Evidence) -> Iterator[Finding]:
    """Yield findings about files that gateways or replicas can't use. Servers that have the same
    problem share a finding.
    """
    by_problem = groupby(evidence.refused_files, lambda each: (each.file, each.error))
    for (file, error), reports in by_problem:
        servers = [each.server for each in reports]
        name = file.replace("_", " ")
        yield advice.FILE_REFUSED.found(servers=servers, file=name, error=error)

    refused = evidence.measured(lambda one: one.refused_files)
    for file, case in advice.REPLICA_FILES_REFUSED.items():
        if replicas := [name for name, files in refused.items() if file in files]:
            yield case.found(servers=sorted(replicas))


def blocked_join(evidence: Evidence) -> Finding | None:
    """Return a finding if a new server can't join because a member is down. The leader adds a
    server with a new name only while all members run.
    """
    leader = evidence.leader
    members = evidence.members
    down = [name for name in evidence.silent if name in members and not evidence.is_heard(name)]
    if leader is None or not down:
        return None

    running = {*evidence.answers, *evidence.heard_within(UNHEARD_US)}
    new = sorted(running - {*members, *leader.membership.dismissed})
    if new:
        return advice.JOIN_BLOCKED.found(servers=new, member=down[0])
    return None


def waiting_stop(evidence: Evidence) -> Finding | None:
    """Return a finding if replicas that were told to stop still wait. It names the members that the
    leader does not hear, except those without pods: another finding has the advice for them.
    """
    left_s = evidence.measured(lambda one: one.stop_left_s)
    leader = evidence.leader
    if not left_s:
        return None

    stopping = sorted(left_s)
    left = duration_text(min(left_s.values()))

    followers = [name for name in evidence.members if leader and name != leader.name]
    unheard = [name for name in followers if not evidence.is_heard(name)]
    awaited = Names(name for name in unheard if name not in evidence.without_pod)
    if not awaited:
        return advice.STOP_DELAYED.found(servers=stopping, left=left)

    found = advice.STOP_WAITS.found(servers=stopping, awaited=awaited, left=left)
    is_needed = spare_voters(evidence, without=stopping) < 0
    if is_needed:
        return found.then(advice.STILL_NEEDED.found(servers=stopping))
    return found
