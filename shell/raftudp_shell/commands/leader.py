"""`leader` and `leader transfer`."""

from __future__ import annotations

import time
from typing import NamedTuple

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.client.results import ServerReport
from raftudp.errors import NotDone, OutcomeUnknown
from raftudp_shell.command_results import CommandResult, FailedCommand, failed_action, server_action
from raftudp_shell.context import CommandContext
from raftudp_shell.servers import NO_REQUEST_ID, POLL_INTERVAL_S, require_answers

TRANSFER_TIMEOUT_S = 15.0
"""How long `leader transfer` waits to see the new leader. An election takes several syncs."""


class CurrentLeader(NamedTuple):
    """The JSON fields of `leader`."""

    name: str
    address: str
    term: int


def run(context: CommandContext) -> CommandResult:
    """`leader`."""
    leader = _leader_of(require_answers(context.servers.ask()))
    if leader is None:
        raise NotDone("there is no leader now; 'why' shows the reason")
    text = f"{leader.name} is the leader, at {leader.address}, in term {leader.term}"
    return CommandResult(text, [leader._asdict()])


def _leader_of(reports: tuple[ServerReport, ...]) -> CurrentLeader | None:
    """The leader, according to the servers with the highest term. Empty servers don't count."""
    answers = [report.answer for report in reports if report.answer and report.answer.cluster]
    term = max((answer.term for answer in answers), default=0)
    for answer in answers:
        if answer.term == term and answer.leader.name:
            return CurrentLeader(answer.leader.name, answer.leader.address, term)
    return None


def transfer(context: CommandContext, letters: str) -> CommandResult:
    """`leader transfer NAME`."""
    name = context.servers.resolve(letters)
    reports = require_answers(context.servers.ask())
    before = _leader_of(reports)
    if before is not None and before.name == name:
        return server_action(
            "leader transfer", name, f"{name} is the leader already, in term {before.term}"
        )
    for report in reports:
        if report.name == name and report.error is not None:
            raise NotDone(f"{name} can't become the leader: {report.error}")
    context.client.transfer(name)
    deadline = time.monotonic() + TRANSFER_TIMEOUT_S
    # The request was accepted, so a failure from here on means that the outcome is unknown.
    while (current := _leader_of(context.servers.ask())) is None or current.name != name:
        if time.monotonic() > deadline:
            raise OutcomeUnknown(
                f"the leader accepted the request, but {name} is not the leader after "
                f"{TRANSFER_TIMEOUT_S:.0f} s; 'leader' shows the current one",
                NO_REQUEST_ID,
            )
        time.sleep(POLL_INTERVAL_S)
    return server_action("leader transfer", name, f"{name} is the leader, in term {current.term}")


def failed_fields(failed: FailedCommand) -> JsonObject:
    """The JSON fields after an error."""
    return failed_action(failed) if failed.words[1:] else dict.fromkeys(CurrentLeader._fields)
