"""`exit`: leave the shell."""

from raftudp_shell.printing.command_results import CommandResult
from raftudp_shell.running.context import CommandCode, CommandContext


def run(_context: CommandContext) -> CommandResult:
    """Run `exit`, which ends the shell."""
    return CommandResult(ends_shell=True)


EXIT = CommandCode(run)
