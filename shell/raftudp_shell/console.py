"""The prompt: line editing, the Tab key, history, Ctrl-C and Ctrl-D."""

from __future__ import annotations

import cmd
import os
import readline
import signal
from collections import deque
from types import FrameType
from typing import NoReturn

import click

from raftudp_shell.command_lines import CommandLines
from raftudp_shell.context import CommandContext
from raftudp_shell.line_completion import complete
from raftudp_shell.line_runner import Runner
from raftudp_shell.output import Output
from raftudp_shell.prompt_history import kept_history
from raftudp_shell.signals import Ended

CONTINUATION_PROMPT = "    ...> "
"""A quote is open."""
_WORD_ENDS = " \t\n"
_END_OF_INPUT = "EOF"
"""`cmd.Cmd` passes this text for Ctrl-D."""


def _input_without_history(prompt: str) -> str:
    """For lines that are no commands. From the history, they would be run as commands."""
    readline.set_auto_history(False)
    try:
        return input(prompt)
    finally:
        readline.set_auto_history(True)


def typed(question: str) -> str:
    """Read the answer to a question. Empty after Ctrl-C or Ctrl-D."""
    try:
        return _input_without_history(question)
    except (EOFError, KeyboardInterrupt):
        print()  # noqa: T201 (the line of the question ends here)
        return ""


class Console(cmd.Cmd):
    """An interactive session at a terminal."""

    prompt = "raftudp> "

    def __init__(self, context: CommandContext, runner: Runner, output: Output) -> None:
        super().__init__()
        self._context = context
        self._runner = runner
        self._output = output
        self._matches: list[str] = []
        self._is_leaving = False
        """Whether the last key was Ctrl-C on an empty line."""
        self._was_line_empty = True
        """Whether the line was empty at the last Ctrl-C."""

    def interact(self) -> None:
        """Run commands until `exit`, Ctrl-D, or Ctrl-C twice on an empty line."""
        servers = ", ".join(self._context.lookups.names())
        where = f" on {servers}" if servers else ""
        self.intro = f"raftudp shell{where}. 'help' or '?' lists the commands."
        before = signal.signal(signal.SIGINT, self._interrupt)
        readline.set_completer_delims(_WORD_ENDS)
        if "libedit" in (readline.__doc__ or ""):  # on a Mac; `cmd` knows it from Python 3.13 on
            readline.parse_and_bind("bind ^I rl_complete")
        try:
            with kept_history():
                while not self._ran_to_the_end():
                    pass
        finally:
            signal.signal(signal.SIGINT, before)

    def _ran_to_the_end(self) -> bool:
        """Read and run lines. Returns False if Ctrl-C cleared a line and the session continues."""
        try:
            self.cmdloop()
        except Ended:
            self._output.new_line()
        except KeyboardInterrupt:
            self._output.new_line()
            self.intro = None
            if self._is_leaving and self._was_line_empty:
                return True
            self._is_leaving = self._was_line_empty
            if self._is_leaving:
                self._output.note("Ctrl-C again, Ctrl-D or 'exit' leaves the shell")
            return False
        return True

    def _interrupt(self, _number: int, _frame: FrameType | None) -> NoReturn:
        self._was_line_empty = not readline.get_line_buffer()
        raise KeyboardInterrupt

    def onecmd(self, line: str) -> bool:
        """Run a line. Returns True if the session ends."""
        self._is_leaving = False
        if line == _END_OF_INPUT:
            self._output.new_line()
            return True
        if line.strip() == "clear":
            if os.environ.get("TERM") != "dumb":
                click.clear()
            return False
        lines = deque(line.split("\n"))  # a terminal may pass pasted lines together
        while lines:
            command = CommandLines(lines.popleft())
            while not command.are_complete:
                following = lines.popleft() if lines else self._read_on()
                if following is None:
                    break
                command.add(following)
            if not self._runner.run(command.joined()):
                return True
        return False

    def _read_on(self) -> str | None:
        """Read another line of a value in quotes. None after Ctrl-D."""
        try:
            return _input_without_history(CONTINUATION_PROMPT)
        except EOFError:
            self._output.new_line()
            return None
        except KeyboardInterrupt:
            self._was_line_empty = False
            raise

    def complete(self, text: str, state: int) -> str | None:  # type: ignore[override]  # typeshed's is narrower
        """The completer for the readline library: one candidate for each call, then None."""
        if state == 0:
            self._matches = self._complete_line(text)
        return self._matches[state] if state < len(self._matches) else None

    def _complete_line(self, text: str) -> list[str]:
        """The completions of `text`, which is the part between the last space and the cursor."""
        line = readline.get_line_buffer()[: readline.get_endidx()]
        lookups = self._context.lookups
        start, words = complete(
            self._context.command_tree, line, lookups.names, lookups.keys, lookups.leases
        )
        typed = line[start : len(line) - len(text)]
        return [word[len(typed) :] for word in words if word.startswith(typed)]
