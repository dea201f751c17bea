"""The commands `forget`, `recover` and `init` of `raftudp up`. The first wipes servers, and the
others bring a cluster back after a loss of data.
"""

from collections.abc import Sequence
from typing import Final

from raftudp.client.client_base import state_of
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.sentences import Names
from raftudp.common.user_text import split_list
from raftudp.diagnosis import advice, commands
from raftudp.diagnosis.commands import Site, Subject
from raftudp.diagnosis.places import Places, Prompt
from raftudp.diagnosis.plan_rules import objection_to_wipe
from raftudp.errors import NotDone
from raftudp_shell.parsing.arguments import YES, WrongUsage
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    FailedCommand,
    failed_action,
    server_action,
)
from raftudp_shell.printing.questions import cluster_id_question
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.findings import evidence_of, stopped_servers, urgent_advice

_INIT: Final = ("cluster_id", "epoch", "is_new")
"""The JSON fields of `init`, the same as those of `raftudp init --json`."""


def forget(context: CommandContext, *typed_names: str, yes: bool = False) -> CommandResult:
    """Run `forget NAME [NAME...] [--yes]`, which wipes servers and restarts them empty."""
    resolved = [context.servers.resolve(typed) for typed in typed_names]
    names = Names(dict.fromkeys(resolved))
    assert context.processes is not None, "only a shell that manages processes has this command"
    where = "in memory and on disk" if context.processes.has_disks else "in memory"

    risk = objection_to_wipe(evidence_of(context), names)
    if risk is not None:
        warning = f"'forget' deletes the data of {names} {where}. {risk}"
        context.confirm(warning, f"forget {' '.join(names)}", is_given=yes)

    context.processes.forget(names)

    text = f"{names} {names:was|were} wiped ({where}) and restarted empty"
    lost = urgent_advice(context, names)
    message = f"{text}.\n{lost}" if lost else f"{text}; 'status' shows the resync"
    objects = [
        {"operation": "forget", "name": name, "outcome": CommandOutcome.DONE} for name in names
    ]
    return CommandResult(message, objects)


def recover(
    context: CommandContext, typed_name: str, *, gone: str | None = None, yes: str | None = None
) -> CommandResult:
    """Run `recover NAME [--gone NAME...] [--yes CLUSTER-ID]`, which continues the cluster with the
    data of NAME after a loss of quorum.
    """
    name = context.servers.resolve(typed_name)
    lost = [context.servers.resolve(each) for each in split_list(gone or "")]
    assert context.processes is not None, "only a shell that manages processes has this command"

    def confirm(cluster_id: bytes, lines: Sequence[str]) -> None:
        for line in lines:
            context.say(line)

        wanted = cluster_id.hex()
        if yes is None and context.ask is None:
            here = Site((), Places(prompt=Prompt.SHELL_OF_UP))
            command = commands.recover(Subject(here, lost, name))
            raise WrongUsage(
                "nothing was changed: the cluster's ID can't be typed here. To confirm with the"
                f" command:\n{command} {YES} {wanted}"
            )

        if yes is None:
            context.say(f"To confirm, copy this cluster ID: {wanted}")
        question = cluster_id_question(cluster_id)
        given = yes
        if given is None and context.ask is not None:
            given = context.ask(question)

        if not given:
            raise NotDone("no ID was given; nothing was changed")
        if not question.accepts(given):
            raise NotDone("that is not the cluster's ID; nothing was changed")

    recovered = context.processes.recover(name, confirm, context.say, gone=lost)
    for notice in recovered.notices:
        context.say(notice)

    text = recovered.text
    if (next_step := _after_recovery(context, name)) is not None:
        text += f".\n{next_step}"
    return server_action("recover", name, text)


def _after_recovery(context: CommandContext, survivor: str) -> str | None:
    """Return advice on how to start the servers that are still stopped after a recovery, or None if
    all run.
    """
    stopped = stopped_servers(context)
    if not stopped:
        return None
    is_alone = len(stopped) == len(context.servers.known()) - 1
    case = advice.RECOVERED_ALONE_HERE if is_alone else advice.START_OTHERS
    return str(case.found(servers=stopped, survivor=survivor))


def init(context: CommandContext, *, yes: bool = False) -> CommandResult:
    """Run `init [--yes]`, which creates a new, empty cluster after a total loss."""
    assert context.processes is not None, "only a shell that manages processes has this command"
    stopped = stopped_servers(context)
    if stopped:
        raise NotDone(str(advice.INIT_STOPPED.found(servers=stopped)))

    def confirm(_cluster_id: bytes, lines: Sequence[str]) -> None:
        context.confirm("\n".join(lines), commands.INIT, is_given=yes)

    created = context.processes.init(confirm, context.say)
    if created.is_new:
        state_of(context.client).begin_anew()
    for notice in created.notices:
        context.say(notice)

    values = (created.cluster.cluster_id.hex(), created.cluster.epoch, created.is_new)
    return CommandResult(created.text, [dict(zip(_INIT, values, strict=True))])


def _failed_init(_failed: FailedCommand) -> JsonObject:
    return dict.fromkeys(_INIT)


FORGET = CommandCode(forget, failed_action)
RECOVER = CommandCode(recover, failed_action)
INIT = CommandCode(init, _failed_init)
