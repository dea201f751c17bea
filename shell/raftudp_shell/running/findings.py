"""Asks the servers for a diagnosis, and adds what only the shell knows."""

import operator
import time
from collections.abc import Collection, Sequence
from pathlib import Path

from raftudp.client.coroutines import run_blocking
from raftudp.client.methods import survey
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.places import Places, Prompt
from raftudp.diagnosis.reports import ServerReport
from raftudp.diagnosis.voters import Voters
from raftudp.errors import RaftudpError
from raftudp.operations.local.process_evidence import process_evidence
from raftudp.system.marker.file_marker import FileMarker
from raftudp.system.marker.search import markers_nearby
from raftudp_shell.running.context import CommandContext

LOSS_TIMEOUT_S = 5.0
"""How long the shell waits for the replicas to detect a lost quorum after it has started servers
empty, so that it can show the right advice.
"""
PAUSE_S = 0.1


def evidence_of(
    context: CommandContext, reports: Sequence[ServerReport] | None = None, *, votes: bool = False
) -> Evidence:
    """Query the servers once, and return the evidence for a diagnosis. `reports` are status reports
    that the caller already has, if any. With `votes`, the evidence also has refused votes and the
    reports of gateways, which only `why` shows.
    """
    reports = context.servers.ask() if reports is None else reports
    reader = context.client.list if votes else None
    asked = _with_own_knowledge(context, reports)
    return run_blocking(survey, context.client, asked, operator.call, reader=reader)


def _with_own_knowledge(context: CommandContext, reports: Sequence[ServerReport]) -> Evidence:
    """Return the evidence of `reports`, with the marker file or the processes of this shell."""
    processes = context.processes
    if processes is None:
        return Evidence(reports, _with_marker(context.places, reports))

    stopped = stopped_servers(context)
    here = process_evidence(
        stopped, processes.failure, processes.set_aside(), has_disks=processes.has_disks
    )
    if context.controls is not None:
        here = context.controls.with_faults(here)
    places = context.places._replace(prompt=Prompt.SHELL_OF_UP)
    return Evidence(reports, places, processes=here)


def stopped_servers(context: CommandContext) -> list[str]:
    """Servers whose processes, started by this shell, have ended."""
    if context.processes is None:
        return []
    return [name for name in context.servers.known() if not context.processes.is_running(name)]


def urgent_advice(
    context: CommandContext, emptied: Collection[str] = (), *, is_brief: bool = False
) -> str | None:
    """Return the urgent advice that `status` would show, or None.

    The result is None if a majority of the servers answer and have their data, unless the command
    `cut` has left the cluster without a leader. `emptied` names servers that were just started
    without data. If there are any, this waits up to `LOSS_TIMEOUT_S` for the replicas to detect a
    lost quorum. `is_brief` shortens the advice for a lost quorum, for use in error messages, by
    omitting the explanation that `recover` itself prints.
    """
    timeout_s = LOSS_TIMEOUT_S if emptied else 0
    deadline = time.monotonic() + timeout_s
    while True:
        evidence = evidence_of(context)
        if Voters(evidence).have_majority():
            break

        found = diagnose_cluster(evidence)
        is_clear = found.is_urgent and evidence.answers.keys() >= set(emptied)
        if is_clear or time.monotonic() >= deadline:
            if is_brief and found.cause == Cause.QUORUM_LOST and found.survivor and found.command:
                return f"{found.problem} Next, run:\n{found.command}"
            return str(found) if found.is_urgent else None
        time.sleep(PAUSE_S)

    if evidence.leader is None and evidence.processes and evidence.processes.cut_off:
        found = diagnose_cluster(evidence)
        return str(found) if found.is_urgent else None
    return None


def _with_marker(places: Places, reports: Sequence[ServerReport]) -> Places:
    """Return `places` with a marker file that matches the servers, if the user named none. The file
    is looked for in the working directory and beside the key file.
    """
    for path in markers_nearby(places.key_file):
        if places.marker is None and _is_marker_of(path, reports):
            return places._replace(marker=str(path))
    return places


def _is_marker_of(path: Path, reports: Sequence[ServerReport]) -> bool:
    """Whether a marker file has the servers' cluster ID or, if all are empty, names those
    servers.
    """
    try:
        content = FileMarker(path).read()
    except RaftudpError, OSError:
        return False

    answers = {report.server: report.answer for report in reports if report.answer is not None}
    if content is None or not answers:
        return False

    clusters = {answer.cluster.cluster_id for answer in answers.values() if answer.cluster}
    if clusters:
        return clusters == {content.cluster.cluster_id}

    servers = {(answer.name, address) for address, answer in answers.items()}
    return servers <= set(content.servers)
