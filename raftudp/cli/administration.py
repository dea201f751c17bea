"""Options, questions and results that `init`, `recover`, `backup` and `restore` share."""

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from raftudp.client.blocking_client import Client
from raftudp.common.program import (
    Duration,
    cluster_option,
    json_option,
    key_file_option,
    option,
    possible_path,
    timeout_option,
    together,
)
from raftudp.common.python_advice import for_command
from raftudp.errors import ConfigurationError, RaftudpError
from raftudp.limits import IDENTIFIER_BYTES
from raftudp.operations.administration.administrative_command import TIMEOUT_S, Confirm
from raftudp.operations.administration.backup_places import STANDARD_STREAM, StandardOutput
from raftudp.system.kubernetes.config_map_names import METAVAR
from raftudp_shell.printing.output import Output
from raftudp_shell.printing.questions import cluster_id_question
from raftudp_shell.program.options import WrongSettings

if TYPE_CHECKING:
    from raftudp.operations.administration.cluster_creation import CreatedCluster
    from raftudp.operations.administration.quorum_recovery import Recovered

PROGRESS_TIMEOUT_HELP: Final = "Fail after this time without progress."
_STANDARD_OUTPUT_NAMES: Final = (STANDARD_STREAM, "/dev/stdout")
"""A new file at /dev/stdout would replace the system's link of that name."""
overdue_option = option(
    "--overdue-after",
    type=Duration(1, 365 * 86_400),
    metavar="DURATION",
    help="For regular backups: `status` and `why` show the age of the last one, and report it if it"
    " is older than this, such as 26h.",
)

marker_option = option(
    "--marker",
    required=True,
    metavar=METAVAR,
    callback=possible_path,
    help="The marker file, which records that the cluster was created: a file, or a ConfigMap on"
    " Kubernetes. `raftudp init` writes it, and later commands need the same file. Keep it as long"
    " as the data.",
)
servers_option = cluster_option("NAME=HOST:PORT,...", "All servers of the cluster.")

yes_option = click.option(
    "--yes",
    metavar="CLUSTER-ID",
    help="Confirm with the cluster ID, without a question; for scripts.",
)
in_memory_option = option(
    "--in-memory",
    is_flag=True,
    help="Create the cluster although replicas have no data directory, so that a power failure can"
    " lose all data. Not needed for an existing cluster, or with --after-total-loss.",
)


shared_options = together(
    servers_option,
    marker_option,
    key_file_option,
    timeout_option(TIMEOUT_S, "How long to wait for the servers."),
    yes_option,
    json_option,
)
"""The options that `init` and `recover` have in common."""


def client_of(servers: Sequence[tuple[str, str]], key_file: Path | None, marker: str) -> Client:
    """Create a client for `servers`, which are pairs of name and address."""
    return Client([address for _, address in servers], key_file=key_file, marker=marker)


def destination(file: Path, refusal: str) -> Path | StandardOutput:
    """Return the destination of a backup: the file, or standard output for `-` and /dev/stdout. If
    that output is a terminal, raise an error whose text begins with `refusal`.
    """
    if str(file) not in _STANDARD_OUTPUT_NAMES:
        return file
    if sys.stdout.isatty():
        raise WrongSettings(
            f"{refusal}: standard output is a terminal. Add > FILE, and use no -t with kubectl exec"
        )
    return StandardOutput(sys.stdout.buffer)


@contextmanager
def explaining(
    command: str, fields: Sequence[str], *, as_json: bool, to_stderr: bool = False
) -> Iterator[None]:
    """Turn an error or Ctrl-C in this block into a message and an exit status.

    With `as_json`, also print a JSON object with the message in `error` and null for all `fields`,
    except for a ConfigurationError. `to_stderr` sends that object to standard error, for commands
    that write data to standard output.
    """
    try:
        yield
    except ConfigurationError as error:
        raise WrongSettings(str(error)) from error
    except (RaftudpError, KeyboardInterrupt) as error:
        message = for_command(str(error))
        if isinstance(error, KeyboardInterrupt):
            message = f"interrupted; to continue, run {command} again"
        if as_json:
            click.echo(json.dumps({**dict.fromkeys(fields), "error": message}), err=to_stderr)
        raise click.ClickException(message) from error


def tell(
    output: Output, done: CreatedCluster | Recovered, fields: dict[str, object], *, as_json: bool
) -> None:
    """Print the notices and the result of `init` or `recover`. JSON output includes `fields`."""
    for notice in done.notices:
        output.note(notice)

    if as_json:
        cluster_id, epoch, _ = done.cluster
        click.echo(json.dumps({"cluster_id": cluster_id.hex(), "epoch": epoch, **fields}))
    else:
        click.echo(done.text)


def is_typed_at() -> bool:
    """Whether a user can see a question and answer it."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def optional_text(path: Path | None) -> str | None:
    """A path as text, if there is one."""
    return None if path is None else str(path)


def parse_cluster_id(option: str, text: str) -> bytes:
    """Parse a cluster ID; raises WrongSettings."""
    try:
        cluster_id = bytes.fromhex(text)
    except ValueError:
        cluster_id = b""
    if len(cluster_id) != IDENTIFIER_BYTES:
        digits = 2 * IDENTIFIER_BYTES
        raise WrongSettings(f"{option} {text}: a cluster ID has {digits} hexadecimal digits")
    return cluster_id


def confirming(yes: str | None, output: Output) -> Confirm:
    """Return a function that shows a planned change, and has the user confirm with the cluster ID.

    `yes` is the value of --yes. If given, it must be the cluster ID, and no question is asked.
    """

    def confirm(cluster_id: bytes, lines: Sequence[str]) -> None:
        for line in lines:
            output.note(line)

        wanted = cluster_id.hex()
        if yes is not None:
            if parse_cluster_id("--yes", yes) != cluster_id:
                raise WrongSettings(
                    f"nothing was changed: --yes {yes} is not the ID of this cluster, {wanted}"
                )
            return

        if not is_typed_at():
            raise WrongSettings(
                "nothing was changed: this needs your confirmation, and there is no terminal. To"
                f" confirm, add this to the same command:\n--yes {wanted}"
            )

        output.note(f"To confirm, copy this cluster ID: {wanted}")
        question = cluster_id_question(cluster_id)
        typed = output.ask(sys.stdin, question)
        if not typed:
            raise click.ClickException("nothing was changed: no cluster ID was typed")
        if not question.accepts(typed):
            raise click.ClickException("nothing was changed: that is not the ID of this cluster")

    return confirm
