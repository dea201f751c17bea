"""The JSON for the page: who leads, what is wrong, what to do, and each server with its log."""

from collections.abc import Collection
from enum import StrEnum, auto
from typing import Final

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.sentences import Names
from raftudp.diagnosis.advice import ELECTION, WORKS
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.local_processes import add_process_problems
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.commands import INIT
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.finding import Finding
from raftudp.diagnosis.voters import Voters
from raftudp.formats.wire.replica_states import EMPTY, LEARNER, ReplicaRole
from raftudp.gateways.http.dashboard.recorder import role_of
from raftudp.operations.local.controls import ControlAction, Faults, RunningAction
from raftudp.timeline.events import LaneRole

_ROLES: Final[dict[ReplicaRole, str]] = {EMPTY: "empty", LEARNER: "catching up"}
_WITHOUT_MAJORITY: Final = {Cause.MEMBERS_DOWN, Cause.MEMBERS_CATCHING_UP, Cause.QUORUM_LOST}
"""The values of `Finding.cause` which mean that there is no majority. The page then shows no
leader, because a server that still claims to lead will step down.
"""
_PASSING: Final = {Cause.CATCHING_UP, Cause.MEMBERS_CATCHING_UP}
_MAJORITY_GONE: Final = Finding.of(Cause.MEMBERS_DOWN, "Too few members are left for a majority.")
_PROGRESS: Final = {
    ControlAction.RECOVER: "The cluster is being recovered with the data of {servers}.",
    ControlAction.INIT: "A new cluster is being created.",
}
"""The summary while one of these actions runs. The diagnosis can't tell that from an interruption.
"""


class _Severity(StrEnum):
    """How well the cluster works. The page chooses the colour of its summary by this."""

    GOOD = auto()
    WARNING = auto()
    ERROR = auto()


def cluster_view(
    evidence: Evidence,
    faults: Faults | None,
    ended: Collection[str],
    running: RunningAction | None = None,
) -> JsonObject:
    """The JSON of the page. `faults` is None if the page has no buttons. `ended` has the servers
    that have not answered since their process ended.
    """
    starting = [name for name in evidence.silent if name in ended and evidence.runs(name)]
    finding = diagnose_cluster(evidence)
    leader = None if finding.cause in _WITHOUT_MAJORITY else evidence.leader
    if leader is not None and faults is not None and not _has_majority(evidence, faults, starting):
        leader = None
        finding = add_process_problems(_MAJORITY_GONE, evidence)

    cluster = evidence.newest[0].cluster if evidence.newest else None
    if leader is None or not leader.is_open:
        severity = _Severity.ERROR
    elif (faults is not None and any(faults)) or finding.cause != WORKS.cause:
        severity = _Severity.WARNING
    else:
        severity = _Severity.GOOD

    paused = () if faults is None else faults.paused
    if awaited := [name for name in starting if name not in paused]:
        finding = _while_starting(Names(awaited), evidence, works=severity is not _Severity.ERROR)

    if severity is _Severity.ERROR and running is not None and running.action in _PROGRESS:
        problem = _PROGRESS[running.action].format(servers=Names(running.names))
        why = _why(Finding.of(Cause.CATCHING_UP, problem))
    else:
        why = _why(finding)
        if faults is not None:
            why |= _button(finding, faults)

    return {
        "cluster": cluster and {"id": cluster.cluster_id.hex(), "epoch": cluster.epoch},
        "leader": leader and {"name": leader.name, "term": leader.term},
        "severity": severity.value,
        "why": why,
        "servers": [_server(evidence, name, starting) for name in evidence.addresses],
        "faults": faults and faults._asdict(),
    }


def _has_majority(evidence: Evidence, faults: Faults, starting: Collection[str]) -> bool:
    """Whether the voters without a known fault are a majority. A leader takes about a second to
    notice that they are not.
    """
    voters = Voters(evidence)
    working = {*voters.answering, *voters.silent}.difference(starting, *faults)
    votes = max(1, len(working))  # a server that is cut off still has its own vote
    return votes >= voters.needed


def _while_starting(names: Names, evidence: Evidence, *, works: bool) -> Finding:
    """The finding while new processes do not answer yet. The diagnosis would take their silence for
    a fault, so its advice must wait for their answers.
    """
    problem = f"{names} {names:is|are} starting."
    if works:
        problem = f"The cluster works, and {problem}"
    return add_process_problems(Finding.of(Cause.CATCHING_UP, problem), evidence)


def _why(finding: Finding) -> JsonObject:
    """Convert a diagnosis of the `why` command to the JSON fields that the live page shows."""
    step = finding.step.strip()
    remedy = finding.remedy
    if remedy is not None:
        step = f"{step} {remedy.text}:".strip()
    elif finding.cause == ELECTION.cause or (finding.cause in _PASSING and not step):
        step = f"Wait. {step}".strip()
    elif not step and finding.cause != WORKS.cause:
        names = Names(finding.servers or ["each server"])
        step = f"Check the process, the log and the network of {names}."

    remedy_note = "" if remedy is None else remedy.note
    return {
        "problem": finding.problem,
        "step": step,
        "command": finding.command,
        "note": f"{remedy_note}\n{finding.footnote}".strip(),
        "button": None,
    }


def _button(finding: Finding, faults: Faults) -> JsonObject:
    """Return the JSON fields that replace a finding's suggested command by a button, or no fields
    if no button helps. Resuming paused servers and healing partitions are offered first, because
    they lose no data.
    """
    if faults.paused:
        action = ControlAction.RESUME
        names = Names(faults.paused)
    elif faults.cut_off:
        action = ControlAction.HEAL
        names = Names(faults.cut_off)
    elif finding.survivor is not None and finding.command == f"recover {finding.survivor}":
        action = ControlAction.RECOVER
        names = Names([finding.survivor])
    elif faults.stopped and finding.command is not None:
        action = ControlAction.START
        names = Names(faults.stopped)
    elif finding.command == INIT:
        action = ControlAction.INIT
        names = Names(())
    else:
        return {}

    button = {"action": action.value, "servers": names}
    return {"step": finding.step.strip(), "command": None, "button": button}


def _server(evidence: Evidence, name: str, starting: Collection[str]) -> JsonObject:
    address = evidence.addresses[name]
    answer = evidence.answers.get(name)
    if answer is None:
        role = "not running" if evidence.runs(name) is False else "no answer"
        if name in starting:
            role = LaneRole.STARTING
        if evidence.is_open and evidence.processes is None and name not in evidence.members:
            role = "not a member"  # for example after the cluster was scaled down
        return {"name": name, "address": address, "role": role, "term": None, "log": None}

    history = evidence.histories.get(address)
    role = role_of(answer, history)
    shown_role = "removed" if answer.is_dismissed else _ROLES.get(answer.role, role)

    log: JsonObject
    if history is None:
        log = {"first": answer.last_log_index + 1, "entries": (), "commit": answer.commit_index}
    else:
        log = {
            "first": history.first_index,
            "entries": history.entries,
            "commit": history.commit_index,
        }
    return {"name": name, "address": address, "role": shown_role, "term": answer.term, "log": log}
