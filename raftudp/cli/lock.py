"""`raftudp lock`: run a command while holding a lock."""

import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import click

from raftudp.cli.supervisor import FAILED, SupervisedCommand, Supervisor, marker_option
from raftudp.client.blocking_client import Client
from raftudp.client.calls import LOCK_TTL_S, TIMEOUT_S, TIMEOUT_S_MAXIMUM
from raftudp.client.locks.held_lock import Held, progress_of
from raftudp.client.locks.leader_loop import wait_for
from raftudp.client.locks.lock_progress import key_of
from raftudp.common.program import (
    UNITS,
    Duration,
    examples,
    key_file_option,
    option,
    some_servers_option,
)
from raftudp.common.python_advice import for_command
from raftudp.common.system import IS_LINUX
from raftudp.errors import ConfigurationError, InvalidRequest, LockHeld, RaftudpError
from raftudp.limits import TTL_MS_MAXIMUM, TTL_MS_MINIMUM
from raftudp_shell.program.options import WrongSettings, client_addresses

HELD_BY_ANOTHER: Final = 124
_LEASE_S_MAXIMUM: Final = TTL_MS_MAXIMUM / 1_000


@click.command(
    "lock",
    epilog=examples(
        "raftudp lock --servers 10.0.0.1:6000 --key-file key nightly -- ./report.sh",
        "raftudp lock --servers 10.0.0.1:6000 --key-file key --hold 10m --quiet nightly"
        " -- ./report.sh",
        "raftudp lock --forever beat -- celery -A tasks beat",
    ),
)
@click.argument("name")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
@some_servers_option
@key_file_option
@marker_option
@option(
    "--ttl",
    default=LOCK_TTL_S,
    type=Duration(TTL_MS_MINIMUM / 1_000, _LEASE_S_MAXIMUM),
    metavar="SECONDS",
    help="If this machine fails, another one gets the lock within this time plus a margin: about"
    f" 12 s for 10 s. {UNITS}",
)
@option(
    "--hold",
    default=0.0,
    show_default=False,
    type=Duration(0.0, _LEASE_S_MAXIMUM),
    metavar="SECONDS",
    help="The lock stays taken for at least this time from the start of the command, also if the"
    " command or this machine fails. So a machine that starts a little later does not repeat it."
    " Write 10m for ten minutes.",
)
@option(
    "--wait",
    default=0.0,
    type=Duration(0.0, TIMEOUT_S_MAXIMUM),
    metavar="SECONDS",
    help=f"How long to wait if another process has the lock. {UNITS}",
)
@option(
    "--forever",
    is_flag=True,
    help="Wait for the lock without a time limit, also while the cluster does not answer. If the"
    " lock is lost, stop the command, wait again, and start it again. For services.",
)
@option("--quiet", is_flag=True, help="Print nothing if another process has the lock.")
def lock_command(
    *,
    name: str,
    command: tuple[str, ...],
    servers: str,
    key_file: Path | None,
    marker: str | None,
    ttl: float,
    hold: float,
    wait: float,
    forever: bool,
    quiet: bool,
) -> None:
    """Run COMMAND while holding the lock NAME, so that it runs on one machine at a time.

    The lock is held until all processes of the command have ended, also those in the background.
    Only daemons are left running. The environment variable RAFTUDP_LOCK_TOKEN has a number above
    those of all earlier holders. If the lock can't be renewed, the processes get SIGTERM, and
    SIGKILL before the lock ends. Write `--` before the command if it has options.

    Exit status: that of the command; 2 wrong usage or settings; 124 another process has the lock;
    125 the cluster does not answer, or the lock was lost; 126 or 127 the command can't be run.
    """
    if not IS_LINUX:
        raise click.UsageError(
            "this command needs Linux to stop all processes of COMMAND in time. Run it in a"
            " container, or use `client.lock` or `client.run_as_leader` in Python"
        )
    if forever and wait:
        raise click.UsageError("--forever waits without a time limit; leave out --wait")

    job = SupervisedCommand(
        command,
        holder="raftudp lock",
        held=f"the lock {name!r}",
        ttl_s=ttl,
        environment=lambda token: {"RAFTUDP_LOCK_TOKEN": str(token)},
        waits_for_background=True,
    )
    job.check()  # before the lock is taken: another machine may have the command

    try:
        key_of(name)
        addresses = list(client_addresses(servers))
        connect = partial(Client, addresses, key_file=key_file, marker=marker)
        if forever:
            sys.exit(_run_forever(connect, name, job, hold, quiet=quiet))

        supervisor = Supervisor(job)
        with (
            connect() as client,
            client.lock(name, ttl=ttl, timeout=wait or TIMEOUT_S, wait=wait > 0, hold=hold) as held,
        ):
            ended = supervisor.run(held.token, partial(_until_us, held))
    except (ConfigurationError, InvalidRequest) as error:
        raise WrongSettings(str(error)) from error
    except LockHeld as error:
        if quiet:
            sys.exit(HELD_BY_ANOTHER)
        _refuse(error, HELD_BY_ANOTHER)
    except RaftudpError as error:
        _refuse(error, FAILED)

    sys.exit(ended.status)


def _run_forever(
    connect: Callable[[], Client],
    name: str,
    job: SupervisedCommand,
    hold: float,
    *,
    quiet: bool,
) -> int:
    """Run the command again after each loss of the lock. Returns its last exit status."""
    status = FAILED
    earlier = None
    cluster_id: bytes | None = None

    while True:
        supervisor = Supervisor(job)
        if earlier is not None and earlier.is_asked_to_end:  # `earlier` got all signals until now
            return status

        if not quiet:
            _say(f"waiting for the lock {name!r}")
        with connect() as client, ExitStack() as stack:
            held = wait_for(client.lock(name, ttl=job.ttl_s, hold=hold), stack, _say)
            assert held is not None, "the client is open"

            if cluster_id not in (None, client.cluster_id):  # a new client accepts any cluster
                _say("the servers belong to a new cluster. The command continues with its lock")
            cluster_id = client.cluster_id

            if not quiet:
                _say(f"got the lock {name!r}; starting the command")
            status, was_stopped = supervisor.run(held.token, partial(_until_us, held))

        if supervisor.is_asked_to_end or not was_stopped:
            return status
        earlier = supervisor


def _until_us(held: Held) -> int:
    progress = progress_of(held)
    return 0 if progress.is_lost else progress.until_us


def _say(text: str) -> None:
    click.echo(f"raftudp lock: {for_command(text)}", err=True)


def _refuse(error: RaftudpError, status: int) -> NoReturn:
    _say(str(error))
    sys.exit(status)
