"""`servers`: the servers that the shell knows, and whether they answer."""

from rich.text import Text

from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.command_results import CommandResult
from raftudp_shell.printing.rendering import new_table
from raftudp_shell.running.context import CommandCode, CommandContext


def run(context: CommandContext) -> CommandResult:
    """Run `servers`, which lists the known servers and whether they answer."""
    answering = {report.name for report in context.servers.ask() if report.answer is not None}
    table = new_table("NAME", "ADDRESS", "ANSWERS")
    objects = []
    for name, address in context.servers.known().items():
        answers = "yes" if name in answering else Text("no", style="red")
        table.add_row(visible(name), visible(address), answers)
        objects.append({"name": name, "address": address, "answers": name in answering})
    return CommandResult(table, objects)


SERVERS = CommandCode(run)
