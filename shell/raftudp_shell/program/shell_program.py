"""The options and the help of `raftudp shell` and `raftudp-shell`."""

import sys
from collections.abc import Sequence
from pathlib import Path

import click

from raftudp.client.blocking_client import Client
from raftudp.client.calls import TIMEOUT_S
from raftudp.common.connection import ConnectionSettings
from raftudp.common.program import (
    SETTINGS,
    examples,
    key_file_option,
    option,
    optional_servers_option,
    require_connection,
    timeout_option,
)
from raftudp.errors import ClientError, ConfigurationError
from raftudp.system.kubernetes.config_map_names import METAVAR
from raftudp.version import __version__
from raftudp_shell.parsing.words import Words, words_of
from raftudp_shell.program.options import (
    EXIT_STATUS_HELP,
    WrongSettings,
    client_addresses,
    reading_options,
)
from raftudp_shell.program.session import connect, run_connected
from raftudp_shell.program.without_cluster import run_without_cluster
from raftudp_shell.running.signals import Ended

_EXAMPLES = examples(
    "raftudp shell --servers 127.0.0.1:6000,127.0.0.1:6001,127.0.0.1:6002 --key-file key",
    "raftudp shell -c 'put a 1' -c 'get a'",
    "echo status | raftudp shell --servers 127.0.0.1:6000 --key-file key --json",
)


@click.command(
    name="shell",
    epilog=f"{_EXAMPLES}\n\n{EXIT_STATUS_HELP}",
    context_settings={**SETTINGS, "allow_interspersed_args": False},
)
@click.version_option(__version__, prog_name="raftudp-shell")
@optional_servers_option
@key_file_option
@option(
    "--marker",
    metavar=METAVAR,
    help="The cluster's marker file; 'status' names it in the commands that it advises.",
)
@timeout_option(
    TIMEOUT_S, "How long a command waits for an answer. For a server's status, it waits one second."
)
@reading_options
@click.option(
    "--keep-going",
    is_flag=True,
    help="Continue with the commands from a file, a pipe or -c after an error.",
)
@click.option(
    "--stop-on-error",
    is_flag=True,
    help="End at the first command that fails, even by an unmet condition or at a terminal. A"
    " terminal then has no prompt and no line editor.",
)
@click.argument("words", nargs=-1, metavar="[COMMAND]...")
@click.pass_obj
def main(
    typed: Sequence[str] | None,
    /,
    *,
    servers: str | None,
    key_file: Path | None,
    marker: str | None,
    timeout: float,
    encoding: str | None,
    commands: tuple[str, ...],
    as_json: bool,
    keep_going: bool,
    stop_on_error: bool,
    words: tuple[str, ...],
) -> None:
    """Read and write the keys of a raftudp cluster, and administer its servers.

    Commands are typed at a prompt, given as arguments or with -c, or read from a pipe. 'help' lists
    them. `raftudp-shell` is the same as `raftudp shell`.

    Commands from a file, a pipe or -c end at the first error. An unmet condition is no error.
    """
    if keep_going and stop_on_error:
        raise click.UsageError(
            "--keep-going and --stop-on-error can't be used together; leave out one of them"
        )

    # `typed` has the program and its options as the user gave them. Advised commands begin with it.
    is_single = bool(words) and not commands
    program = typed if typed and is_single else ()
    lines: Sequence[str | Words] = [*commands, words_of(words)] if words else commands

    try:
        status = None
        if is_single:
            status = run_without_cluster(words, as_json=as_json, names_options=bool(program))

        if status is None:
            connection = require_connection(servers, key_file, marker)
            status = run_connected(
                _client(connection, timeout),
                connection,
                timeout,
                lines,
                as_json=as_json,
                encoding=encoding,
                program=program,
                stop_on_error=stop_on_error,
                keep_going=keep_going,
            )
    except KeyboardInterrupt, Ended:
        sys.exit("interrupted")
    sys.exit(status)


def _client(connection: ConnectionSettings, timeout_s: float) -> Client:
    """Return a client of the cluster. Raises WrongSettings."""
    try:
        client_addresses(connection.servers)  # its errors name the option
        return connect(connection, timeout_s)
    except (ConfigurationError, ClientError) as error:
        raise WrongSettings(str(error)) from error
