"""`raftudp lease run`: run a command with a lease, and revoke the lease when the command ends."""

import json
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Final, NoReturn

import click
from click.core import ParameterSource

from raftudp.cli.suggestions import for_same_cluster
from raftudp.cli.supervisor import (
    FAILED,
    TERMINATE_SHARE,
    SupervisedCommand,
    Supervisor,
    marker_option,
)
from raftudp.client.blocking_client import Client
from raftudp.client.calls import TIMEOUT_S, lease_seconds
from raftudp.client.inspection.json_fields import lease_text
from raftudp.client.keys.leases import Lease, validity_of
from raftudp.common.clock import boot_us
from raftudp.common.durations import parse_duration
from raftudp.common.program import (
    SETTINGS,
    examples,
    key_file_option,
    option,
    run,
    some_servers_option,
    timeout_option,
    variable,
)
from raftudp.common.python_advice import for_command
from raftudp.common.start import start_collecting
from raftudp.common.system import IS_LINUX
from raftudp.errors import ConfigurationError, InvalidRequest, LeaseNotFound, RaftudpError
from raftudp.system.kubernetes.config_map_names import CONFIG_MAP
from raftudp_shell.program.options import WrongSettings, client_addresses

_NAME: Final = "raftudp lease run"


def _seconds(text: str) -> int:
    try:
        return lease_seconds(parse_duration(str(text)), text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None


@click.command(
    context_settings={**SETTINGS, "allow_interspersed_args": False},
    epilog=examples(f"{_NAME} --ttl 30 -- ./worker.sh"),
)
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@some_servers_option
@key_file_option
@marker_option
@option(
    "--ttl",
    default="10",
    type=_seconds,
    metavar="SECONDS",
    help="If this machine fails, the keys are deleted after this time. Write 10m for ten minutes.",
)
@timeout_option(TIMEOUT_S, "How long to wait for the cluster at the start.")
@option("--json", "as_json", is_flag=True, help="With exit status 125, print the error as JSON.")
def lease_run(
    *,
    command: tuple[str, ...],
    servers: str,
    key_file: Path | None,
    marker: str | None,
    ttl: int,
    timeout: float,
    as_json: bool,
) -> None:
    """Run COMMAND with a new lease. When it ends, the lease is revoked and its keys are deleted.

    The environment variable RAFTUDP_LEASE has the ID, for `raftudp put KEY VALUE --lease ID`.
    Signals are passed on. If the lease is lost, all processes of the command get SIGTERM, and then
    SIGKILL.

    Exit status: that of the command; 2 wrong usage or settings; 125 the cluster does not answer, or
    the lease was lost; 126 or 127 the command can't be run.
    """
    if not IS_LINUX:
        raise click.UsageError(
            "this command needs Linux to stop all processes of COMMAND in time. Run it in a"
            " container, or use `client.lease` in Python"
        )

    if marker and not marker.startswith(CONFIG_MAP):
        marker = str(Path(marker).absolute())  # the command may change its directory
    cluster = _typed(servers=servers, key_file=key_file and key_file.absolute(), marker=marker)
    job = SupervisedCommand(
        command,
        holder=_NAME,
        held="the lease",
        ttl_s=ttl,
        environment=lambda lease: {**cluster, "RAFTUDP_LEASE": lease_text(lease)},
        # A script's background processes ignore Ctrl-C, and would keep its keys for ever.
        waits_for_background=False,
    )
    job.check()

    try:
        addresses = list(client_addresses(servers))
        supervisor = Supervisor(job)
        with (
            Client(addresses, key_file=key_file, marker=marker, timeout=timeout) as client,
            client.lease(ttl) as lease,
        ):
            ended = supervisor.run(lease.id, _end_of(lease))
            if ended.was_stopped:
                lease.check()
                text = "the lease was not renewed in time. To see the reason, run:\nraftudp why"
                raise LeaseNotFound(for_same_cluster(text))
    except (ConfigurationError, InvalidRequest) as error:
        raise WrongSettings(str(error)) from error
    except RaftudpError as error:
        message = for_command(str(error))
        if as_json:
            click.echo(json.dumps({"operation": "lease run", "error": message}))
        click.echo(f"{_NAME}: {message}", err=True)
        sys.exit(FAILED)

    sys.exit(ended.status)


def _typed(**options: object) -> dict[str, str]:
    """Return environment variables for the options that were given on the command line, so that the
    supervised command uses the same cluster.
    """
    context = click.get_current_context()
    return {
        variable(name): str(value)
        for name, value in options.items()
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE
    }


def _end_of(lease: Lease) -> Callable[[], int]:
    """Return a function that gives the command's deadline, in microseconds of the boot clock.

    After a revocation the command still gets time to handle SIGTERM, because no other process waits
    for a lease as it would for a lock.
    """

    @cache
    def after_loss_us() -> int:
        grace_us = int(lease.ttl * 1e6 * TERMINATE_SHARE)
        return min(validity_of(lease).until_us, boot_us() + grace_us)

    def deadline_us() -> int:
        if lease.left_s:
            return validity_of(lease).until_us
        return after_loss_us()

    return deadline_us


def program() -> NoReturn:
    """Run `raftudp lease run`. `sys.argv` must have its arguments, without the words `lease
    run`.
    """
    start_collecting()
    run(lease_run, _NAME)
