"""The options that `raftudp-shell` shares with subcommands of `raftudp`."""

import click

from raftudp.common.program import option, together
from raftudp.common.server_lists import addresses_in
from raftudp.common.user_text import is_encoding
from raftudp.errors import ConfigurationError
from raftudp.system.network.addresses import parse_host_port, parse_named_servers
from raftudp_shell.printing.command_results import ExitStatus

EXIT_STATUS_HELP = (
    "Exit status: 0 every command succeeded, 1 a command failed, 2 wrong usage or settings, "
    "3 the outcome of a change is unknown; of several the highest. The same applies to "
    "interactive sessions."
)
JSON_HELP = (
    "Print one JSON object on each line of standard output, and nothing else. If a command fails "
    "with an error, the object has the field 'error'. If a condition is not met, it has only the "
    "outcome 'not done'."
)


class WrongSettings(click.ClickException):
    """The error for an invalid setting. Only its message is printed, and the exit status is 2."""

    exit_code = ExitStatus.WRONG_USAGE


def _encoding(_context: click.Context, _option: click.Parameter, name: str | None) -> str | None:
    if name is not None and not is_encoding(name):
        raise click.BadParameter(f"{name!r} is unknown; write for example cp1252 or utf-16-le")
    return name


reading_options = together(
    option(
        "--encoding",
        callback=_encoding,
        metavar="NAME",
        help="The encoding of commands from a file or pipe, for example cp1252. Not needed for "
        "UTF-8, or UTF-16 with a byte-order mark.",
    ),
    click.option(
        "-c",
        "commands",
        multiple=True,
        metavar="COMMAND",
        help="Run this command instead of reading any; may be repeated.",
    ),
    option("--json", "as_json", is_flag=True, help=JSON_HELP),
)
"""The click decorator that adds the options --encoding, -c and --json."""


def client_addresses(text: str) -> dict[str, str | None]:
    """Parse `HOST:PORT,...` or `NAME=HOST:PORT,...` into a map from each address to its server's
    name, which is None if no name was given.

    Raises `ConfigurationError` if the text is invalid.
    """
    if "=" in text:
        return {address: name for name, address in parse_named_servers(text)}
    parts = addresses_in(text)
    if not parts:
        raise ConfigurationError("no server is given; write --servers HOST:PORT,...")
    return {str(parse_host_port(part)): None for part in parts}
