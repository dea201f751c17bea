"""An interactive session: reads commands at the prompt and runs them."""

from __future__ import annotations

import cmd
import signal
from contextlib import closing, suppress

import click

from raftudp_shell.printing.command_results import ExitStatus
from raftudp_shell.printing.output import Output
from raftudp_shell.reading.prompt.editor import LineCancelled, LineEditor
from raftudp_shell.reading.prompt.history import SharedHistory
from raftudp_shell.reading.prompt.keyboard import Keyboard
from raftudp_shell.reading.prompt.suggestions import Suggestions
from raftudp_shell.reading.prompt.terminal import PromptTerminal
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.line_runner import Runner
from raftudp_shell.running.signals import Ended

_END_OF_INPUT = "EOF"
"""The line that means Ctrl-D for a `cmd.Cmd`."""
_BEFORE_LOSS = (
    "That deletes all keys, because they are only in memory. To save them first:\n"
    "export --file keys.jsonl"
)
_AFTER_LOSS = "The keys were only in memory. Next time, --data-directory DIR keeps them."


class Console(cmd.Cmd):
    """An interactive session at a terminal."""

    prompt = "raftudp> "

    def __init__(self, context: CommandContext, output: Output) -> None:
        super().__init__()
        self._context = context
        self._output = output
        self._terminal = PromptTerminal()
        self._runner = Runner(
            context._replace(ask=self._ask, release_terminal=self._terminal.released), output
        )
        self._keyboard = Keyboard(self._terminal.descriptor)
        self._history = SharedHistory(output.note)
        self._loses_keys = context.processes is not None and not context.processes.has_disks
        suggestions = Suggestions(
            context.command_tree, context.lookups, loses_keys=self._loses_keys
        )
        self._editor = LineEditor(self._terminal, self._keyboard, self._history, suggestions)
        self._is_leaving = False
        """Whether the last key was Ctrl-C on an empty line."""
        output.release_terminal = self._terminal.released

    def interact(self) -> ExitStatus:
        """Run the session. Returns the highest exit status of its commands."""
        before = signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            with suppress(Ended), closing(self._editor), self._terminal.taken():
                servers = ", ".join(self._context.lookups.names())
                where = f" on {servers}" if servers else ""
                self.cmdloop(f"raftudp shell{where}. 'help' or '?' lists the commands.")
                if self._loses_keys:
                    self._output.note(_AFTER_LOSS)
        finally:
            signal.signal(signal.SIGINT, before)
        return self._runner.status

    def cmdloop(self, intro: object = None) -> None:
        """Run commands until `exit`, Ctrl-D, or Ctrl-C twice on an empty line."""
        if intro:
            self._terminal.write(f"{intro}\n")
        while True:
            try:
                if self.onecmd(self._read()):
                    return
            except LineCancelled as cancelled:
                if self._is_leaving and cancelled.was_empty:
                    return
                self._is_leaving = cancelled.was_empty
                if self._is_leaving:
                    loss = f".\n{_BEFORE_LOSS}" if self._loses_keys else ""
                    self._output.note(f"Ctrl-C again, Ctrl-D or 'exit' leaves the shell{loss}")
            except KeyboardInterrupt:
                self._keyboard.discard()
                self._output.new_line()
                if self._is_leaving:
                    return

    def onecmd(self, line: str) -> bool:
        """Run a command. Returns True if the session ends."""
        self._is_leaving = False
        if line == _END_OF_INPUT:
            return True
        if line.strip() == "clear":
            if not self._terminal.is_dumb:
                click.clear()
            return False
        goes_on = self._runner.run(line)
        if self._runner.was_interrupted:
            self._keyboard.discard()
        return not goes_on

    def _read(self) -> str:
        try:
            line = (
                self._editor.read(self.prompt)
                .removeprefix("\N{BYTE ORDER MARK}")
                .removesuffix("\n")
            )
        except EOFError:
            return _END_OF_INPUT
        self._history.add(line)
        return line

    def _ask(self, question: str) -> str:
        """Read the answer to a question. Empty after Ctrl-C or Ctrl-D."""
        self._output.end_progress()
        with closing(LineEditor(self._terminal, self._keyboard)) as editor:
            try:
                return editor.read(question)
            except (EOFError, LineCancelled):
                return ""
