"""The command `why`, which diagnoses the cluster. The diagnosis also explains in a progress message
why another command is still waiting.
"""

import time
from functools import partial
from typing import Final

from raftudp.client.client_base import state_of
from raftudp.client.coroutines import run_blocking
from raftudp.client.inspection.explanation import investigate
from raftudp.client.inspection.json_fields import JsonObject, why_fields
from raftudp.diagnosis.advice import SAVE_COPY
from raftudp.diagnosis.causes import Cause
from raftudp.diagnosis.cluster_rules.order import diagnose_cluster
from raftudp.diagnosis.commands import ANOTHER_TERMINAL
from raftudp.diagnosis.finding import for_prompt
from raftudp.diagnosis.reports import Explanation
from raftudp.diagnosis.server_lines import explanation_of
from raftudp.errors import NoAnswer, NotDone, RaftudpError, outcome_text
from raftudp_shell.printing.command_results import CommandResult, ExitStatus, FailedCommand
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.findings import evidence_of, stopped_servers, urgent_advice

HARMLESS_CAUSES: Final = {
    Cause.NONE,
    Cause.CATCHING_UP,
    Cause.REMOVED,
    Cause.STORE_FULL,
    Cause.FILE_REFUSED,
}
"""The diagnosed conditions of the cluster that don't delay commands. A progress message never gives
them as the reason for a wait.
"""
NOT_CHECKED: Final = (
    "The replicas themselves were not checked: the application key does not allow this. For that,"
    " run `raftudp why` {}."
)
STATUS_TIMEOUT_S: Final = 0.5
"""Timeout of the status request that finds out why a command is still waiting. It is short, so that
the reason is known when the progress message appears after a second.
"""


def run(context: CommandContext, *, check: bool = False) -> CommandResult:
    """Run `why`, which diagnoses the cluster. A diagnosed problem gives a failing exit status only
    with `--check`, so that scripts can read the diagnosis without handling a failure.
    """
    try:
        ask = partial(evidence_of, context, votes=True)
        evidence, found = run_blocking(investigate, ask, time.sleep)
    except NotDone:
        if not state_of(context.client).current_link().has_application_key:
            raise
        return _for_application(context)

    explanation = explanation_of(evidence, found)
    servers = [f"  {each.name}: {each.text}" for each in explanation.servers]
    steps = []
    if found.advises_recovery and evidence.newest:
        steps.append(str(SAVE_COPY.found(evidence.site, survivor=evidence.newest[0].name)))
    if (remedy := found.remedy) is not None:
        where = f" {ANOTHER_TERMINAL}" if remedy.needs_terminal else ""
        steps += [f"Next, run{where}:", remedy.command, remedy.note]
    steps.append(found.footnote)

    # People look for the command first. Scripts take it from the end.
    is_command_first = context.is_terminal and remedy is not None and servers
    details = [*steps, "\nServers:", *servers] if is_command_first else [*servers, *steps]
    lines = [explanation.text, *details]

    status = ExitStatus.failed_if(check and found.cause != Cause.NONE)
    return CommandResult("\n".join(filter(None, lines)), [why_fields(explanation)], status)


def _for_application(context: CommandContext) -> CommandResult:
    """Run `why` for a client that has only the application key, which does not permit a full
    diagnosis. Shows what this client can see. The exit status is always a failure, so that no
    script mistakes the result for a check of the cluster.
    """
    from raftudp.client.own_view import view_of

    view = run_blocking(view_of, state_of(context.client))
    explanation = view.explanation()
    lines = [explanation.text, "\nServers:", *(f"  {each}" for each in view.servers), ""]
    where = "in a replica's pod" if view.is_in_pod else "with the cluster key"
    lines.append(NOT_CHECKED.format(where))
    if explanation.command:
        lines += ["Next, run:", explanation.command]
    return CommandResult("\n".join(lines), [why_fields(explanation)], ExitStatus.FAILED)


def failed_fields(_failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `why` command."""
    return dict.fromkeys(Explanation._fields)


def reason_to_wait(context: CommandContext) -> str | None:
    """Diagnose the cluster, and return the problem that may be delaying a command, for the progress
    message. Returns None if no such problem is found.
    """
    try:
        evidence = evidence_of(context, context.client.status(timeout=STATUS_TIMEOUT_S))
    except RaftudpError:
        return None  # the client was closed
    found = diagnose_cluster(evidence)
    return None if found.cause in HARMLESS_CAUSES else found.problem


def error_text(context: CommandContext, error: RaftudpError) -> str:
    """Return an error's message, with advice that can be typed in this shell. Under `raftudp up`,
    the advice also takes the state of the servers' processes into account.
    """
    stopped = stopped_servers(context)
    if error.finding is not None:
        advice = urgent_advice(context, is_brief=True) if context.processes else None
        return outcome_text(error) + (advice or for_prompt(error.finding, context.places))

    are_all_stopped = stopped and len(stopped) == len(context.servers.known())
    if are_all_stopped and isinstance(error, NotDone | NoAnswer):
        return urgent_advice(context) or str(error)
    return str(error)


WHY = CommandCode(run, failed_fields)
