"""Runs the shell on a cluster: interactive, with given commands, or with commands from a pipe."""

import errno
import io
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, cast

from raftudp.client.blocking_client import Client
from raftudp.client.calls import TIMEOUT_S
from raftudp.common.connection import ConnectionSettings, is_found_up
from raftudp.common.start import start_collecting
from raftudp.common.user_text import Chunks, Undecodable, read_lines
from raftudp.diagnosis.environment import places_of, programs_directory
from raftudp.diagnosis.places import NOWHERE, Places, Prompt
from raftudp.errors import TextError
from raftudp.system.kubernetes.config_map_names import namespace_of
from raftudp.system.network.addresses import parse_named_servers
from raftudp_shell.parsing.command_lines import ENCODING_ADVICE, joined_lines
from raftudp_shell.parsing.words import Words
from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.running.context import CommandContext, context_of
from raftudp_shell.running.servers import Servers
from raftudp_shell.running.signals import Ended, ending_by_signals
from raftudp_shell.running.value_files import input_once
from raftudp_shell.shell import Shell

if TYPE_CHECKING:
    from raftudp.operations.local.controls import Controls
    from raftudp.operations.local.process_manager import ProcessManager


def connect(connection: ConnectionSettings, timeout_s: float) -> Client:
    """A client of the cluster. Nothing is sent yet. Raises `RaftudpError` for wrong settings."""
    if is_found_up(connection):
        return Client(timeout=timeout_s)  # this client follows a restart of `raftudp up`
    servers, key_file, marker = connection
    return Client(servers, key_file=key_file, marker=marker, timeout=timeout_s)


def run_connected(
    client: Client,
    connection: ConnectionSettings,
    timeout_s: float,
    commands: Sequence[str | Words],
    *,
    as_json: bool,
    encoding: str | None = None,
    program: Sequence[str] = (),
    stop_on_error: bool = False,
    keep_going: bool = False,
) -> ExitStatus:
    """Run the shell with a client from `connect`, and then close the client."""
    servers, key_file, marker = connection
    with ending_by_signals(), client:
        named = dict(parse_named_servers(servers)) if "=" in servers else {}
        places = places_of(marker, key_file)._replace(
            namespace=namespace_of(marker),
            servers_option=servers,
            is_found_up=is_found_up(connection),
        )

        return run_shell(
            client,
            named=named,
            commands=commands,
            as_json=as_json,
            encoding=encoding,
            places=places,
            timeout_s=timeout_s,
            program=program,
            stop_on_error=stop_on_error,
            keep_going=keep_going,
        )


def run_shell(
    client: Client,
    *,
    named: Mapping[str, str],
    commands: Sequence[str | Words],
    as_json: bool,
    encoding: str | None = None,
    program: Sequence[str] = (),
    stop_on_error: bool = False,
    keep_going: bool = False,
    processes: ProcessManager | None = None,
    controls: Controls | None = None,
    places: Places = NOWHERE,
    timeout_s: float = TIMEOUT_S,
) -> ExitStatus:
    """Run `commands`, or else the commands from standard input. Returns the exit status.

    `named` maps known server names to addresses. `encoding` is the encoding of standard input, and
    is not needed for UTF-8, or UTF-16 with a byte-order mark. `processes` and `controls` enable the
    commands of `raftudp up`. `places` and `program` determine how advised commands are written.

    A script ends at its first error, unless `keep_going` is set. With `stop_on_error`, an unmet
    condition ends it too, and a terminal is read as a script.
    """
    start_collecting()
    if processes is not None:
        places = places._replace(prompt=Prompt.SHELL_OF_UP, programs=programs_directory())

    can_ask = sys.stdin.isatty() and not as_json
    has_screen = can_ask and sys.stdout.isatty()
    if commands:
        can_ask = has_screen and all(isinstance(command, Words) for command in commands)  # no -c

    output = Output(as_json=as_json, has_given_commands=bool(commands))
    servers = Servers(client, named, processes, controls)
    context = context_of(client, output, servers, with_start=processes is not None)
    context = context._replace(
        processes=processes,
        controls=controls,
        places=places,
        ask=partial(output.ask, sys.stdin) if can_ask else None,
        read_input=input_once() if commands else None,
        take_screen=output.whole_screen if has_screen else None,
        timeout_s=timeout_s,
        program=program,
    )
    if stop_on_error and not commands and sys.stdin.isatty():
        return _run_terminal_as_script(context, output, encoding)

    shell = Shell.with_context(context, output, keep_going=keep_going)

    if has_screen and not commands:
        with suppress(Ended):
            names = ", ".join(context.lookups.names())
            where = f" on {names}" if names else ""
            shell.cmdloop(f"raftudp shell{where}. 'help' or '?' lists the commands.")
        return shell.exit_status

    if isinstance(sys.stdin, io.TextIOWrapper):
        sys.stdin.reconfigure(encoding="utf-8", errors="surrogateescape")
    if commands:
        if len(commands) > 1:
            shell.run_all(commands, "command", stop_on_error=stop_on_error)
        else:  # an error need not name the only command
            shell.run_all(commands, stop_on_error=stop_on_error)
        return shell.exit_status

    lines = read_lines(cast("Chunks", sys.stdin.buffer), encoding)
    if processes is None and not sys.stdin.isatty():  # `raftudp up` has a note of its own
        lines = _with_note_if_empty(lines, output)
    return _run_input(shell, output, lines, encoding, stop_on_error=stop_on_error)


def _run_terminal_as_script(
    context: CommandContext, output: Output, encoding: str | None
) -> ExitStatus:
    """Run the lines of a terminal until the first failure, and then drop those that wait."""
    from raftudp_shell.reading.terminal_script import TerminalScript, UnfinishedLine

    script = TerminalScript(sys.stdin, output)
    if context.ask is not None:  # otherwise a program reads the output
        context = context._replace(ask=script.ask)
        output.note("Enter commands. The first failure ends the shell, and so does 'exit'.")
    shell = Shell.with_context(context, output)

    try:
        status = _run_input(
            shell, output, read_lines(script, encoding), encoding, stop_on_error=True
        )
    except UnfinishedLine:
        output.note("")
        output.error("the last line was not run, because the input ended before its Enter")
        status = max(shell.exit_status, ExitStatus.FAILED)

    if status is not ExitStatus.DONE:
        script.drop_rest()  # the user's own shell would run them
    return status


def _run_input(
    shell: Shell,
    output: Output,
    lines: Iterator[str | Undecodable],
    encoding: str | None,
    *,
    stop_on_error: bool,
) -> ExitStatus:
    """Run the `lines` of standard input without the line editor, and return the exit status."""
    is_typed = sys.stdin.isatty() and not stop_on_error
    commands = joined_lines(lines)
    if sys.stdin.isatty():
        from raftudp_shell.running.cut_lines import terminal_commands

        commands = terminal_commands(lines, sys.stdin, encoding)

    try:
        shell.run_all(commands, "line", is_typed=is_typed, stop_on_error=stop_on_error)
    except TextError as error:
        output.error(f"standard input can't be read ({error}); {ENCODING_ADVICE}")
        return max(shell.exit_status, ExitStatus.WRONG_USAGE)
    except OSError as error:
        why = "it is write-only, as under nohup" if error.errno == errno.EBADF else error.strerror
        output.error(f"standard input can't be read ({why})")
        return max(shell.exit_status, ExitStatus.FAILED)
    return shell.exit_status


def _with_note_if_empty(
    lines: Iterator[str | Undecodable], output: Output
) -> Iterator[str | Undecodable]:
    """Yield the lines of standard input, and tell the user if there is none."""
    if (first := next(lines, None)) is None:
        output.note(
            "No command was run, because standard input is empty. With `kubectl exec` or"
            " `docker exec`, add -i."
        )
        return
    yield first
    yield from lines
