"""`leader` and `leader transfer`."""

import time

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp_shell.printing.command_results import (
    CommandResult,
    FailedCommand,
    failed_action,
    server_action,
)
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.servers import (
    NO_LEADER,
    NO_REQUEST_ID,
    POLL_INTERVAL_S,
    CurrentLeader,
    leader_of,
    require_answers,
)

TRANSFER_TIMEOUT_S = 15.0
"""How long `leader transfer` waits to see the new leader. An election takes several disk syncs."""


def run(context: CommandContext) -> CommandResult:
    """Run `leader`, which shows the current leader."""
    leader = leader_of(require_answers(context.servers.ask()))
    if leader is None:
        raise NotDone(NO_LEADER)
    text = f"{leader.name} is the leader, at {leader.address}, in term {leader.term}"
    return CommandResult(text, [leader._asdict()])


def transfer(context: CommandContext, typed_name: str) -> CommandResult:
    """Run `leader transfer NAME`, which requests a handover and waits until NAME leads."""
    name = context.servers.resolve(typed_name)
    reports = require_answers(context.servers.ask())
    before = leader_of(reports)
    if before is not None and before.name == name:
        return server_action(
            "leader transfer", name, f"{name} is the leader already, in term {before.term}"
        )

    for report in reports:
        if report.name == name and report.error is not None:
            raise NotDone(f"{name} can't become the leader: {report.error}")

    context.client.transfer(name)
    leader = _wait_until_leader(context, name)
    return server_action("leader transfer", name, f"{name} is the leader, in term {leader.term}")


def _wait_until_leader(context: CommandContext, name: str) -> CurrentLeader:
    deadline = time.monotonic() + TRANSFER_TIMEOUT_S
    # The request was accepted, so a failure from here on means that the outcome is unknown.
    while True:
        leader = leader_of(context.servers.ask())
        if leader is not None and leader.name == name:
            return leader

        if time.monotonic() > deadline:
            raise OutcomeUnknown(
                f"the leader accepted the request, but {name} is not the leader after "
                f"{TRANSFER_TIMEOUT_S:.0f} s; 'leader' shows the current one",
                NO_REQUEST_ID,
            )
        time.sleep(POLL_INTERVAL_S)


def _failed_leader(_failed: FailedCommand) -> JsonObject:
    return dict.fromkeys(CurrentLeader._fields)


LEADER = CommandCode(run, _failed_leader)
TRANSFER = CommandCode(transfer, failed_action)
