"""Detects that another cluster has replaced the one that the shell used."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from raftudp.client.client_base import begin_anew
from raftudp.client.results import ServerReport
from raftudp.errors import NotDone
from raftudp_shell.command_results import CommandResult, ExitStatus, FailedCommand

if TYPE_CHECKING:
    from raftudp.client.udp_client import Client


def replacement(client: Client, result: CommandResult | FailedCommand) -> str | None:
    """The text for the user if all servers that answer belong to another cluster, else None. The
    client then continues with that cluster.

    This is known from the result, or from the status of the servers after a command failed.
    """
    ours = client.cluster_id
    if ours is None:
        return None
    message = _message(_reports(client, result), ours)
    if message is None:
        return None
    begin_anew(client)
    return f"{message}; run the command again" if isinstance(result, FailedCommand) else message


def _reports(client: Client, result: CommandResult | FailedCommand) -> Iterable[ServerReport]:
    """The status of the servers, if the result has it, or may be about another cluster."""
    if isinstance(result, CommandResult):
        return result.reports
    try:
        return () if result.status is ExitStatus.WRONG_USAGE else client.status()
    except NotDone:  # the application key does not allow it
        return ()


def _message(reports: Iterable[ServerReport], ours: bytes) -> str | None:
    bound = {
        answer.name: answer.cluster.cluster_id
        for report in reports
        if (answer := report.answer) is not None and answer.cluster is not None
    }
    if not bound or ours in bound.values():
        return None
    names, others = ", ".join(bound), " and ".join(sorted({each.hex() for each in bound.values()}))
    belong = "belongs" if len(bound) == 1 else "belong"
    return (
        f"the cluster was replaced: {names} now {belong} to the cluster {others}, not to"
        f" {ours.hex()}. It has the old data only if a backup was restored. This shell"
        " continues with the new cluster"
    )
