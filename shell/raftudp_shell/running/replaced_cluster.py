"""Detects that another cluster has replaced the one that the shell used."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from raftudp.client.client_base import state_of
from raftudp.client.results import ServerReport
from raftudp.common.connection import up_at
from raftudp.diagnosis.places import Places, Prompt
from raftudp.errors import NotDone
from raftudp_shell.printing.command_results import CommandResult, ExitStatus, FailedCommand

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client


def places_after_restart(client: Client, places: Places) -> Places:
    """Reconnect the client if its `raftudp up` was restarted, and return the updated `places`.

    This applies only if the shell found `raftudp up` by itself. Raises NotDone if `up` now runs an
    unrelated cluster, or if it has ended and the shell is interactive. A script goes on waiting,
    because the cluster may come back.
    """
    if not places.is_found_up:
        return places

    servers = places.servers_option
    up = None if servers is None else up_at(servers)
    if up is not None:
        if state_of(client).is_unrelated_up(up):
            raise NotDone(
                "`raftudp up` now runs another cluster, because its --data-directory has changed."
                " Start it as before, or open a new shell for that cluster"
            )
        state_of(client).follow_up()
        return places._replace(servers_option=up.servers, key_file=up.key_file, marker=up.marker)

    if places.prompt is Prompt.SHELL:
        raise NotDone(
            "`raftudp up` has ended. Start it with the same options, and this shell continues"
            " with it"
        )
    return places


def replacement(client: Client, result: CommandResult | FailedCommand) -> str | None:
    """Switch the client to another cluster if that has replaced its own, and return a message for
    the user. Returns None if there was no replacement.

    A cluster counts as replaced if all non-empty servers that answer have a different cluster ID.
    Their reports come from `result`, or are requested after a failed command.
    """
    ours = client.cluster_id
    if ours is None:
        return None
    message = _message(_reports(client, result), ours)
    if message is None:
        return None
    state_of(client).begin_anew()
    return f"{message}; run the command again" if isinstance(result, FailedCommand) else message


def _reports(client: Client, result: CommandResult | FailedCommand) -> Iterable[ServerReport]:
    """Return the status reports in a result or, after a failed command, ask the servers for them.

    There are none after a usage error, or if the client's key does not allow `status`.
    """
    if isinstance(result, CommandResult):
        return result.reports
    if result.status is ExitStatus.WRONG_USAGE:
        return ()

    try:
        return client.status()
    except NotDone:  # the application key does not allow `status`
        return ()


def _message(reports: Iterable[ServerReport], ours: bytes) -> str | None:
    answers = [report.answer for report in reports if report.answer is not None]
    bound = {
        answer.name: answer.cluster.cluster_id for answer in answers if answer.cluster is not None
    }
    if not bound or ours in bound.values():
        return None

    names = ", ".join(bound)
    other_ids = {cluster_id.hex() for cluster_id in bound.values()}
    others = " and ".join(sorted(other_ids))
    belong = "belongs" if len(bound) == 1 else "belong"
    return (
        f"the cluster was replaced: {names} now {belong} to the cluster {others}, not to"
        f" {ours.hex()}. It has the old data only if a backup was restored. This shell"
        " continues with the new cluster"
    )
