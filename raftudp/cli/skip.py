"""`raftudp skip`: continue after a command for which no replica has enough memory."""

import json
from pathlib import Path

import click

from raftudp.cli.administration import confirming, explaining, yes_option
from raftudp.client.blocking_client import Client
from raftudp.common.program import (
    examples,
    json_option,
    key_file_option,
    some_servers_option,
    timeout_option,
)
from raftudp.limits import INTEGER_MAXIMUM
from raftudp.operations.administration.administrative_command import TIMEOUT_S
from raftudp.operations.administration.command_skipping import skip_command
from raftudp_shell.printing.output import Output
from raftudp_shell.program.options import client_addresses


@click.command(
    epilog=examples("raftudp skip --servers 10.0.0.1:6000 --key-file key 4711"),
)
@click.argument("index", type=click.IntRange(1, INTEGER_MAXIMUM))
@click.option(
    "--force", is_flag=True, help="Skip even if later writes of keys could be lost or run twice."
)
@some_servers_option
@key_file_option
@timeout_option(TIMEOUT_S, "How long to wait for the servers.")
@yes_option
@json_option
def skip(
    *,
    index: int,
    force: bool,
    servers: str,
    key_file: Path | None,
    timeout: float,
    yes: str | None,
    as_json: bool,
) -> None:
    """Let all replicas skip the command at INDEX, at which your own state machine has stopped with
    MemoryError.

    The leader usually does this by itself. `why` names the index if it can't. This shows what will
    be done, and asks for the cluster ID. It refuses if a running replica has executed the command.
    """
    with (
        explaining("skip", ("index",), as_json=as_json),
        Client(list(client_addresses(servers)), key_file=key_file) as client,
    ):
        confirm = confirming(yes, Output(as_json=as_json))
        skip_command(client, index, confirm, timeout=timeout, force=force)

    if as_json:
        click.echo(json.dumps({"index": index}))
    else:
        click.echo(f"The command at index {index} is skipped. The cluster continues.")
