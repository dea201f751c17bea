"""Starts the shell for the arguments of `raftudp-shell` or `raftudp`.

A single command with the usual options runs without `click`, which takes long to load. Everything
else, and every wrong setting, goes to `shell_program`, which defines and checks the options.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Final, NoReturn

from raftudp.client.calls import TIMEOUT_S
from raftudp.common.connection import ConnectionSettings, find_connection
from raftudp.common.durations import parse_duration
from raftudp.common.standard_streams import run_guarded
from raftudp.common.start import loading
from raftudp.common.user_text import unusual_characters
from raftudp.errors import RaftudpError
from raftudp.limits import TIMEOUT_OPTION_S_MAXIMUM
from raftudp_shell.parsing.arguments import (
    JSON,
    CommandCall,
    WrongUsage,
    locate,
    parse,
    takes_value,
)
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.quoting import advice_for_spaces
from raftudp_shell.parsing.words import words_of
from raftudp_shell.printing.command_results import CommandResult, ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.program.program_arguments import CONNECTION_OPTIONS, ProgramArguments, separate
from raftudp_shell.program.session import connect, run_connected
from raftudp_shell.running.signals import Ended
from raftudp_shell.shell import with_docstrings

_SHELL: Final = "raftudp-shell"
_OTHER_SETTINGS: Final = ("RAFTUDP_JSON", "RAFTUDP_ENCODING")


def program() -> NoReturn:
    """Run `raftudp-shell`."""
    given = separate(sys.argv[1:], behind=())
    call = _call_in(given.words)
    # `put OPTIONS --timeout=5` stores this value, as in all releases.
    if call is None or not takes_value(call.command):
        given = separate(sys.argv[1:])
    launch(given, _SHELL)


def launch(given: ProgramArguments, name: str) -> NoReturn:
    """Run the shell as the program `name`."""

    def main() -> NoReturn:
        try:
            status = _run_directly(given, name)
        except (KeyboardInterrupt, Ended):
            sys.exit("interrupted")
        if status is not None:
            sys.exit(status)
        with loading():
            from raftudp_shell.program import shell_program
        shell_program.main.main(given.in_order(), prog_name=name)

    run_guarded(main, name)


def _call_in(words: Sequence[str]) -> CommandCall | None:
    """Parse `words` as a command. Returns None if they are not a valid command."""
    try:
        parsed = parse(command_tree(with_start=False), words_of(words))
    except WrongUsage:
        return None
    return parsed if isinstance(parsed, CommandCall) else None


def _run_directly(given: ProgramArguments, name: str) -> ExitStatus | None:
    """Run a single command without parsing the options by `click`, and return its exit status.
    Returns None, with nothing run, if `shell_program` must handle the arguments.
    """
    options = dict(given.options)
    if given.words and options.keys() <= {*CONNECTION_OPTIONS, JSON.name}:
        call = _call_in(given.words)
        if call is not None and call.command.words == ("export",) and "from" in call.options:
            from raftudp_shell.program.offline_export import run_export

            return run_export(call, as_json=JSON.name in options)
    is_usual = options.keys() <= {*CONNECTION_OPTIONS, JSON.name} and "" not in options.values()
    if not given.words or not is_usual or given.lacks_value or any(map(os.getenv, _OTHER_SETTINGS)):
        return None
    as_json = JSON.name in options
    if not as_json and JSON.name not in given.words:
        if (status := _answer_without_cluster(given.words, name)) is not None:
            return status
    timeout = options.get("--timeout") or os.getenv("RAFTUDP_TIMEOUT")
    try:
        timeout_s = parse_duration(timeout) if timeout else TIMEOUT_S
        connection = connection_in(given)
        if not 0 < timeout_s <= TIMEOUT_OPTION_S_MAXIMUM:
            return None
        client = connect(connection, timeout_s)
    except (ValueError, RaftudpError):
        return None
    cluster = [f"{option}={value}" for option, value in options.items() if value is not None]
    typed = () if name == _SHELL else (*name.split(), *cluster)
    commands = [words_of(given.words)]
    return run_connected(client, connection, timeout_s, commands, as_json=as_json, program=typed)


def connection_in(given: ProgramArguments) -> ConnectionSettings:
    """Return the connection settings for the given --servers, --key-file and --marker, or their
    defaults. Raises ConfigurationError if the settings are invalid.
    """
    options = dict(given.options)
    return find_connection(
        options.get("--servers"), options.get("--key-file"), options.get("--marker")
    )


def _answer_without_cluster(words: Sequence[str], name: str) -> ExitStatus | None:
    """Print the output of `help`, or the usage error if `words` are invalid, and return the exit
    status. Returns None for any other command.
    """
    root = command_tree(with_start=False)
    output = Output()
    try:
        call = parse(root, words_of(words))
        if not isinstance(call, CommandCall) or call.command.words != ("help",):
            return None
        from raftudp_shell.running.commands.help import about

        output.show(about(locate(with_docstrings(root), call.values).node, output.width()))
    except WrongUsage as error:
        advice = advice_for_spaces(root, error, None)
        output.error(f"{error}{advice}{unusual_characters(' '.join(words))}")
        return ExitStatus.WRONG_USAGE
    if name != _SHELL:
        text = "\nFor --servers, --key-file, --timeout and --json, see `raftudp shell --help`."
        output.show(CommandResult(text))
    return ExitStatus.DONE
