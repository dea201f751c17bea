"""`raftudp offsite-backup`: make a backup, and upload it with restic."""

import os
from pathlib import Path

import click

from raftudp.cli.administration import (
    PROGRESS_TIMEOUT_HELP,
    explaining,
    overdue_option,
    parse_cluster_id,
)
from raftudp.client.blocking_client import Client
from raftudp.client.steps import AdminSteps
from raftudp.common.program import (
    Duration,
    examples,
    key_file_option,
    option,
    possible_path,
    some_servers_option,
    timeout_option,
)
from raftudp.operations.administration.administrative_command import TIMEOUT_S, CommandSettings
from raftudp.operations.administration.offsite_backup import UploadSettings, back_up_offsite
from raftudp.operations.administration.regular_backups import recorded_run
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import client_addresses


@click.command(
    "offsite-backup",
    epilog=examples("raftudp offsite-backup --keep 14 backups"),
)
@click.argument("directory", type=click.Path(path_type=Path), callback=possible_path)
@click.option(
    "--keep",
    type=click.IntRange(0),
    default=0,
    metavar="N",
    help="In the repository, keep this cluster's latest N backups, and one for each of N days."
    " By default all are kept.",
)
@option("--replaces", metavar="CLUSTER-ID", help="Take over the repository of this lost cluster.")
@option(
    "--repository-timeout",
    type=Duration(1, 86_400, is_whole=True),
    default=120,
    metavar="SECONDS",
    help="Fail if the repository can't be opened in this time.",
)
@overdue_option
@some_servers_option
@key_file_option
@timeout_option(TIMEOUT_S, PROGRESS_TIMEOUT_HELP)
def offsite_backup(
    *,
    directory: Path,
    keep: int,
    replaces: str | None,
    repository_timeout: int,
    overdue_after: float | None,
    servers: str,
    key_file: Path | None,
    timeout: float,
) -> None:
    """Save a backup as DIRECTORY/raftudp-TIME, and upload it to a restic repository.

    The chart's CronJob and the timer for systemd run this command. It needs the program restic,
    its variables such as RESTIC_REPOSITORY and RESTIC_PASSWORD, and a repository that
    `restic init` has created.
    """
    lost = parse_cluster_id("--replaces", replaces).hex() if replaces else None
    upload = UploadSettings(keep, lost, repository_timeout)
    settings = CommandSettings(timeout, Output(as_json=False).note)

    with (
        explaining("offsite-backup", (), as_json=False),
        Client(
            list(client_addresses(servers)),
            key_file=key_file,
            marker=os.environ.get("RAFTUDP_MARKER"),
        ) as client,
        recorded_run(client, settings, overdue_after, is_offsite=True),
    ):
        path, facts = back_up_offsite(AdminSteps(client), directory, upload, settings)

    cluster_id = facts.cluster.cluster_id.hex()
    click.echo(f"Uploaded {facts.size_text} of the cluster {cluster_id}: {path}")
