"""The command `stop`, which ends servers, and asks for confirmation if data would be lost."""

import time
from collections.abc import Mapping, Sequence

from raftudp.client.inspection.explanation import is_port_closed
from raftudp.common.sentences import Names, listed
from raftudp.diagnosis.advice import WOULD_STOP
from raftudp.diagnosis.commands import start_command
from raftudp.diagnosis.evidence import Evidence
from raftudp.diagnosis.plan_rules import objection_to_wipe
from raftudp.diagnosis.voters import SAFE_MEMBERS
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp.formats.wire.replica_states import MEMORY
from raftudp_shell.printing.command_results import CommandResult, failed_action, server_action
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.findings import evidence_of, urgent_advice
from raftudp_shell.running.servers import NO_REQUEST_ID, POLL_INTERVAL_S, is_kubernetes

END_TIMEOUT_S = 10.0
"""How long `stop` waits for the end of a server of `raftudp up`, or of one that loses its data."""


def run(context: CommandContext, *typed_names: str, yes: bool = False) -> CommandResult:
    """Run `stop NAME [NAME...] [--yes]`, which shuts servers down gracefully."""
    resolved = [context.servers.resolve(typed) for typed in typed_names]
    names = tuple(dict.fromkeys(resolved))
    in_memory = _losing_data(context, names)
    confirm_stop(context, names, list(in_memory), is_given=yes)

    # The last message is the result of the command, and may get advice about all servers.
    *others, last = names
    for name in others:
        text = _stop(context, name)
        context.show(server_action("stop", name, text))
    text = _stop(context, last)

    if context.processes is None:
        # While these servers answer, the next `stop` would count their copies of the data.
        _wait_until_ended(context, in_memory)
    else:
        text += after_stop(context, names)
    return server_action("stop", last, text)


def _losing_data(context: CommandContext, names: Sequence[str]) -> dict[str, bytes]:
    """Return the instance ID of each server in `names` whose data is at risk when it stops. Raises
    `NotDone` if any of the servers does not answer.
    """
    instance_ids = {}
    for name in names:
        answer = context.servers.require_answer(name)
        if answer.durability == MEMORY and not _waits_for_others(context, name):
            instance_ids[name] = answer.instance_id
    return instance_ids


def _waits_for_others(context: CommandContext, name: str) -> bool:
    """Whether a server is a pod that ends only when the others can continue without it. With fewer
    than three replicas, they never can, so the pod gives up its wait.
    """
    if not _is_restarted_by_kubernetes(context, name):
        return False

    # A member that a scale-down has left without a pod does not return.
    seen = evidence_of(context)
    members = [name for name in seen.members if name not in seen.without_pod]

    # After a recovery, the pods that answer are more than the members.
    running = [answer for answer in seen.answers.values() if not answer.is_dismissed]
    return max(len(members), len(running)) >= SAFE_MEMBERS


def _is_restarted_by_kubernetes(context: CommandContext, name: str) -> bool:
    return context.processes is None and is_kubernetes(context.servers.address(name))


def confirm_stop(
    context: CommandContext, names: Sequence[str], in_memory: Sequence[str], *, is_given: bool
) -> None:
    """Ask for confirmation if stopping the servers in `names` would lose the quorum or all data, or
    would stop the cluster's only member. `in_memory` names those whose data is lost when they stop,
    and `is_given` says that --yes was given.
    """
    command = " ".join((*context.words, *names))
    if in_memory:
        risk = objection_to_wipe(evidence_of(context), in_memory)
        if risk is not None:
            they = f"{in_memory[0]} stops" if len(in_memory) == 1 else "they stop"
            warning = f"The data of {listed(in_memory)} is in memory, and is lost if {they}. {risk}"
            context.confirm(warning, command, is_given=is_given)
    else:
        only_member = _only_member(context)
        if only_member is not None and only_member in names:
            warning = str(WOULD_STOP.found(servers=[only_member]))
            context.confirm(warning, command, is_given=is_given)


def _stop(context: CommandContext, name: str) -> str:
    """Stop a server, and return the message for the user."""
    context.client.stop(context.servers.address(name))

    # Only the shell of `raftudp up` has the servers' processes, and can see them end.
    if context.processes is None:
        if _is_restarted_by_kubernetes(context, name):
            after = (
                "It ends when the others can continue without it, and then starts again in the same"
                " container. 'status' shows when it is back"
            )
        else:
            after = "If a service manager runs it, it starts again, and 'status' shows it"
        return f"{name} is stopping. {after}"

    if not context.processes.wait_until_ended(name, END_TIMEOUT_S):
        raise OutcomeUnknown(
            f"{name} accepted 'stop', but still runs after {END_TIMEOUT_S:.0f} s; 'status'"
            " shows whether it has stopped",
            NO_REQUEST_ID,
        )
    return f"{name} is stopped"


def _wait_until_ended(context: CommandContext, instance_ids: Mapping[str, bytes]) -> None:
    """Wait for the end of these servers, and warn of each that still runs after `END_TIMEOUT_S`."""
    deadline = time.monotonic() + END_TIMEOUT_S
    for name, instance_id in instance_ids.items():
        while not _has_ended(context, name, instance_id):
            if time.monotonic() >= deadline:
                context.say(
                    f"Warning: {name} still runs after {END_TIMEOUT_S:.0f} s, and loses its data"
                    " when it ends. Stop no other server until 'status' shows that it has stopped."
                )
                break
            time.sleep(POLL_INTERVAL_S)


def _has_ended(context: CommandContext, name: str, instance_id: bytes) -> bool:
    """Whether a server has closed its port, is silent, or has restarted as another instance."""
    # A closed port shows at once, but silence only after a timeout.
    if is_port_closed(context.servers.address(name)):
        return True
    try:
        return context.servers.require_answer(name).instance_id != instance_id
    except NotDone:
        return True


def _only_member(context: CommandContext) -> str | None:
    """Return the name of the cluster's only member if other servers are known too, or else None.
    This happens after a recovery, until the other servers start again.
    """
    reports = context.servers.ask()
    members = list(Evidence(reports).members)
    if len(members) == 1 and len(reports) > 1:
        return members[0]
    return None


def after_stop(context: CommandContext, names: Sequence[str]) -> str:
    """Return the text to append after servers were stopped: urgent advice if there is any, or else
    the command that starts them again.
    """
    if advice := urgent_advice(context):
        return f".\n{advice}"
    return f"; '{start_command(names)}' starts {Names(names):it|them} again"


STOP = CommandCode(run, failed_action)
