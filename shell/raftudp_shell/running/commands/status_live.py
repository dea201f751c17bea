"""The command `status --live`."""

import os
import time
from typing import Final

from raftudp_shell.parsing.arguments import WrongUsage
from raftudp_shell.printing.command_results import CommandResult
from raftudp_shell.printing.live_view import LiveView
from raftudp_shell.running.context import CommandContext

INTERVAL_S: Final = 1.0
_QUIT: Final = {"q", "Q", "\x04"}
"""The keys that end the live view. The last one is Ctrl-D."""
NO_TERMINAL: Final = (
    "--live needs a terminal for input and output, and no --json. With kubectl, use 'exec -ti'. For"
    " a single overview:\nstatus"
)
DUMB_TERMINAL: Final = (
    "--live needs a terminal that can move the cursor, and TERM says that this one can't. For a"
    " single overview:\nstatus"
)


def show_live(context: CommandContext) -> CommandResult:
    """Show the state of all servers, until the user ends it."""
    if context.take_screen is None:
        raise WrongUsage(NO_TERMINAL)
    if os.environ.get("TERM") in ("dumb", "unknown"):
        raise WrongUsage(DUMB_TERMINAL)

    view = LiveView()
    try:
        with context.take_screen() as screen:
            while True:
                next_s = time.monotonic() + INTERVAL_S
                reports = context.servers.ask()
                answering = [report.server for report in reports if report.answer is not None]
                diagnoses = context.client.ask_diagnosis(answering)
                histories = context.client.ask_history(answering)

                view.update(reports, diagnoses, histories, time.time())
                screen.show(view.lines(*screen.size))

                keys = screen.read_keys(max(0.0, next_s - time.monotonic()))
                if keys is None or _QUIT & set(keys):
                    return CommandResult()
    except KeyboardInterrupt:
        return CommandResult()
