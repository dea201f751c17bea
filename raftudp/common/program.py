"""Common parts of all commands: options, standard streams and exit status."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final, NoReturn

import click
from click.core import ParameterSource
from click.decorators import FC

from raftudp.common.connection import ConnectionSettings, find_connection, require_test_servers
from raftudp.common.durations import parse_duration
from raftudp.common.standard_streams import run_guarded
from raftudp.common.user_files import why_not_new
from raftudp.common.user_text import without_residue
from raftudp.errors import ConfigurationError
from raftudp.limits import TIMEOUT_OPTION_S_MAXIMUM

FAILED = 1
"""The exit status of a command that has failed."""
WRONG_SETTINGS = 2
"""The exit status if a setting is missing or wrong."""
EXAMPLE_WIDTH = 74
"""The width in columns at which an example command in a help text is wrapped, not counting its
indentation and backslash.
"""
SETTINGS: Final = {"help_option_names": ["-h", "--help"]}
"""The settings of click for all programs and subcommands."""
UNITS: Final = "Units work too, as in 5s or 2m."
"""The end of the help for an option of the type `Duration`."""


def examples(*commands: str) -> str:
    """Format example commands for the end of a help text. A long command continues after a
    backslash. An option stays on one line with its value.
    """
    heading = "Example:" if len(commands) == 1 else "Examples:"
    lines = ["\b", heading]

    for command in commands:
        first, *options = command.split(" -")
        line = f"  {first}"
        for option_and_value in options:
            if len(line) + len(option_and_value) > EXAMPLE_WIDTH:
                lines.append(f"{line} \\")
                line = "     "
            line += f" -{option_and_value}"
        lines.append(line)
    return "\n".join(lines)


def variable(name: str) -> str:
    """The environment variable of an option: `RAFTUDP_KEY_FILE` of `--key-file`."""
    return f"RAFTUDP_{name.strip('-').replace('-', '_').upper()}"


class Option(click.Option):
    """An option whose environment variable may come from a file with Windows line ends."""

    def resolve_envvar_value(self, ctx: click.Context) -> str | None:
        """The value without a line end or byte-order mark. None if nothing else is in it."""
        raw_value = super().resolve_envvar_value(ctx) or ""
        value = without_residue(raw_value)
        if value and self.envvar == variable("--servers"):
            try:
                require_test_servers(value)
            except ConfigurationError as error:
                raise click.UsageError(str(error)) from None

        return value or None


def option(name: str, *names: str, **attributes: Any) -> Callable[[FC], FC]:
    """An option with an environment variable. The command line has priority. Help shows the
    default, unless it is empty. A path in the variable is checked by `possible_path`, because no
    shell has expanded it.
    """
    if isinstance(attributes.get("type"), click.Path):
        attributes.setdefault("callback", _possible_path_in_variable)
    has_default = attributes.get("default", "") != ""
    attributes = {"cls": Option, "show_default": has_default, **attributes}
    return click.option(name, *names, envvar=variable(name), show_envvar=True, **attributes)


def together(*options: Callable[[Any], Any]) -> Callable[[FC], FC]:
    """Combine several click options into one decorator. The help lists them in the given order."""

    def add_options(command: FC) -> FC:
        for add_option in reversed(options):
            command = add_option(command)
        return command

    return add_options


def possible_path[PathT: str | Path | None](
    _context: click.Context, _option: click.Parameter, path: PathT
) -> PathT:
    """A click callback that refuses a path which does not exist and looks like a mistake, such as a
    path with an unexpanded `~`.
    """
    if path is None:
        return path

    if why := why_not_new(str(path)):
        raise click.BadParameter(why)
    return path


def _possible_path_in_variable[PathT: str | Path | None](
    context: click.Context, option: click.Parameter, path: PathT
) -> PathT:
    source = context.get_parameter_source(option.name or "")
    if source is ParameterSource.ENVIRONMENT:
        return possible_path(context, option, path)
    return path


class Duration(click.ParamType[float]):
    """The type of an option that takes a length of time, such as `30`, `10m` or `1h30m`. Its value
    is in seconds.
    """

    name = "duration"

    def __init__(
        self,
        minimum_s: float,
        maximum_s: float | None = None,
        *,
        min_open: bool = False,
        is_whole: bool = False,
    ) -> None:
        """Create the type. `min_open` excludes `minimum_s` itself from the range. With `is_whole`,
        fractions of a second are refused, and the value is an `int`.
        """
        self._minimum_s = minimum_s
        self._maximum_s = maximum_s
        self._min_open = min_open
        self._is_whole = is_whole

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Return the seconds of a text, or of the option's default."""
        try:
            seconds = parse_duration(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)

        if not self._is_in_range(seconds):
            self.fail(f"{value!r} is not in the range of {self._range_text()}", param, ctx)
        if not self._is_whole:
            return seconds

        if not seconds.is_integer():
            self.fail(f"{value!r} is not a whole number of seconds", param, ctx)
        return int(seconds)

    def _is_in_range(self, seconds: float) -> bool:
        if self._maximum_s is not None and seconds > self._maximum_s:
            return False

        # Both comparisons are false if `seconds` is not a number.
        if self._min_open:
            return seconds > self._minimum_s
        return seconds >= self._minimum_s

    def _range_text(self) -> str:
        lowest = f"{self._minimum_s:,g}"
        if self._min_open:
            lowest = f"{lowest} (excluded)"

        if self._maximum_s is None:
            return f"{lowest} or more seconds"
        return f"{lowest} to {self._maximum_s:,.0f} seconds"


def require_connection(
    servers: str | None = None, key_file: Path | None = None, marker: str | None = None
) -> ConnectionSettings:
    """Complete these options of the running command by `find_connection`. If it finds no servers,
    the error says that `--servers` is missing.
    """
    try:
        return find_connection(servers, key_file, marker)
    except ConfigurationError as error:
        text = str(error)
        context = click.get_current_context()
        missing = next(one for one in context.command.params if one.name == "servers")
        raise click.MissingParameter(f"{text[0].upper()}{text[1:]}", context, missing) from None


def _find_servers(context: click.Context, _option: click.Parameter, servers: str | None) -> str:
    """The callback of `--servers`. If no servers are given, it returns the servers of the running
    `raftudp up`, and makes that cluster's key file and marker file the defaults.
    """
    if servers is not None:
        return servers

    servers, key_file, marker = require_connection()
    context.default_map = {**(context.default_map or {}), "key_file": key_file, "marker": marker}
    return servers


def cluster_option(metavar: str, help_text: str, *, is_required: bool = True) -> Callable[[FC], FC]:
    """The option `--servers` of a command that uses a running cluster. Without `is_required`, its
    value may be None, and the command calls `require_connection` when it needs the cluster.
    """
    help_text += " Default: the servers of your running `raftudp up`."
    callback = _find_servers if is_required else None
    return option("--servers", is_eager=True, callback=callback, metavar=metavar, help=help_text)


json_option = option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
_some_servers = partial(
    cluster_option,
    "HOST:PORT,...",
    "Some or all servers of the cluster; NAME=HOST:PORT,... works too.",
)
some_servers_option = _some_servers()
optional_servers_option = _some_servers(is_required=False)
key_file_option = option(
    "--key-file",
    type=click.Path(path_type=Path, readable=False),  # `help` and `export --from` need no key
    callback=possible_path,
    help="The cluster's key file, made by `raftudp keygen`. Without a key, only replicas on this"
    " machine answer.",
)


def timeout_option(default: float, help_text: str) -> Callable[[FC], FC]:
    """The option `--timeout`: how long to wait. Its value is in seconds."""
    return option(
        "--timeout",
        default=default,
        type=Duration(0.0, TIMEOUT_OPTION_S_MAXIMUM, min_open=True),
        metavar="SECONDS",
        help=f"{help_text} {UNITS}",
    )


def run(command: click.Command, name: str) -> NoReturn:
    """Run a click command as the program `name`. `run_guarded` handles failures of its standard
    streams.
    """
    run_guarded(lambda: command.main(prog_name=name), name)
