"""`raftudp backup`: save the data of a cluster to a file."""

import json
import os
from contextlib import nullcontext
from pathlib import Path
from typing import Final

import click

from raftudp.cli.administration import (
    PROGRESS_TIMEOUT_HELP,
    destination,
    explaining,
    overdue_option,
)
from raftudp.cli.backup_messages import protecting_backup
from raftudp.cli.misspelt_settings import misspelt_settings
from raftudp.client.blocking_client import Client
from raftudp.client.steps import AdminSteps
from raftudp.common.connection import find_connection
from raftudp.common.lazy_imports import import_eagerly
from raftudp.common.program import (
    examples,
    json_option,
    key_file_option,
    option,
    possible_path,
    timeout_option,
)
from raftudp.errors import BackupError
from raftudp.operations.administration.administrative_command import TIMEOUT_S, CommandSettings
from raftudp.operations.administration.backup import back_up
from raftudp.operations.administration.backup_file import BackupFacts
from raftudp.operations.administration.backup_places import Destination
from raftudp.operations.administration.regular_backups import recorded_run
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import WrongSettings, client_addresses

_FIELDS: Final = (
    "file",
    "cluster_id",
    "epoch",
    "index",
    "keys",
    "size_bytes",
    "revision",
    "from_member",
)


@click.command(
    "backup",
    epilog=examples(
        "raftudp backup --servers 10.0.0.1:6000,10.0.0.2:6000 --key-file key monday",
        "raftudp backup --servers 10.0.0.1:6000 --key-file key --from ss-0 rescued",
        "raftudp backup --from-directory /var/lib/raftudp rescued",
    ),
)
@click.argument("file", type=click.Path(path_type=Path), callback=possible_path)
@option(
    "--servers",
    metavar="HOST:PORT,...",
    help="Some or all servers of the cluster; NAME=HOST:PORT,... works too. Default: the servers of"
    " your running `raftudp up`.",
)
@key_file_option
@click.option(
    "--from",
    "member",
    metavar="MEMBER",
    help="Save the data of this running member. It needs no quorum; later writes may be missing.",
)
@click.option(
    "--from-directory",
    "directory",
    type=click.Path(path_type=Path),
    metavar="DIRECTORY",
    help="The same from a member's data directory, which is only read. It needs no servers.",
)
@option(
    "--machine",
    metavar="MODULE:CLASS",
    help="With --from or --from-directory: your own state machine, if the replicas run one.",
)
@click.option(
    "--keys-only",
    is_flag=True,
    help="With --from or --from-directory: leave out your own state machine.",
)
@overdue_option
@timeout_option(TIMEOUT_S, PROGRESS_TIMEOUT_HELP)
@json_option
def backup_command(
    *,
    file: Path,
    servers: str | None,
    key_file: Path | None,
    member: str | None,
    directory: Path | None,
    machine: str | None,
    keys_only: bool,
    overdue_after: float | None,
    timeout: float,
    as_json: bool,
) -> None:
    """Save the data of a cluster, as it is at one moment, to FILE.

    The backup has every write that was acknowledged before this command started. The cluster
    continues to work. `-` stands for standard output; a success then prints messages only if
    standard error is a terminal, or with --json. `raftudp inspect FILE` checks a backup.

    The complete backup replaces an empty FILE, or a backup of the same cluster and recovery epoch
    that is not newer. Any other backup is moved to FILE.kept-N, and other files are refused.

    If the cluster has no quorum, use --from or --from-directory.
    """
    if member is not None and directory is not None:
        raise WrongSettings("give only one of --from and --from-directory")
    if keys_only and member is None and directory is None:
        raise WrongSettings("--keys-only needs --from or --from-directory")

    output = Output(as_json=as_json)
    settings = CommandSettings(timeout, output.note)
    place = destination(file, "no backup was made")
    is_stdout = not isinstance(place, Path)

    with (
        protecting_backup(is_stdout=is_stdout, as_json=as_json),
        explaining("backup", _FIELDS, as_json=as_json, to_stderr=is_stdout),
    ):
        for warning in misspelt_settings(os.environ):
            output.note(f"Warning: {warning}")

        if directory is not None or member is not None:
            from raftudp.operations.administration import member_backup  # noqa: PLC0415 (it loads the store)

            import_eagerly()  # the user's state machine may rely on what its imports do
            choice = member_backup.choose_machine(machine, keys_only=keys_only)
            if directory is not None:
                facts = member_backup.back_up_directory(directory, place, choice, output.note)
            elif member is not None:
                with _client(servers, key_file) as client:
                    facts = member_backup.back_up_member(client, member, place, settings, choice)
        else:
            with _client(servers, key_file) as client:
                run = recorded_run(client, settings, overdue_after, is_offsite=False)
                recording = run if overdue_after else nullcontext()
                with recording:
                    facts = _back_up_cluster(client, place, settings)

        text = (
            f"Saved {facts.size_text} of the cluster {facts.cluster.cluster_id.hex()}, up to index"
            f" {facts.index}: {place}"
        )
        for warning in facts.data_warnings:
            output.note(warning)
        line = _json_line(file, facts) if as_json else text
        click.echo(line, err=is_stdout)


def _back_up_cluster(
    client: Client, place: Path | Destination, settings: CommandSettings
) -> BackupFacts:
    try:
        return back_up(AdminSteps(client), place, settings)
    except BackupError:
        members = [one.answer for one in client.status() if one.answer and one.answer.cluster]
        if members and not any(one.leader.name for one in members):
            names = ", ".join(one.name for one in members)
            settings.progress(f"Without a quorum, add --from MEMBER. These have data: {names}.")
        raise


def _client(servers: str | None, key_file: Path | None) -> Client:
    found = find_connection(servers, key_file)
    addresses = list(client_addresses(found.servers))
    return Client(addresses, key_file=found.key_file, marker=found.marker)


def _json_line(file: Path, facts: BackupFacts) -> str:
    cluster_id, epoch, _ = facts.cluster
    values = (
        str(file),
        cluster_id.hex(),
        epoch,
        facts.index,
        facts.keys,
        facts.size_bytes,
        facts.revision,
        facts.from_member,
    )
    return json.dumps(dict(zip(_FIELDS, values, strict=True)))
