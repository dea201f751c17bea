"""`start`: start the stopped servers of `raftudp up`."""

from collections.abc import Iterable

from raftudp.client.results import ServerReport
from raftudp.diagnosis.evidence import Evidence
from raftudp.errors import NotDone
from raftudp_shell.printing.command_results import CommandResult, failed_action, server_action
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.findings import stopped_servers, urgent_advice


def run(context: CommandContext, *typed_names: str) -> CommandResult:
    """Run `start [NAME...]`, which starts the named servers, or else all stopped servers."""
    assert context.processes is not None
    resolved = [context.servers.resolve(typed) for typed in typed_names]
    wanted = resolved or stopped_servers(context)
    names = tuple(dict.fromkeys(wanted))
    if not names:
        raise NotDone("no server is stopped")
    context.servers.refuse_paused(names)

    has_disks = context.processes.has_disks
    known = Evidence(context.servers.ask()).best_informed if has_disks else None
    members = known.membership.members if known else ()
    earlier_ids = {member.name: member.instance_id for member in members}
    earlier_failures = {name: context.processes.failure(name) for name in names}

    for name in names:
        context.processes.start(name)

    reports = context.servers.ask()
    for name in names:
        if (failure := context.processes.failure(name)) is not None:
            raise NotDone(f"{name} was started, and {failure.text}")
        if (failure := earlier_failures[name]) is not None:
            context.say(f"{name} had failed before: it {failure.text}")

    best = Evidence(reports).best_informed
    removed = best.membership.dismissed if best else ()
    kept = []
    if has_disks:
        kept = [name for name in names if _has_its_data(name, reports, earlier_ids.get(name))]
    empty = tuple(name for name in names if name not in {*removed, *kept})
    lost = urgent_advice(context, empty)

    for name in names:
        if name in removed:
            text = (
                f"{name} is started, but it was removed from the cluster; 'member add {name}' lets"
                " it join again"
            )
        elif name in kept:
            text = f"{name} is started with the data on its disk"
        elif lost is not None:
            what = "its disk" if has_disks else "it"
            text = f"{name} is started, but {what} is empty"
        else:
            why = ", because its disk is empty" if has_disks else ""
            text = f"{name} is started, and gets its data from the others{why}"
        if name != names[-1]:
            context.show(server_action("start", name, text))

    last = names[-1]
    if last not in removed:
        text += f".\n{lost}" if lost else "; 'status' shows when it is ready"
    return server_action("start", last, text)


def _has_its_data(name: str, reports: Iterable[ServerReport], before: bytes | None) -> bool:
    """Whether a server that was just started has kept the data on its disk.

    `before` is its previous instance ID, if known. A server that starts empty gets a new ID, so the
    IDs are compared. Looking at its data would not be enough, because it may already have caught up
    from the other servers.
    """
    answers = [report.answer for report in reports if report.answer and report.name == name]
    if not answers:
        return True  # it was asked a moment ago, so this is not known

    answer = answers[0]
    if before:
        return answer.instance_id == before
    return answer.cluster is not None


START = CommandCode(run, failed_action)
