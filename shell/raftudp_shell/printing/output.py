"""Prints results and errors, for people or programs, to a terminal, a pager or a pipe."""

import os
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import cached_property
from itertools import chain
from threading import Lock, Timer
from typing import IO, TYPE_CHECKING

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.user_files import is_pipe_or_terminal
from raftudp.common.user_text import without_residue
from raftudp.common.waiting_files import read_whole_line
from raftudp.errors import RaftudpError
from raftudp_shell.parsing.texts import bytes_of, text_of, visible, visible_lines
from raftudp_shell.printing.command_results import (
    CommandResult,
    LongResult,
    TableLayout,
    TextPart,
    Unwrapped,
)
from raftudp_shell.printing.questions import LINES_DROPPED, Question

if TYPE_CHECKING:
    from rich.console import Console
    from rich.status import Status

    from raftudp_shell.printing.screen import Screen

PIPE_WIDTH = 80
"""The width to which tables are aligned if there is no terminal. Longer cells overflow."""
PROGRESS_DELAY_S = 1.0
REASON_DELAY_S = 0.2
TRACEBACK_VARIABLE = "RAFTUDP_TRACEBACK"


def is_terminal(file: IO[str]) -> bool:
    """Whether a file is a terminal. Like `cmd` and `print`, this accepts an object that can only
    read or write.
    """
    return hasattr(file, "isatty") and file.isatty()


def _wants_traceback() -> bool:
    """Whether RAFTUDP_TRACEBACK has a value other than `0`, `false`, `off` or the like."""
    import click

    value = without_residue(os.environ.get(TRACEBACK_VARIABLE, "")).strip(" \t\"'")
    try:
        return bool(click.BOOL(value or "0"))
    except click.BadParameter:
        return True


class _Stream:
    """Standard output or standard error. Plain lines are printed without loading `rich`."""

    def __init__(self, file: IO[str]) -> None:
        self.file = file

    @cached_property
    def is_terminal(self) -> bool:
        return is_terminal(self.file)

    @cached_property
    def console(self) -> Console:
        from raftudp_shell.printing.rendering import console

        return console(self.file)

    def styled(self, text: str, style: str) -> str:
        """Return the text in a style such as `bold`. The text stays plain unless the stream is a
        terminal, or FORCE_COLOR or TTY_COMPATIBLE is set.
        """
        if not (self.is_terminal or "FORCE_COLOR" in os.environ or "TTY_COMPATIBLE" in os.environ):
            return text
        with self.console.capture() as captured:
            self.console.out(text, style=style, end="")
        return captured.get()

    def write(self, text: str) -> None:
        self.file.write(text)
        self.file.flush()

    def write_bytes(self, data: bytes) -> None:
        if (buffer := getattr(self.file, "buffer", None)) is None:  # such as a StringIO
            self.write(text_of(data))
            return
        self.file.flush()
        buffer.write(data)
        buffer.flush()


class Output:
    """Prints results on standard output, as text or JSON, and messages on standard error."""

    def __init__(self, *, as_json: bool = False, has_given_commands: bool = True) -> None:
        """`has_given_commands` is False if commands come from a prompt or from a pipe, and not from
        the program's arguments.
        """
        self._as_json = as_json
        self._has_given_commands = has_given_commands
        self._is_data = False
        """Whether the running command prints data for programs even without `--json`."""
        self._release_terminal: Callable[[], AbstractContextManager[None]] | None = None
        """A function that returns a context manager, which restores the terminal's normal settings
        while the pager runs. None while paging is off.
        """
        self._results = _Stream(sys.stdout)
        self._results_file: Callable[[], IO[str]] = lambda: self._results.file
        """The function that returns the file to which results are printed. It is called each time,
        because a program can replace the `stdout` of its `Shell`.
        """
        self._messages = _Stream(sys.stderr)
        self._waiting: _Spinner | None = None
        self._is_line_open = False
        """Whether a long JSON result has been printed only up to the middle of its `items` array.
        If reading the rest fails, the error output must close that array.
        """

    @property
    def _out(self) -> _Stream:
        if (file := self._results_file()) is not self._results.file:
            self._results = _Stream(file)
        return self._results

    @property
    def _errors(self) -> _Stream:
        # This follows `redirect_stderr`. A spinner replaces the file too, but only its own console
        # can erase it.
        if sys.stderr is not self._messages.file and self._waiting is None:
            self._messages = _Stream(sys.stderr)
        return self._messages

    def follow_stdout(self, stdout: Callable[[], IO[str]]) -> None:
        """From now on, print each result to the file that `stdout` returns at that time."""
        self._results_file = stdout

    @contextmanager
    def with_pager(
        self, release_terminal: Callable[[], AbstractContextManager[None]]
    ) -> Iterator[None]:
        """In this block, show a result in a pager if the terminal has too few lines for it."""
        self._release_terminal = release_terminal
        try:
            yield
        finally:
            self._release_terminal = None

    def whole_screen(self) -> AbstractContextManager[Screen]:
        """Return a context manager that takes over the terminal for a full-screen view."""
        from raftudp_shell.printing.screen import whole_screen

        self.end_progress()
        return whole_screen()

    @contextmanager
    def as_json(self, wanted: bool) -> Iterator[None]:
        """Print results as JSON in this block if `wanted` is true or the program has `--json`."""
        before = self._as_json
        self._as_json = before or wanted
        try:
            yield
        finally:
            self._as_json = before

    @contextmanager
    def as_data(self, wanted: bool) -> Iterator[None]:
        """Treat the results of this block as data for programs if `wanted` is true."""
        before = self._is_data
        self._is_data = wanted
        try:
            yield
        finally:
            self._is_data = before

    @property
    def shows_routine(self) -> bool:
        """Whether routine notes and progress are shown. A single command omits them if it prints
        data for programs at a terminal, because `kubectl exec -t` and `ssh -t` join both streams.
        """
        is_for_program = self._has_given_commands and (self._as_json or self._is_data)
        return not (is_for_program and self.is_terminal and self._errors.is_terminal)

    def width(self) -> int:
        """The number of columns for tables."""
        return self._out.console.width

    @property
    def is_terminal(self) -> bool:
        """Whether results are printed at a terminal."""
        return self._out.is_terminal

    def show(self, result: CommandResult | LongResult, *, place: str | None = None) -> None:
        """Print a result. `place` is the position that an error message names, such as `line 3`."""
        if isinstance(result, LongResult):
            self._show_long(result)
            return

        self.end_progress()
        if self._as_json:
            for fields in result.objects:
                self._print_json(fields)

        if result.error is not None:
            self.error(result.error, place=place)
        elif not self._as_json and result.text is not None:
            parts = result.text if isinstance(result.text, list) else [result.text]
            for part in parts:
                self._print(part)
        if result.hint is not None and not self._as_json:
            self.note(result.hint)

    def _print_json(self, fields: JsonObject) -> None:
        """Print `fields` as one line of JSON, in ASCII so that programs can read it in every
        locale. If a long JSON result is only partly printed, that object is closed instead, with
        only the fields `outcome` and `error`.
        """
        import json

        line = json.dumps(fields)
        if self._is_line_open:
            rest = {name: fields[name] for name in ("outcome", "error") if name in fields}
            line = f"], {json.dumps(rest)[1:]}"
            self._is_line_open = False
        self._out.write(f"{line}\n")

    def _print(self, part: TextPart) -> None:
        if isinstance(part, bytes) and not self.is_terminal:
            self._out.write_bytes(part)
        elif isinstance(part, bytes):
            text = text_of(part).removesuffix("\n")
            self._out.write(f"{visible_lines(text)}\n")
        elif isinstance(part, Unwrapped):
            self._out.write(f"{visible(part)}\n")
        elif isinstance(part, str) and not self.is_terminal:
            self._out.write(f"{visible_lines(part)}\n")
        else:
            from raftudp_shell.printing.rendering import rendered

            shown = visible_lines(part) if isinstance(part, str) else part
            self._out.write(rendered(shown, self._out.console))

    def _show_long(self, result: LongResult) -> None:
        """Print a long result piece by piece, in a pager if one is enabled and needed.

        The progress message stays until the first output, which may take long to produce.
        """
        width = self.width() if self.is_terminal else PIPE_WIDTH
        layout = TableLayout(
            width,
            is_terminal=self.is_terminal,
            head=lambda text: self._out.styled(text, "bold"),
        )
        if self._as_json:
            texts = iter(result.json_texts)
        else:
            texts = iter(result.texts(layout))
        if result.is_raw and self.is_terminal:
            texts = map(visible_lines, texts)

        release_terminal = self._release_terminal if self.is_terminal and result.is_paged else None
        first: list[str] = []
        while release_terminal and (text := next(texts, None)) is not None:
            first.append(text)
            line_count = sum(piece.count("\n") for piece in first)
            if line_count >= self._out.console.height:
                self.end_progress()
                with release_terminal():
                    problem = _show_in_pager(chain(first, texts))
                if problem is None:
                    return
                self.note(f"The pager can't be started ({problem}). Check the variable PAGER.")
                break

        for text in filter(None, chain(first, texts)):
            self.end_progress()
            if result.is_raw and not self.is_terminal:
                self._print(bytes_of(text))
            else:
                self._out.write(text)
            self._is_line_open = self._as_json and not text.endswith("\n")

    def error(self, message: str, *, place: str | None = None) -> None:
        """Print an error on standard error."""
        self._say(message, f"{place or 'Error'}: ")

    def note(self, message: str) -> None:
        """Print a note on standard error."""
        self._say(message, "")

    def echo(self, text: str) -> None:
        """Write where questions appear, in place of the terminal's echo. Control characters
        stay.
        """
        stream = self._out if self.is_terminal else self._errors
        stream.write(text)

    def show_traceback(self) -> None:
        """Print the traceback of the exception that is being handled, if the user asks for that."""
        if _wants_traceback():
            import traceback

            self._errors.write(visible_lines(traceback.format_exc()))

    def _say(self, message: str, head: str) -> None:
        text = visible_lines(message.removesuffix("\n"))
        if self._errors.is_terminal:
            from raftudp_shell.printing.rendering import print_text

            print_text(text, self._errors.console, head)
        else:
            self._errors.write(f"{self._errors.styled(head, 'bold red')}{text}\n")

    def ask(self, answers: IO[str], question: Question) -> str:
        """Print `question`, and read a line from `answers` without the line editor. Returns an
        empty string after Ctrl-C or Ctrl-D. If the user declines, the waiting lines are dropped.
        """
        from raftudp_shell.printing.answers import drop_input, read_answer

        self.end_progress()
        stream = self._out if self.is_terminal else self._errors

        answer = ""
        try:
            early_answer = read_answer(answers)
            if early_answer is None:
                stream.write(f"{LINES_DROPPED}\n")
            stream.write(question)
            answer = early_answer or read_whole_line(answers)
        except EOFError:
            stream.write(question)
        except KeyboardInterrupt:
            pass
        if not answer.endswith("\n"):
            stream.write("\n")

        if not question.accepts(answer) and drop_input(answers):
            stream.write(f"{LINES_DROPPED}\n")
        return answer.rstrip("\r\n")

    def new_line(self) -> None:
        """End the line of the prompt, after Ctrl-C and Ctrl-D."""
        self._out.write("\n")

    @contextmanager
    def progress(
        self, message: str, explain: Callable[[], str | None] = lambda: None
    ) -> Iterator[None]:
        """Show `message` with a spinner at a terminal if the `with` block takes over a second.

        `explain` returns the reason for the wait, which is added to the message. It runs in a
        thread and may be slow, so it is started before the message appears. A message without a
        reason is routine: see `shows_routine`.
        """
        if self._errors.is_terminal:
            needs_reason = not self.shows_routine
            self._waiting = _Spinner(self._errors, message, explain, needs_reason=needs_reason)
        try:
            yield
        finally:
            self.end_progress()

    @contextmanager
    def awaiting_input(self, name: str | os.PathLike[str]) -> Iterator[None]:
        """Hide the message of `progress` while the `with` block opens and reads the file `name`
        (`-` for standard input), if that is a pipe or a terminal.

        The message would erase what the user types, or a question of the program that writes to the
        pipe. If the block succeeds, the delay of the message begins again.
        """
        waiting = self._waiting
        if waiting is None or not is_pipe_or_terminal(name):
            yield
            return

        waiting.stop()
        yield
        if self._waiting is waiting:  # otherwise the block has called `end_progress`
            self._waiting = waiting.renewed()

    def end_progress(self) -> None:
        """Remove the message of `progress`, because the command has ended or asks a question."""
        waiting = self._waiting
        self._waiting = None
        if waiting is not None:
            waiting.stop()


class _Spinner:
    """The delayed spinner and message that `Output.progress` shows."""

    def __init__(
        self,
        stream: _Stream,
        message: str,
        explain: Callable[[], str | None],
        *,
        needs_reason: bool,
    ) -> None:
        """With `needs_reason`, nothing is shown unless `explain` returns a reason."""
        self._stream = stream
        self._message = message
        self._explain = explain
        self._needs_reason = needs_reason
        self._lock = Lock()
        self._is_stopped = False
        self._status: Status | None = None

        self._start = Timer(PROGRESS_DELAY_S, self._show_message)
        self._search = Timer(REASON_DELAY_S, self._add_reason)
        for timer in (self._start, self._search):
            timer.daemon = True
            timer.start()

    def renewed(self) -> _Spinner:
        """Return a new spinner with the same message, whose delay begins now."""
        return _Spinner(self._stream, self._message, self._explain, needs_reason=self._needs_reason)

    def _show_message(self) -> None:
        if not self._needs_reason:
            self._show(self._message)

    def _add_reason(self) -> None:
        reason = self._explain()
        self._start.join()
        if reason is not None:
            self._show(f"{self._message}\n{visible(reason)}")

    def _show(self, text: str) -> None:
        with self._lock:
            if self._is_stopped:
                return

            if self._status is None:
                self._status = self._stream.console.status(text)
                self._status.start()
            else:
                self._status.update(text)

    def stop(self) -> None:
        with self._lock:
            self._is_stopped = True

        self._search.cancel()
        self._start.cancel()
        if self._status is not None:
            self._status.stop()


def _show_in_pager(texts: Iterable[str]) -> str | None:
    """Show texts in the user's pager, which may end before it has read them all. If the pager can't
    be started, return the reason and leave `texts` unread.
    """
    import click

    failures: list[Exception] = []
    has_started = False

    def readable() -> Iterator[str]:
        nonlocal has_started
        has_started = True
        try:
            yield from texts
        except RaftudpError as error:  # some versions of click would leave the pager open
            failures.append(error)

    try:
        click.echo_via_pager(readable())
    except (OSError, ValueError) as error:  # ValueError: PAGER has an unclosed quote
        if has_started:
            raise
        return str(error)
    if failures:
        raise failures[0]
    return None
