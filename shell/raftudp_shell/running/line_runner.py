"""What the `do_*` methods share: parse the arguments, call the code, and print the result.

A command that fails has a result too, and no traceback.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import IO

from raftudp.client.blocking_client import Client
from raftudp.client.inspection.json_fields import JsonObject
from raftudp.common.python_advice import for_command
from raftudp.common.user_text import unusual_characters
from raftudp.common.working_directory import with_deleted_directory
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
from raftudp_shell.parsing.command_lines import InputLine
from raftudp_shell.parsing.command_table import EXPORT, TO_FILE
from raftudp_shell.parsing.quoting import advice_for_spaces, check_quotes
from raftudp_shell.parsing.words import Words
from raftudp_shell.printing.command_results import CommandResult, ExitStatus, FailedCommand
from raftudp_shell.printing.output import TRACEBACK_VARIABLE, Output
from raftudp_shell.running.context import CommandCode, CommandContext
from raftudp_shell.running.replaced_cluster import places_after_restart, replacement
from raftudp_shell.running.signals import Ended
from raftudp_shell.running.value_files import STANDARD_INPUT, InputInterrupted

type Implementation = CommandCode | Mapping[str | None, CommandCode]
"""The code of a command, or that of each of its subcommands by name. The key None stands for the
command without a subcommand.
"""


class Runner:
    """Runs commands, and keeps the highest exit status."""

    def __init__(self, context: CommandContext, output: Output) -> None:
        self.context = context
        self.output = output
        self._wanted_client: Callable[[], Client | None] = lambda: self.context.client
        """The function that returns the current `Shell.client`. It is called before each command,
        because a program can replace that attribute, or set it to None.
        """
        self.status = ExitStatus.DONE
        """The highest exit status of the commands so far."""
        self.error_count = 0
        """How many commands had a status other than 0, not counting unmet conditions."""
        self.was_interrupted = False
        """Whether Ctrl-C, SIGTERM or SIGHUP interrupted the latest command."""
        self.is_ended = False
        """Whether SIGTERM or SIGHUP interrupted the latest command, so that the shell must end."""
        self.line = InputLine("")
        """The input line that is being run. Outside of `reading`, it is an empty line."""
        self._typed: dict[tuple[str | None, str | None], str] = {}
        """Maps the name and argument text of the running command to the line as the user typed it,
        so that advice can quote that line.
        """
        self._has_begun = False
        """Whether the current line has got past parsing. An interruption before that is known to
        have changed nothing, unless the command is a subclass's own method.
        """
        self._epoch: int | None = None
        """The cluster's recovery epoch after the previous command, kept to tell the user once about
        a recovery. None if there is none to compare with.
        """

    def follow_shell(
        self, *, client: Callable[[], Client | None], stdout: Callable[[], IO[str]]
    ) -> None:
        """Use the client and the output file of a `Shell`, even after a program replaces them.
        Each function returns the shell's attribute of that name.
        """
        self._wanted_client = client
        self.output.follow_stdout(stdout)

    @contextmanager
    def using(self, context: CommandContext) -> Iterator[None]:
        """Run the commands of the `with` block in another context."""
        before = self.context
        self.context = context
        try:
            yield
        finally:
            self.context = before

    @contextmanager
    def asking_at(self, terminal: IO[str]) -> Iterator[None]:
        """Let the commands of the `with` block read the answers to their questions from `terminal`.
        A change of the client in the block lasts beyond it.
        """
        before = self.context.ask
        self.context = self.context._replace(ask=partial(self.output.ask, terminal))
        try:
            yield
        finally:
            self.context = self.context._replace(ask=before)

    def take_interruption(self) -> bool:
        """Return whether the latest command was interrupted, and forget that it was."""
        was_interrupted = self.was_interrupted
        self.was_interrupted = False
        return was_interrupted

    @contextmanager
    def reading(self, line: InputLine) -> Iterator[None]:
        """Make `line` the current input line in the `with` block, so that errors give its position,
        such as `line 3`.
        """
        before = self.line
        self.line = line
        try:
            yield
        finally:
            self.line = before

    @contextmanager
    def running(
        self, line: str, name: str | None, arguments: str | None, *, is_users: bool
    ) -> Iterator[None]:
        """Wrap a `do_*` method, and report the errors and interruptions that occur outside of
        `run`.
        """
        self.was_interrupted = False
        self.is_ended = False
        self._has_begun = False

        # `?stop` is a spelling of `cmd`, which the grammar lacks.
        is_glued = line.strip() == f"?{arguments}" and bool(arguments)
        self._typed = {} if is_glued else {(name, arguments): line}

        try:
            yield
        except RaftudpError as error:
            if is_users:
                self.output.show_traceback()
            self.follow_client()
            status = ExitStatus.UNKNOWN if isinstance(error, OutcomeUnknown) else ExitStatus.FAILED
            self._finish(FailedCommand(self._text_of(error), status), {})
        except (KeyboardInterrupt, Ended) as interruption:
            if self._has_begun and not is_users:
                raise  # the command's result is known, and was being printed
            self._note_interruption(interruption)
            if is_users:
                failed = FailedCommand(f"'{name}' was interrupted", ExitStatus.UNKNOWN)
            else:
                message = "interrupted before it was run: nothing was changed"
                failed = FailedCommand(message, ExitStatus.FAILED)
            self._finish(failed, {})
        finally:
            self._typed = {}

    def run(self, name: str, arguments: str, code: Implementation) -> bool:
        """Run a command and print its result. Returns True if the shell ends."""
        self.follow_client()

        # Advice quotes the line as it was typed, unless a subclass has changed it.
        line = self._typed.get((name, arguments), f"{name} {arguments}")
        parsed = self._parsed(line)
        if parsed is None:
            return False
        return self._finish(parsed, code)

    def follow_client(self) -> None:
        """Switch to the current `Shell.client` if a program has replaced that attribute."""
        client = self._wanted_client()
        if client is not None and client is not self.context.client:
            self.context = self.context.with_client(client)
            self._epoch = None

    def refuse(self, line: str) -> None:
        """Report a usage error that says why `line` can't be run."""
        parsed = self._parsed(line)
        if not isinstance(parsed, FailedCommand):
            parsed = FailedCommand("this command is not available here", ExitStatus.WRONG_USAGE)
        self._finish(parsed, {})

    def end_unfinished(self, next_place: str | None) -> None:
        """Report that a script was interrupted, and make its exit status a failure.

        `next_place` names the first command that was not run, such as `line 3`. It is None if the
        commands have no names.
        """
        rest = f": nothing was run from {next_place} on" if next_place else ""
        self.output.note(f"interrupted{rest}")
        self._record(ExitStatus.FAILED)

    def _record(self, status: ExitStatus, *, is_unmet_condition: bool = False) -> None:
        self.status = max(self.status, status)
        if status is not ExitStatus.DONE and not is_unmet_condition:
            self.error_count += 1

    def _finish(
        self, parsed: CommandCall | HelpWanted | FailedCommand, code: Implementation
    ) -> bool:
        """Run what was parsed, and print its result or error. Returns True if the shell ends."""
        place = self.line.place
        self._has_begun = True

        with self.output.as_json(parsed.as_json):
            if isinstance(parsed, CommandCall):
                if (ended := self._follow_restart(parsed)) is not None:
                    self._record(ended.status)
                    self.output.show(self._error(ended, code), place=place)
                    return False
                with self.output.as_data(prints_data(parsed)):
                    outcome = self._called(parsed, code)
            elif isinstance(parsed, HelpWanted):
                outcome = self._helped(parsed)
            else:
                outcome = parsed

            result = self._error(outcome, code) if isinstance(outcome, FailedCommand) else outcome
            self._record(result.status, is_unmet_condition=result.is_unmet_condition)

            if isinstance(parsed, CommandCall) and parsed.command.reports_epoch:
                self._note_own_recovery(result)
            self._tell_recovery()  # first, because the result may end with the next command
            self.output.show(result, place=place)

        if not self.was_interrupted:
            self._tell_replacement(outcome)
        self._tell_recovery()
        return result.ends_shell

    def _follow_restart(self, call: CommandCall) -> FailedCommand | None:
        """Reconnect before a command if `raftudp up` was restarted. Returns a failure if the
        command can't run: `up` has ended or runs another cluster, or the shell has no client.
        """
        if not call.command.needs_cluster:
            return None
        if self._wanted_client() is None:
            return self._failed(call, "not done: the shell's `client` is None", ExitStatus.FAILED)
        try:
            places = places_after_restart(self.context.client, self.context.places)
        except NotDone as error:
            return self._failed(call, str(error), ExitStatus.FAILED)

        if places != self.context.places:
            self.context = self.context._replace(places=places)
            self._epoch = None
        return None

    def _error(self, failed: FailedCommand, code: Implementation) -> CommandResult:
        """Convert a failure to a printable result. Its JSON has the field `error`, and the fields
        from the command's `failed_fields`.
        """
        fields: JsonObject = {}
        if failed.words and code:
            command = locate(self.context.command_tree, failed.words).node.commands()[0]
            fields = _code_of(command, code).failed_fields(failed)

        message = for_command(failed.message)
        fields["error"] = message
        if failed.request_id is not None:
            fields["request_id"] = failed.request_id
        return CommandResult(None, [fields], failed.status, message)

    def _tell_replacement(self, result: CommandResult | FailedCommand) -> None:
        """If another cluster has replaced the shell's cluster, tell the user and switch to it."""
        message = replacement(self.context.client, result)
        if message is not None:
            self.output.note(message)
            self._epoch = None

    def _note_own_recovery(self, result: CommandResult) -> None:
        # The result of `recover` tells the new epoch already.
        if result.status is ExitStatus.DONE:
            self._epoch = None

    def _tell_recovery(self) -> None:
        """Print a note if the cluster's recovery epoch has risen since the last check."""
        epoch = self.context.client.epoch
        if epoch is not None and self._epoch is not None and epoch > self._epoch:
            self.output.note(
                f"the cluster was recovered: epoch {epoch}. Writes from before the recovery may be"
                " lost. Check your important keys."
            )
        if epoch is not None:
            self._epoch = epoch

    def _parsed(self, typed: str) -> CommandCall | HelpWanted | FailedCommand | None:
        """Parse a line into a command, a request for help, or a usage error. Returns None for an
        empty line.
        """
        if self.line.problem is not None:
            message = f"the line was not run: {self.line.problem}"
            return FailedCommand(message, ExitStatus.WRONG_USAGE)

        # Words that the user's own shell has split are not split again, unless the line changed.
        line: str | Words = typed
        if self.line.words and typed == self.line.text:
            line = self.line.words

        try:
            parsed = parse(self.context.command_tree, line)
            if isinstance(parsed, CommandCall):
                self._warn_of_quotes(parsed, line)
        except WrongUsage as error:
            message = self._usage_message(error, line)
            return FailedCommand(
                message, ExitStatus.WRONG_USAGE, error.words, error.values, as_json=error.as_json
            )
        return parsed

    def _usage_message(self, error: WrongUsage, line: str | Words) -> str:
        """Return the text of a usage error, with its likely cause if the line shows one."""
        root = self.context.command_tree
        if isinstance(line, str):
            from raftudp_shell.parsing.operators import about_operator

            if message := about_operator(root, line, self.context.in_terminal()):
                return message
            text = line
            advice = advice_for_spaces(root, error, line)
        else:  # the user's own shell has split the line, and has handled operators such as `|`
            text = " ".join(word.text for word in line.words)
            advice = advice_for_spaces(root, error, None)

        cause = unusual_characters(text) or advice
        return str(error) if cause is None else f"{error}{cause}"

    def _warn_of_quotes(self, call: CommandCall, line: str | Words) -> None:
        warning = self._check_quotes(call, line)
        if not warning:
            return

        if self.line.place:
            warning = f"{self.line.place}: {warning}"
        self.output.note(warning)

    def _check_quotes(self, call: CommandCall, line: str | Words) -> str | None:
        if isinstance(line, str):
            return check_quotes(call, line)
        # The user's shell has split these words, but the parts of a transaction are split again.
        return check_quotes(call, " ".join(word.raw for word in line.words), self.context.to_copy)

    def _helped(self, wanted: HelpWanted) -> CommandResult | FailedCommand:
        try:
            from raftudp_shell.running.commands.help import at

            return at(self.context, wanted)
        except WrongUsage as error:
            return FailedCommand(str(error), ExitStatus.WRONG_USAGE, error.words, error.values)
        except (KeyboardInterrupt, Ended) as interruption:
            self._note_interruption(interruption)
            return FailedCommand("interrupted", ExitStatus.FAILED)

    def _called(self, call: CommandCall, code: Implementation) -> CommandResult | FailedCommand:
        """Call the command's function. An error or an interruption is returned, and not raised."""
        words = " ".join(call.command.words)
        chosen = _code_of(call.command, code)
        context = self.context._replace(
            words=call.command.words,
            is_terminal=self.output.is_terminal,
            shows_routine=self.output.shows_routine,
            awaiting_input=self.output.awaiting_input,
        )
        if call.as_json:  # for a program, which answers no question
            context = context._replace(ask=None, take_screen=None)

        try:
            with self.output.progress(
                f"waiting for an answer to '{words}' (Ctrl-C interrupts it)",
                lambda: self._reason_to_wait(call),
            ):
                return chosen.run(context, *call.values, **call.keywords)
        except InputInterrupted as interruption:
            self._note_interruption(interruption.__cause__)
            text = f"'{words}' was interrupted while it read its input; nothing was sent"
            return self._failed(call, text, ExitStatus.FAILED)
        except (KeyboardInterrupt, Ended) as interruption:
            self._note_interruption(interruption)
            has_end = any(option.sets_end for option in call.given_options)
            if call.command.is_endless and not has_end:
                return CommandResult()  # Ctrl-C is its normal end
            return self._interrupted(call, chosen)
        except OutcomeUnknown as error:
            text = self._text_of(error)
            return self._failed(call, text, ExitStatus.UNKNOWN, error.request_id or None)
        except RaftudpError as error:
            text = with_deleted_directory(self._text_of(error), error)
            return self._failed(call, text, ExitStatus.FAILED)
        except WrongUsage as error:
            text = with_deleted_directory(str(error), error)
            return self._failed(call, text, ExitStatus.WRONG_USAGE)
        except Exception as error:  # one line for the user, and the shell continues
            self.output.show_traceback()
            text = (
                f"'{words}' failed because of a bug in raftudp ({type(error).__name__}: {error})."
                f" The environment variable {TRACEBACK_VARIABLE}=1 shows the traceback for a report"
            )
            if isinstance(error, MemoryError):
                text = f"'{words}' failed: this process has too little memory. Check `ulimit -v`"
            status = ExitStatus.UNKNOWN if call.command.changes_state else ExitStatus.FAILED
            return self._failed(call, text, status)

    def _reason_to_wait(self, call: CommandCall) -> str | None:
        if call.command.starts_or_stops:
            return None

        from raftudp_shell.running.commands.why import reason_to_wait

        return reason_to_wait(self.context)

    def _text_of(self, error: RaftudpError) -> str:
        from raftudp_shell.running.commands.why import error_text

        return error_text(self.context, error)

    def _note_interruption(self, interruption: BaseException | None) -> None:
        self.was_interrupted = True
        self.is_ended = isinstance(interruption, Ended)

    def _interrupted(self, call: CommandCall, code: CommandCode) -> FailedCommand:
        words = " ".join(call.command.words)
        check = code.command_to_check(call) if call.command.changes_state else None
        if check is None:
            return self._failed(
                call, f"'{words}' was interrupted; it changes nothing", ExitStatus.FAILED
            )
        return self._failed(
            call,
            f"'{words}' was interrupted, and its outcome is unknown: it may have been done, or may"
            f" still be done. To check, run: {self.context.to_copy(check)}",
            ExitStatus.UNKNOWN,
        )

    def _failed(
        self, call: CommandCall, message: str, status: ExitStatus, request_id: str | None = None
    ) -> FailedCommand:
        """The result of a failed command, with the fields for JSON."""
        values = []
        for value, argument in zip(call.values, call.command.arguments, strict=False):
            if argument.kind is ArgumentKind.SERVER:
                values.append(self.context.servers.full_name(value))
            else:
                values.append(value)
        return FailedCommand(message, status, call.command.full_words, tuple(values), request_id)


def prints_data(call: CommandCall) -> bool:
    """Whether a command prints data for programs even without `--json`."""
    if call.command.words == EXPORT.words:
        return call.options.get(TO_FILE.keyword, STANDARD_INPUT) == STANDARD_INPUT
    return any(option.prints_data for option in call.given_options)


def _code_of(command: ShellCommand, code: Implementation) -> CommandCode:
    if isinstance(code, CommandCode):
        return code
    subcommand = command.words[1] if len(command.words) > 1 else None
    return code[subcommand]
