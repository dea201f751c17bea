"""`raftudp expect-backups`: record that a regular backup job is set up."""

import os
from pathlib import Path

import click

from raftudp.cli.administration import explaining, overdue_option
from raftudp.client.blocking_client import Client
from raftudp.common.program import examples, key_file_option, some_servers_option
from raftudp.operations.administration.regular_backups import update_report
from raftudp_shell.program.options import WrongSettings, client_addresses


@click.command(
    "expect-backups",
    epilog=examples("raftudp expect-backups --overdue-after 26h --offsite"),
)
@click.option("--offsite", is_flag=True, help="The job runs `offsite-backup`.")
@overdue_option
@some_servers_option
@key_file_option
def expect_backups(
    *, offsite: bool, overdue_after: float | None, servers: str, key_file: Path | None
) -> None:
    """Record that a regular backup job is set up, so that `why` reports it if it never runs.

    The chart and the timer for systemd run this command. Running it again does not reset the age.
    """
    if overdue_after is None:
        raise WrongSettings("add --overdue-after, such as --overdue-after 26h for a nightly job")

    addresses = list(client_addresses(servers))
    marker = os.environ.get("RAFTUDP_MARKER")
    with (
        explaining("expect-backups", (), as_json=False),
        Client(addresses, key_file=key_file, marker=marker) as client,
    ):
        update_report(client, overdue_after, is_offsite=offsite)

    backups = "off-site backups" if offsite else "backups"
    click.echo(f"The cluster expects regular {backups}.")
