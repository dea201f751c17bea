"""Runs `raftudp export --from FILE`, which needs no servers and no key."""

import sys
from functools import partial

from raftudp.common.start import start_collecting
from raftudp.common.working_directory import with_deleted_directory
from raftudp.errors import RaftudpError
from raftudp_shell.parsing.arguments import CommandCall, WrongUsage
from raftudp_shell.printing.command_results import CommandResult, ExitStatus, FailedCommand
from raftudp_shell.printing.output import Output
from raftudp_shell.running.commands import export
from raftudp_shell.running.line_runner import prints_data
from raftudp_shell.running.signals import ending_by_signals
from raftudp_shell.running.value_files import input_once


def run_export(call: CommandCall, *, as_json: bool) -> ExitStatus:
    """Run the command, and print its result or error as the shell does."""
    start_collecting()

    output = Output(as_json=as_json)
    can_ask = sys.stdin.isatty() and sys.stdout.isatty() and not as_json
    ask = partial(output.ask, sys.stdin) if can_ask else None

    try:
        with (
            ending_by_signals(),
            output.as_data(prints_data(call)),
            output.progress("reading the backup (Ctrl-C interrupts it)"),
        ):
            streams = export.Streams(
                say=output.note,
                ask=ask,
                read_input=input_once(),
                show=output.show,
                shows_routine=output.shows_routine,
                awaiting_input=output.awaiting_input,
            )
            result = export.Export(streams, *call.values, **call.keywords).from_backup()
    except (RaftudpError, WrongUsage) as error:
        status = ExitStatus.WRONG_USAGE if isinstance(error, WrongUsage) else ExitStatus.FAILED
        text = with_deleted_directory(str(error), error)
        fields = export.failed_fields(FailedCommand(text, status))
        result = CommandResult(None, [{**fields, "error": text}], status, text)

    output.show(result)
    return result.status
