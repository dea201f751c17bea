"""Finds tab completions for the last word of a `raftudp` or `raftudp-shell` command line."""

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import click
from click.shell_completion import ShellComplete

from raftudp.cli.dispatch import SHELL, is_for_shell
from raftudp.common.connection import find_connection
from raftudp.errors import ConfigurationError, RaftudpError
from raftudp_shell.parsing.arguments import HELP, JSON
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.program import shell_program
from raftudp_shell.program.program_arguments import CONNECTION_OPTIONS, ProgramArguments, separate
from raftudp_shell.program.session import connect
from raftudp_shell.reading.line_completion import next_words
from raftudp_shell.running.lookups import Lookups
from raftudp_shell.running.servers import Servers
from raftudp_shell.running.value_files import paths_beginning

LOOKUP_TIMEOUT_S: Final = 2.0
"""The timeout of a request with which tab completion looks up keys, servers or leases in the
cluster.
"""


def candidates_of(
    main: click.Command, before: list[str], typed: str, *, is_shell: bool
) -> list[str]:
    """Return the completions of `typed`, the unfinished last word of a line.

    `main` is the command `raftudp`, and `before` has the earlier arguments. `is_shell` says that
    the line runs `raftudp-shell`.
    """
    name, equals, value = typed.partition("=")
    if equals and name.startswith("--"):
        values = candidates_of(main, [*before, name], value, is_shell=is_shell)
        return [f"{name}={each}" for each in values]

    given = separate(before)
    if before[-1:] == ["--servers"]:
        with suppress(ConfigurationError):
            servers = find_connection().servers
            return [servers] if servers.startswith(typed) else []
    if before[-1:] in (["--key-file"], ["--marker"]):
        return paths_beginning(typed)
    if given.lacks_value:
        return []

    if is_shell:
        return _of_program(shell_program.main, given, typed)
    if given.words[:1] == [SHELL]:
        words = separate(given.words[1:]).words
        return _of_program(shell_program.main, given._replace(words=words), typed)
    if given.words and not is_for_shell(given.words[0]):
        return _by_click(main, before, typed)
    return _of_program(main, given, typed)


def _of_program(program: click.Command, given: ProgramArguments, typed: str) -> list[str]:
    """Return the shell's completions, and for the first word also those of `program` itself."""
    found = _of_shell(given, typed)
    if not given.words:
        found += _by_click(program, [], typed)
    if typed.startswith("-"):
        options = (*CONNECTION_OPTIONS, JSON.name, HELP.name)
        found += [option for option in options if option.startswith(typed)]
    return list(dict.fromkeys(found))


def _by_click(command: click.Command, before: list[str], typed: str) -> list[str]:
    items = ShellComplete(command, {}, "raftudp", "").get_completions(before, typed)
    if any(item.type in ("file", "dir") for item in items):
        return paths_beginning(typed)
    return [item.value for item in items]


def _of_shell(given: ProgramArguments, typed: str) -> list[str]:
    """Return the shell's completions: commands, options, and the cluster's keys, servers and
    leases.
    """

    def look_up[*Args](ask: Callable[[Lookups, *Args], list[str]], *arguments: *Args) -> list[str]:
        options = {name: value and _expanded(value) for name, value in given.options}
        with suppress(RaftudpError):
            connection = find_connection(
                options.get("--servers"), options.get("--key-file"), options.get("--marker")
            )
            with connect(connection, LOOKUP_TIMEOUT_S) as client:
                return ask(Lookups(client, Servers(client, {}), LOOKUP_TIMEOUT_S), *arguments)
        return []

    return next_words(
        command_tree(with_start=False),
        given.words,
        typed,
        lambda: look_up(Lookups.names),
        lambda start: look_up(Lookups.keys, start),
        leases=lambda: look_up(Lookups.leases),
    )


def _expanded(text: str) -> str:
    """Expand `~` and variables in a word."""
    # The user's shell has not replaced `~` and variables yet.
    return os.path.expandvars(os.path.expanduser(text))  # noqa: PTH111 (it may be no path)
