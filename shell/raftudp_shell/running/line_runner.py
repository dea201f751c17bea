"""Runs lines one after the other. A command that fails has a result too, and no traceback."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from importlib import import_module
from types import ModuleType
from typing import TypeAlias

from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.user_text import Undecodable, unusual_characters
from raftudp.errors import NotDone, OutcomeUnknown, RaftudpError
from raftudp_shell.parsing.arguments import (
    ArgumentKind,
    CommandCall,
    HelpWanted,
    ShellCommand,
    WrongUsage,
    locate,
    parse,
)
from raftudp_shell.parsing.quoting import advice_for_spaces, check_quotes
from raftudp_shell.parsing.words import Words
from raftudp_shell.printing.command_results import CommandResult, ExitStatus, FailedCommand
from raftudp_shell.printing.output import Output
from raftudp_shell.reading.command_lines import is_remark
from raftudp_shell.running.context import CommandContext
from raftudp_shell.running.replaced_cluster import places_after_restart, replacement
from raftudp_shell.running.signals import Ended
from raftudp_shell.running.value_files import ENCODING_ADVICE

InputLine: TypeAlias = str | Words | Undecodable
"""A line, or the words of one."""


class Runner:
    """Runs lines, and keeps the highest exit status."""

    def __init__(self, context: CommandContext, output: Output) -> None:
        self._context = context
        self._output = output
        self.status = ExitStatus.DONE
        """The highest exit status of the commands so far."""
        self.was_interrupted = False
        """Whether Ctrl-C interrupted the latest command."""
        self._is_ended = False
        self._epoch: int | None = None
        """The latest known recovery epoch."""

    def run(self, line: InputLine, *, place: str = "") -> bool:
        """Run a line and print its result. Returns False if the shell ends."""
        self.was_interrupted = False
        parsed = self._parsed(line, place)
        if parsed is None:
            return True
        with self._output.as_json(parsed.as_json):
            if isinstance(parsed, CommandCall):
                if (ended := self._follow_restart(parsed)) is not None:
                    self.status = max(self.status, ended.status)
                    self._output.show(self._error(ended), place=place)
                    return True
                outcome = self._called(parsed)
            else:
                outcome = self._helped(parsed) if isinstance(parsed, HelpWanted) else parsed
            result = self._error(outcome) if isinstance(outcome, FailedCommand) else outcome
            self.status = max(self.status, result.status)
            if isinstance(parsed, CommandCall) and parsed.command.words == ("recover",):
                self._note_own_recovery(result)
            self._tell_recovery()  # first, because the result may end with the next command
            self._output.show(result, place=place)
        if not self.was_interrupted:
            self._tell_replacement(outcome)
        self._tell_recovery()
        return not result.ends_shell and not self._is_ended

    def _follow_restart(self, call: CommandCall) -> FailedCommand | None:
        """Follow a restarted `raftudp up`. Returns an error if it has ended."""
        if call.command.full_words in (("help",), ("exit",)):
            return None
        try:
            places = places_after_restart(self._context.client, self._context.places)
        except NotDone as error:
            return self._failed(call, str(error), ExitStatus.FAILED)
        if places != self._context.places:
            self._context, self._epoch = self._context._replace(places=places), None
        return None

    def _error(self, failed: FailedCommand) -> CommandResult:
        """The result for an error. A failed command has the JSON fields of a successful one,
        and `error`.
        """
        fields: JsonObject = {}
        if failed.words:
            module = _load_module(
                locate(self._context.command_tree, failed.words).node.commands()[0]
            )
            if hasattr(module, "failed_fields"):
                fields = module.failed_fields(failed)
        fields["error"] = failed.message
        if failed.request_id is not None:
            fields["request_id"] = failed.request_id
        return CommandResult(None, [fields], failed.status, failed.message)

    def _tell_replacement(self, result: CommandResult | FailedCommand) -> None:
        """Say if another cluster replaced this one. The shell continues with it."""
        message = replacement(self._context.client, result)
        if message is not None:
            self._output.note(message)
            self._epoch = None

    def _note_own_recovery(self, result: CommandResult) -> None:
        # The result of `recover` tells the new epoch already.
        if result.status is ExitStatus.DONE:
            self._epoch = None

    def _tell_recovery(self) -> None:
        """Say once that the cluster was recovered."""
        epoch = self._context.client.epoch
        if epoch is not None and self._epoch is not None and epoch > self._epoch:
            self._output.note(
                f"the cluster was recovered: epoch {epoch}. Writes from before the recovery may be"
                " lost. Check your important keys."
            )
        self._epoch = epoch if epoch is not None else self._epoch

    def run_all(self, lines: Iterable[InputLine], place: str) -> None:
        """Run lines from a file, pipe or option until `exit`.
        `place`: the word for a line, which errors name with its number. Empty: they name none.

        Ctrl-C ends it too. Between two commands this is a normal end of input, unless more commands
        are known to follow.
        """
        number = 0
        try:
            for number, line in enumerate(lines, start=1):
                if (
                    not self.run(line, place=f"{place} {number}" if place else "")
                    or self.was_interrupted
                ):
                    return
        except (KeyboardInterrupt, Ended):
            if isinstance(lines, Sequence) and number < len(lines):
                first = f" from {place} {number + 1} on" if place else ""
                self._output.note(f"interrupted: nothing was run{first}")
                self.status = max(self.status, ExitStatus.FAILED)

    def _parsed(
        self, line: InputLine, place: str
    ) -> CommandCall | HelpWanted | FailedCommand | None:
        """What the line means, or why it can't be run. None for an empty line and a `#` line."""
        typed = line.text if isinstance(line, Undecodable) else line
        if isinstance(typed, str) and is_remark(typed):
            return None
        root = self._context.command_tree
        if isinstance(line, Undecodable):
            message = f"the line was not run: {line.cause}; {ENCODING_ADVICE}"
            return FailedCommand(message, ExitStatus.WRONG_USAGE)
        try:
            parsed = parse(root, line)
            if isinstance(parsed, CommandCall) and (warning := self._check_quotes(parsed, line)):
                self._output.note(f"{place}: {warning}" if place else warning)
        except WrongUsage as error:
            text = line if isinstance(line, str) else " ".join(word.text for word in line.words)
            advice = advice_for_spaces(root, error, line if isinstance(line, str) else None)
            message = f"{error}{unusual_characters(text) or advice}"
            if isinstance(line, str):  # the user's own shell has split all other lines
                from raftudp_shell.parsing.operators import about_operator

                program = self._context.in_terminal()
                message = about_operator(root, line, program) or message
            failed = FailedCommand(message, ExitStatus.WRONG_USAGE, error.words, error.values)
            return failed._replace(as_json=error.as_json)
        except (KeyboardInterrupt, Ended) as interruption:
            self._note_interruption(interruption)
            message = "interrupted before it was run: nothing was changed"
            return FailedCommand(message, ExitStatus.FAILED)
        return parsed

    def _check_quotes(self, call: CommandCall, line: str | Words) -> str | None:
        if isinstance(line, str):
            return check_quotes(call, line)
        # The user's shell has split these words, but the parts of a transaction are split again.
        return check_quotes(call, " ".join(word.raw for word in line.words), self._context.to_copy)

    def _helped(self, wanted: HelpWanted) -> CommandResult | FailedCommand:
        try:
            from raftudp_shell.running.commands.help import at

            return at(self._context, wanted)
        except WrongUsage as error:
            return FailedCommand(str(error), ExitStatus.WRONG_USAGE, error.words, error.values)
        except (KeyboardInterrupt, Ended) as interruption:
            self._note_interruption(interruption)
            return FailedCommand("interrupted", ExitStatus.FAILED)

    def _called(self, call: CommandCall) -> CommandResult | FailedCommand:
        words = " ".join(call.command.words)
        context = self._context._replace(words=call.command.words)
        if call.as_json:  # for a program, which answers no question
            context = context._replace(ask=None, take_screen=None)
        try:
            with self._output.progress(
                f"waiting for an answer to '{words}' (Ctrl-C interrupts it)",
                lambda: None if call.command.starts_or_stops else self._reason_to_wait(),
            ):
                return _load_function(call.command)(context, *call.values, **call.options)
        except (KeyboardInterrupt, Ended) as interruption:
            self._note_interruption(interruption)
            return CommandResult() if call.command.is_endless else self._interrupted(call)
        except OutcomeUnknown as error:
            text = self._text_of(error)
            return self._failed(call, text, ExitStatus.UNKNOWN, error.request_id or None)
        except RaftudpError as error:
            text = self._text_of(error)
            return self._failed(call, text, ExitStatus.FAILED)
        except WrongUsage as error:
            return self._failed(call, str(error), ExitStatus.WRONG_USAGE)
        except Exception as error:  # one line for the user, and the shell continues
            text = f"'{words}' failed because of a bug in raftudp ({type(error).__name__}: {error})"
            if isinstance(error, MemoryError):
                text = f"'{words}' failed: this process has too little memory. Check `ulimit -v`"
            status = ExitStatus.UNKNOWN if call.command.changes_state else ExitStatus.FAILED
            return self._failed(call, text, status)

    def _reason_to_wait(self) -> str | None:
        from raftudp_shell.running.commands.why import reason_to_wait

        return reason_to_wait(self._context)

    def _text_of(self, error: RaftudpError) -> str:
        from raftudp_shell.running.commands.why import error_text

        return error_text(self._context, error)

    def _note_interruption(self, interruption: BaseException) -> None:
        self.was_interrupted = True
        self._is_ended = isinstance(interruption, Ended)

    def _interrupted(self, call: CommandCall) -> FailedCommand:
        words = " ".join(call.command.words)
        if (check := _command_to_check(call)) is None:
            return self._failed(
                call, f"'{words}' was interrupted; it changes nothing", ExitStatus.FAILED
            )
        return self._failed(
            call,
            f"'{words}' was interrupted, and its outcome is unknown: it may have been done, or may"
            f" still be done. To check, run: {self._context.to_copy(check)}",
            ExitStatus.UNKNOWN,
        )

    def _failed(
        self, call: CommandCall, message: str, status: ExitStatus, request_id: str | None = None
    ) -> FailedCommand:
        """The result of a failed command, with the fields for JSON."""
        full_name = self._context.servers.full_name
        kinds = (argument.kind for argument in call.command.arguments)
        values = tuple(
            full_name(value) if kind is ArgumentKind.SERVER else value
            for value, kind in zip(call.values, kinds, strict=False)
        )
        return FailedCommand(message, status, call.command.full_words, values, request_id)


def _command_to_check(call: CommandCall) -> str | None:
    """The command that shows whether this call has made its change. None if it changes nothing."""
    if not call.command.changes_state:
        return None
    module = _load_module(call.command)
    return module.command_to_check(call) if hasattr(module, "command_to_check") else "status"


def _load_module(command: ShellCommand) -> ModuleType:
    return import_module(f"raftudp_shell.running.commands.{command.code.partition(':')[0]}")


def _load_function(command: ShellCommand) -> Callable[..., CommandResult]:
    function: Callable[..., CommandResult]
    function = getattr(_load_module(command), command.code.partition(":")[2] or "run")
    return function
