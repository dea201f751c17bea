"""`call` and `ask`: commands and queries of the user's own state machine."""

from raftudp.client.inspection.json_fields import JsonObject, text_or_base64
from raftudp_shell.parsing.arguments import CommandCall
from raftudp_shell.parsing.texts import shown_value
from raftudp_shell.printing.command_results import (
    CommandOutcome,
    CommandResult,
    FailedCommand,
    Unwrapped,
)
from raftudp_shell.running.commands.submit import given_value
from raftudp_shell.running.context import CommandCode, CommandContext


def call(
    context: CommandContext,
    command: str | None = None,
    *,
    file: str | None = None,
    exact: bool = False,
    allow_empty: bool = False,
    raw: bool = False,
) -> CommandResult:
    """Run `call COMMAND|--file FILE [--raw]`, which sends a command to the user's state machine."""
    data = given_value(context, command, file, exact=exact, allow_empty=allow_empty)
    reply = context.client.call(data)
    text = f"done: {shown_value(reply)}" if reply else "done"
    return _result("call", reply, text, raw=raw)


def ask(
    context: CommandContext,
    query: str | None = None,
    *,
    file: str | None = None,
    exact: bool = False,
    allow_empty: bool = False,
    raw: bool = False,
    stale: bool = False,
) -> CommandResult:
    """Run `ask QUERY|--file FILE [--raw] [--stale]`, which queries the user's state machine."""
    data = given_value(context, query, file, exact=exact, allow_empty=allow_empty)
    reply = context.client.ask(data, stale=stale)
    return _result("ask", reply, shown_value(reply), raw=raw)


def _result(operation: str, reply: bytes, text: str, *, raw: bool) -> CommandResult:
    fields = {
        "operation": operation,
        "result": text_or_base64(reply),
        "outcome": CommandOutcome.DONE,
    }
    shown = reply if raw else Unwrapped(text)
    return CommandResult(shown, [fields])


def command_to_check(_call: CommandCall) -> str:
    """Return the command with which the user can check whether an interrupted change was made."""
    return "ask QUERY"


def failed_fields(failed: FailedCommand) -> JsonObject:
    """Return the JSON fields for a failed `call` or `ask`."""
    return {"operation": failed.words[0], "result": None, "outcome": failed.outcome}


CALL = CommandCode(call, failed_fields, command_to_check)
ASK = CommandCode(ask, failed_fields)
