"""The rules for a cluster that has data, but lacks a majority or a leader that answers."""

from raftudp.common.sentences import Names
from raftudp.core.consensus.vocabulary import ServerId
from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.delays import delayed_server, long_round_trip
from raftudp.diagnosis.cluster_rules.silence_reasons import reason_for_silence
from raftudp.diagnosis.cluster_rules.silent_servers import about_silent, at_addresses
from raftudp.diagnosis.commands import Site
from raftudp.diagnosis.election_timeouts import ADVISED_MS_MAXIMUM
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.voters import Voters
from raftudp.formats.wire.replica_states import DISK, QUORUM_LOST
from raftudp.system.marker.content import MarkerState
from raftudp.system.network.addresses import is_same_server


def interrupted_recovery(evidence: Evidence) -> Finding | None:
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
            if evidence.leader:
                return found
            # The recovery has not produced a leader yet, so the quorum still counts as lost.
            return found.with_cause(Cause.QUORUM_LOST)
    return None


def unreached_leader(evidence: Evidence) -> Finding | None:
    """Return a finding if the other servers hear their leader, but this client does not."""
    if evidence.silent_leader and evidence.silent_leader in evidence.unreached:
        return at_addresses(advice.LEADER_UNREACHED, evidence, [evidence.silent_leader])
    return None


def quorum_lost(evidence: Evidence, voters: Voters) -> Finding | None:
    """Return a finding if so many members have lost their data that a recovery is needed."""
    is_reported = QUORUM_LOST in evidence.states and not voters.have_majority()
    # To the replicas, a server whose data ended with its process is only unreachable.
    is_known_here = evidence.gone and voters.is_quorum_lost()
    if not (is_reported or is_known_here):
        return None

    best = evidence.newest[0]
    site = evidence.site
    silent = evidence.may_have_data
    check = advice.other_directory_note(site.places) if best.durability == DISK else ""
    if silent:
        found = about_silent(advice.NEWER_COPY_POSSIBLE, evidence, silent, log=best, check=check)
        found = _or_recover(found, evidence)
    else:
        found = advice.QUORUM_LOST.found(site, survivor=best.name, log=best, check=check)
    return add_rollout_warning(found._replace(advises_recovery=True), site)


def add_rollout_warning(found: Finding, site: Site) -> Finding:
    """On Kubernetes, add to a finding the warning not to start a rollout of the pods."""
    # On Kubernetes, a rollout could end the pod with the last copy of the data.
    if site.places.known_in_pod is None:
        return found
    return found.then(advice.NO_ROLLOUT.found())


def no_majority(evidence: Evidence, voters: Voters) -> Finding | None:
    """Return a finding if the voters that answer this client or the leader are no majority."""
    possibly_running = [name for name in voters.silent if evidence.runs(name) is not False]
    heard = [name for name in possibly_running if evidence.is_heard(name)]
    if len(voters.answering) + len(heard) >= voters.needed:
        return None

    if not voters.silent:  # the replicas will soon report a lost quorum
        return advice.TOO_FEW_VOTERS.found()

    # The silent members may be a majority that works, behind a firewall or in another site.
    is_local = evidence.processes or evidence.is_beside_up
    may_work = not is_local and len(possibly_running) >= voters.needed
    case = advice.NO_MAJORITY_REACHED if may_work else advice.NO_MAJORITY
    found = about_silent(
        case,
        evidence,
        voters.silent,
        voters=Names(voters.answering),
        count=len(voters.answering),
        members=len(evidence.members),
        needed=voters.needed,
    )

    if voters.is_quorum_lost():  # starting the silent members is not enough
        return found._replace(is_urgent=False)
    if is_local or not voters.answering:
        return found
    return _or_recover(found, evidence)


def _or_recover(found: Finding, evidence: Evidence) -> Finding:
    silent = evidence.may_have_data
    if evidence.still_heard(silent):
        return found
    last = advice.RECOVER_WITHOUT.found(evidence.site, silent, survivor=evidence.newest[0].name)
    return found._replace(footnote=str(last), advises_recovery=True)


def diagnose(evidence: Evidence, voters: Voters) -> Finding:
    """Explain why no leader answers although a majority of the voters runs."""
    cut_off = evidence.processes.cut_off if evidence.processes else ()
    connected = set(voters.answering) - set(cut_off)
    most_votes = max(1, len(connected))  # a server that is cut off still has its own vote
    if cut_off and most_votes < voters.needed:
        # No election can succeed, so there is no reason to wait for one.
        return advice.MEMBERS_APART.found(servers=voters.answering)._replace(is_urgent=True)

    if evidence.silent_leader:
        found = at_addresses(advice.LEADER_SILENT, evidence, [evidence.silent_leader])
        if evidence.has_waited:
            return found
        # The others may soon elect a new leader. This cause makes `explain` wait and ask again.
        return found.with_cause(Cause.ELECTION)

    # Present silence outranks an earlier pause.
    is_apart = evidence.diagnoses and all(map(evidence.is_cut_off, evidence.diagnoses))
    if not is_apart:
        slow = delayed_server(evidence) or long_round_trip(evidence)
        if slow:
            return advice.SLOW_ELECTION.found(servers=slow.servers).then(slow)

    if not evidence.has_waited:
        return advice.ELECTION.found()

    for address, name in evidence.names.items():
        is_silence = evidence.is_cut_off(address) or reason_for_silence(evidence)
        refusals = evidence.refused_votes(address)
        if refusals and not is_silence:
            return advice.VOTES_REFUSED.found(servers=[name], refusal=refusals[-1])
    return _leader_twice(evidence, voters) or advice.MEMBERS_APART.found(servers=voters.answering)


def _leader_twice(evidence: Evidence, voters: Voters) -> Finding | None:
    """Return a finding if all voters follow a leader, but this client has asked its replacement."""
    leaders = {evidence.answers[name].leader for name in voters.answering}
    if len(leaders) != 1:
        return None

    name, leader_address = leaders.pop()
    if name not in evidence.answers or name in voters.answering:
        return None
    if evidence.answers[name].uptime_s * 1_000 <= 2 * ADVISED_MS_MAXIMUM:
        return None  # followers name a crashed leader until their election timeout

    asked_address = evidence.addresses[name]
    if is_same_server(asked_address, leader_address):
        return None
    return advice.RUNS_TWICE.found(servers=[name], member=leader_address, other=asked_address)
