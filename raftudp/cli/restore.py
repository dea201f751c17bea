"""`raftudp restore`: load a backup into a cluster."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from pathlib import Path

import click

from raftudp.administration.administrative_command import TIMEOUT_S, CommandSettings, Confirm
from raftudp.administration.backup_places import STANDARD_STREAM, StandardOutput, source_at
from raftudp.administration.replacement import Replacement, new_name
from raftudp.administration.restore import restore
from raftudp.cli.administration import (
    PROGRESS_TIMEOUT_HELP,
    client_of,
    confirming,
    destination,
    explaining,
    is_typed_at,
    marker_option,
    optional_text,
    servers_option,
    yes_option,
)
from raftudp.common.program import examples, json_option, key_file_option, timeout_option
from raftudp.errors import BackupError
from raftudp.marker.locations import marker_at
from raftudp.network.addresses import parse_named_servers
from raftudp_shell.output import Output


@click.command(
    "restore",
    short_help="Load a backup into a cluster.",
    epilog=examples(
        "raftudp restore --servers ss-0=10.0.0.1:6000,ss-1=10.0.0.2:6000,ss-2=10.0.0.3:6000"
        " --key-file key --marker marker monday"
    ),
)
@click.argument("file", type=click.Path(path_type=Path))
@servers_option
@marker_option
@key_file_option
@timeout_option(TIMEOUT_S, PROGRESS_TIMEOUT_HELP)
@yes_option
@click.option(
    "--save-current",
    type=click.Path(path_type=Path),
    metavar="FILE",
    help="Where to save the present data of the cluster before it is replaced; `-` is standard"
    " output.  [default: before-restore-TIME beside the backup]",
)
@click.option(
    "--keys-only",
    is_flag=True,
    help="Leave your own state machine as it is, if the backup has data for it.",
)
@json_option
def restore_command(
    *,
    file: Path,
    servers: str,
    marker: str,
    key_file: Path | None,
    timeout: float,
    yes: str | None,
    save_current: Path | None,
    keys_only: bool,
    as_json: bool,
) -> None:
    """Load the backup FILE into a cluster; `-` is standard input.

    FILE can also be a snapshot of etcd 3.4 or later, or the file member/snap/db of a stopped etcd.

    If the cluster does not exist yet, this creates it, like `raftudp init`. If the cluster has
    other data, this shows what will change, asks for the cluster ID, and saves the present data
    first. FILE is checked before anything is changed. You can interrupt this command and run it
    again. Clients see the keys that are restored so far.
    """
    output = Output(as_json=as_json)
    fields = ("file", "cluster_id", "epoch", "is_new", "keys")
    save_current = save_current or new_name(Path("stdin") if str(file) == STANDARD_STREAM else file)
    save_to = destination(save_current, "nothing was changed")
    is_stdout = isinstance(save_to, StandardOutput)
    with explaining("restore", fields, as_json=as_json, to_stderr=is_stdout):
        backup = source_at(file, lambda: sys.stdin.buffer)
        expected = parse_named_servers(servers)
        with client_of(expected, key_file, marker) as client:
            created, facts = restore(
                backup,
                expected,
                marker_at(marker),
                client,
                CommandSettings(timeout, output.note, optional_text(key_file)),
                replacement=Replacement(_asking(yes, output), save_to),
                keys_only=keys_only,
            )
    for notice in created.notices:
        output.note(notice)
    cluster_id, epoch, _ = created.cluster
    if as_json:
        told = (str(file), cluster_id.hex(), epoch, created.is_new, facts.keys)
        click.echo(json.dumps(dict(zip(fields, told, strict=True))), err=is_stdout)
    else:
        text = f"Restored {facts.size_text} into the cluster {cluster_id.hex()} from {backup}"
        click.echo(text, err=is_stdout)


def _asking(yes: str | None, output: Output) -> Confirm:
    """Ask for the cluster ID. Without a terminal, show what would change, and refuse."""
    if yes is not None or is_typed_at():
        return confirming(yes, output)

    def refuse(cluster_id: bytes, lines: Sequence[str]) -> None:
        for line in lines[:-1]:  # the last line says where the present data is saved
            output.note(line)
        raise BackupError(
            "Nothing was changed: the cluster has data that is not in this backup. To replace it,"
            f" add this to the same command:\n--yes {cluster_id.hex()}"
        )

    return refuse
