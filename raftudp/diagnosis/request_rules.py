"""Explains why a request of a client failed."""

from collections.abc import Sequence
from dataclasses import replace

from raftudp.common.sentences import Names
from raftudp.diagnosis import advice
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.commands import UNKNOWN_ADDRESS, UNKNOWN_NAME, Site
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
from raftudp.diagnosis.voters import majority_of


def explain_failed_request(failed: FailedRequest) -> Finding:
    """Return the finding for the error of a request, from what the client has seen."""
    unsent = with_errors(failed.send_errors)
    also = ""
    if unsent:
        also = f". This machine can't send to {unsent}"

    if failed.condition is Condition.NO_LEADER:
        found = _too_few_answers(failed, also)
        if found:
            return found

    hosts = failed.unresolved_hosts
    resolve = resolve_advice(failed.unresolved, is_in_pod=failed.is_in_pod)
    if hosts:
        also += f". Can't resolve {hosts}. {resolve}"

    case = _case_of(failed)
    servers = [(server.name or UNKNOWN_NAME, server.address) for server in failed.asked]
    if case is advice.ERROR_DATA_ELSEWHERE:
        servers.append((UNKNOWN_NAME, UNKNOWN_ADDRESS))

    our_id = None
    used_before = ""
    if failed.cluster is not None:
        our_id = failed.cluster.cluster_id.hex()
        used_before = f", but this client used the cluster {our_id} before"

    their_id = None
    if (theirs := failed.told_cluster) is not None:
        their_id = theirs.cluster_id.hex()

    answered = _names(failed.answered)
    site = Site(servers, failed.places.with_pod_among(answered))

    # Each template uses only some of these facts.
    return case.found(
        site,
        answered,
        asked=", ".join(server.address for server in failed.asked),
        no_key="" if failed.has_key else NO_KEY,
        unresolved=hosts,
        unsent=unsent,
        also=also,
        resolve=resolve,
        leader=failed.silent_leader,
        ours=our_id,
        theirs=their_id,
        used=used_before,
    )


def _case_of(failed: FailedRequest) -> Case:
    condition = failed.condition
    have_all_answered = failed.answered == failed.asked
    if condition is Condition.SILENT:
        return _case_of_silence(failed)
    if condition is Condition.EMPTY and have_all_answered and failed.cluster is None:
        return advice.ERROR_ALL_EMPTY
    if condition is Condition.QUORUM_LOST and have_all_answered and not failed.holding:
        return advice.ERROR_DATA_ELSEWHERE
    return _general_case(failed)


def _case_of_silence(failed: FailedRequest) -> Case:
    addresses = {server.address for server in failed.asked}
    if addresses <= failed.send_errors.keys():
        return advice.ERROR_CANT_SEND
    if addresses <= failed.unresolved.keys():
        return advice.ERROR_ONE_UNRESOLVED if failed.is_directed else advice.ERROR_UNRESOLVED
    if failed.places.is_found_up:
        return advice.ERROR_ONE_OF_UP_SILENT if failed.is_directed else advice.ERROR_UP_SILENT

    if failed.is_directed:
        case = advice.ERROR_ONE_SILENT
    elif failed.is_in_pod:
        case = advice.ERROR_SILENT_IN_POD
    else:
        case = _general_case(failed)

    if not failed.has_key:
        return replace(case, cause=Cause.WRONG_KEY)
    return case


def _general_case(failed: FailedRequest) -> Case:
    if failed.silent_leader:
        return advice.ERROR_LEADER_SILENT
    if failed.condition is Condition.NO_LEADER and failed.leaderless_us >= LEADER_MISSED_US:
        return advice.ERROR_MEMBERS_APART
    return advice.ERRORS[failed.condition]


def _too_few_answers(failed: FailedRequest, also: str) -> Finding | None:
    """Return a finding if fewer than a majority of the members answered with their data. Without
    the member list, the servers that were asked count as the members. `also` ends the problem.
    """
    members = failed.members or _names(failed.asked)
    answered = _names(failed.answered)
    holding = Names(name for name in _names(failed.holding) if name in members)
    needed = majority_of(len(members))
    if failed.is_directed or len(holding) >= needed:
        return None

    if holding:
        who_answered = f"{holding}"
    else:
        who_answered = f"{answered} can't vote"

    silent = Names(name for name in members if name not in answered)
    return advice.ERROR_NO_MAJORITY.found(
        servers=holding,
        answered=who_answered,
        count=len(holding),
        members=len(members),
        needed=needed,
        how="" if failed.holding == failed.answered else " with data",
        also=also,
        action=f"start {silent}" if silent else "wait",
    )


def _names(servers: Sequence[Contact]) -> Names:
    return Names(server.name or server.address for server in servers)
