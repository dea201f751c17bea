"""Reads commands and answers at a terminal, with the line editor and its history."""

import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

import click

from raftudp.diagnosis.environment import programs_directory
from raftudp.diagnosis.places import Prompt
from raftudp_shell.parsing.command_lines import (
    END_OF_INPUT,
    TERMINAL_LINE_BYTES,
    CutLine,
    InputLine,
    script_line,
)
from raftudp_shell.printing.answers import is_answer
from raftudp_shell.printing.questions import LINES_DROPPED, Question
from raftudp_shell.reading.prompt.editor import LineCancelled, LineEditor
from raftudp_shell.reading.prompt.history import SharedHistory
from raftudp_shell.reading.prompt.keyboard import Keyboard
from raftudp_shell.reading.prompt.suggestions import Suggestions, WordChoices
from raftudp_shell.reading.prompt.terminal import PromptTerminal
from raftudp_shell.running.line_runner import Runner
from raftudp_shell.running.signals import Ended

_BEFORE_LOSS = (
    "That deletes all keys, because they are only in memory. To save them first:\n"
    "export --file keys.jsonl"
)
_AFTER_LOSS = "The keys were only in memory. Next time, --data-directory DIR keeps them."


class TerminalSession:
    """An interactive session, which reads commands and answers from the terminal while the shell's
    loop runs.
    """

    def __init__(self, runner: Runner, choices: WordChoices) -> None:
        context = runner.context
        self._runner = runner
        self._output = runner.output
        self._terminal = PromptTerminal()
        self._keyboard = Keyboard(self._terminal.descriptor)
        self._history = SharedHistory(self._output.note)
        self._loses_keys = context.processes is not None and not context.processes.has_disks
        suggestions = Suggestions(
            context.command_tree,
            lambda: runner.context.lookups,
            choices,
            loses_keys=self._loses_keys,
        )
        self._editor = LineEditor(self._terminal, self._keyboard, self._history, suggestions)
        self._is_leaving = False
        """Whether the previous prompt ended with Ctrl-C on an empty line, so that another one ends
        the shell.
        """

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Take over the terminal for the `with` block, so that commands can ask questions, and use
        a pager or the whole screen.
        """
        context = self._runner.context
        places = context.places
        if context.processes is None:
            places = places._replace(prompt=Prompt.SHELL, programs=programs_directory())
        interactive = context._replace(
            places=places,
            ask=self._ask,
            take_screen=self._output.whole_screen,
            release_terminal=self._terminal.released,
        )

        before = signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            with (
                self._runner.using(interactive),
                suppress(Ended),
                closing(self._editor),
                self._terminal.taken(),
                self._output.with_pager(self._terminal.released),
            ):
                yield
                if self._loses_keys:
                    self._output.note(_AFTER_LOSS)
        finally:
            signal.signal(signal.SIGINT, before)

    def read(self, prompt: str) -> InputLine:
        """The next command. Ctrl-D ends the input, and so does Ctrl-C twice on an empty line."""
        self._runner.follow_client()
        if self._runner.take_interruption():
            self._keyboard.discard()

        if cut := self._take_cut_line():
            return script_line(cut)

        while True:
            try:
                text = self._editor.read(prompt)
            except EOFError:
                return END_OF_INPUT
            except LineCancelled as cancelled:
                if self._is_leaving and cancelled.was_empty:
                    return END_OF_INPUT
                self._is_leaving = cancelled.was_empty
                if self._is_leaving:
                    loss = f".\n{_BEFORE_LOSS}" if self._loses_keys else ""
                    self._output.note(f"Ctrl-C again, Ctrl-D or 'exit' leaves the shell{loss}")
            else:
                text = text.removeprefix("\N{BYTE ORDER MARK}").removesuffix("\n")
                self._is_leaving = False
                self._history.add(text)
                return InputLine(text)

    def _take_cut_line(self) -> CutLine | None:
        """Remove the next line if the terminal has cut it before the editor took over. The lines
        that wait behind it are dropped, because they may belong to its value.
        """
        if not self._terminal.take_overflow():
            return None

        waiting = self._keyboard.take_waiting()
        line, _, rest = "".join(key.data for key in waiting).partition("\n")
        if len(line.encode(errors="replace")) < TERMINAL_LINE_BYTES:
            self._keyboard.restore(waiting)
            return None
        return CutLine(line, has_dropped_lines=bool(rest.strip()))

    def interrupt(self) -> bool:
        """Handle Ctrl-C outside the editor and commands: discard queued input, and start a new
        line. Returns True if the session must end, because Ctrl-C also cancelled the last empty
        prompt.
        """
        self._keyboard.discard()
        self._output.new_line()
        return self._is_leaving

    def clear(self) -> None:
        if not self._terminal.is_dumb:
            click.clear()

    def _ask(self, question: Question) -> str:
        """Read the answer to a question. Empty after Ctrl-C or Ctrl-D.

        Commands that were entered before the question wait for the answer. If the user declines,
        they are dropped, and so is the input that follows the answer.
        """
        self._output.end_progress()
        keyboard = self._keyboard
        has_commands = not keyboard.is_idle and not is_answer(keyboard.waiting_line())
        waiting = keyboard.take_waiting() if has_commands else []

        answer = ""
        with (
            closing(LineEditor(self._terminal, keyboard)) as editor,
            suppress(EOFError, LineCancelled),
        ):
            answer = editor.read(question)

        if question.accepts(answer):
            keyboard.restore(waiting)
            return answer

        waiting += keyboard.take_waiting()
        if any(key.data.strip() for key in waiting):
            self._output.note(LINES_DROPPED)
        return answer
