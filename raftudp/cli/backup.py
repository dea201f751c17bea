"""`raftudp backup`: save the data of a cluster to a file."""

from __future__ import annotations

import json
import os
from pathlib import Path

import click

from raftudp.administration.administrative_command import TIMEOUT_S, CommandSettings
from raftudp.administration.backup import back_up
from raftudp.cli.administration import PROGRESS_TIMEOUT_HELP, destination, explaining
from raftudp.client.steps import AdminSteps
from raftudp.client.udp_client import Client
from raftudp.common.program import (
    examples,
    json_option,
    key_file_option,
    possible_path,
    some_servers_option,
    timeout_option,
)
from raftudp_shell.entry import client_addresses
from raftudp_shell.output import Output


@click.command(
    "backup",
    short_help="Save the data of a cluster to a file.",
    epilog=examples("raftudp backup --servers 10.0.0.1:6000,10.0.0.2:6000 --key-file key monday"),
)
@click.argument("file", type=click.Path(path_type=Path), callback=possible_path)
@some_servers_option
@key_file_option
@timeout_option(TIMEOUT_S, PROGRESS_TIMEOUT_HELP)
@json_option
def backup_command(
    *, file: Path, servers: str, key_file: Path | None, timeout: float, as_json: bool
) -> None:
    """Save the data of a cluster, as it is at one moment, to FILE.

    The backup has every write that was acknowledged before this command started. The cluster
    continues to work. An existing FILE is replaced when the backup is complete. `-` stands for
    standard output; messages go to standard error then. `raftudp inspect FILE` checks a backup.
    """
    output = Output(as_json=as_json)
    place = destination(file, "no backup was made")
    is_stdout = not isinstance(place, Path)
    fields = ("file", "cluster_id", "epoch", "index", "keys", "size_bytes")
    with (
        explaining("backup", fields, as_json=as_json, to_stderr=is_stdout),
        Client(
            list(client_addresses(servers)),
            key_file=key_file,
            marker=os.environ.get("RAFTUDP_MARKER"),
        ) as client,
    ):
        facts = back_up(AdminSteps(client), place, CommandSettings(timeout, output.note))
    cluster_id, epoch, _ = facts.cluster
    told = (str(file), cluster_id.hex(), epoch, facts.index, facts.keys, facts.size_bytes)
    if as_json:
        click.echo(json.dumps(dict(zip(fields, told, strict=True))), err=is_stdout)
    else:
        click.echo(
            f"Saved {facts.size_text} of the cluster {cluster_id.hex()}, up to index {facts.index}:"
            f" {place}",
            err=is_stdout,
        )
