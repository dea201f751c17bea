"""`compare`: whether all servers hold the same data."""

from raftudp.client.inspection.comparison import Comparison
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.diagnosis import advice
from raftudp.diagnosis.cluster_rules.state_machines import differing_machines
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.reports import ServerReport
from raftudp_shell.parsing.texts import counted
from raftudp_shell.printing.command_results import CommandResult, ExitStatus, FailedCommand
from raftudp_shell.running.context import CommandCode, CommandContext

DIGEST_DIGITS_SHOWN = 16


def run(context: CommandContext) -> CommandResult:
    """Run `compare`, which fails unless all servers hold the same data."""
    comparison = context.client.compare()
    remedy = _remedy(context, comparison)
    fields = {**comparison._asdict(), "servers": [each._asdict() for each in comparison.servers]}
    status = ExitStatus.failed_if(not comparison.equal)
    return CommandResult(_text(comparison, remedy), [fields], status)


def failed_fields(_failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `compare`."""
    return dict.fromkeys(Comparison._fields)


def _text(comparison: Comparison, remedy: str | None) -> str:
    """Format a comparison: a summary, a line for each server, and the advice `remedy`."""
    equal, index, different, servers = comparison
    if len(different) == len(servers):
        lines = [f"All servers hold different data at index {index}."]
    elif different:
        lines = [f"Different data at index {index}: {', '.join(different)}."]
    elif equal:
        lines = [f"All servers hold the same data at index {index}."]
    else:
        lines = [f"Not all servers could be compared. The others are equal at index {index}."]

    for server in servers:
        text = server.error
        if server.digest is not None:
            text = f"{counted(server.keys or 0)}, digest {server.digest[:DIGEST_DIGITS_SHOWN]}"
        lines.append(f"  {server.name}: {text}")
    if remedy is not None:
        lines.append(remedy)
    return "\n".join(lines)


def _remedy(context: CommandContext, comparison: Comparison) -> str | None:
    """Return the advice for servers whose data differs, or None. If the user's state machine is not
    deterministic, the advice is to repair the state machine, because the data would soon differ
    again after a resync.
    """
    compared = [
        ServerReport(server.address, server.name, answer=None, error=None)
        for server in comparison.servers
        if server.digest
    ]
    diagnoses = context.client.ask_diagnosis([report.server for report in compared])

    found = differing_machines(Evidence(compared, diagnoses=diagnoses))
    if found is None and 0 < len(comparison.different) < len(comparison.servers):
        case = advice.DATA_DIFFERS if context.processes is None else advice.DATA_DIFFERS_HERE
        found = case.found(servers=comparison.different)
    return None if found is None else str(found)


COMPARE = CommandCode(run, failed_fields)
