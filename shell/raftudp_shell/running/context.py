"""What a command gets (`CommandContext`) and declares (`CommandCode`), and the confirmation of
risky commands.
"""

import shlex
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, NamedTuple

from raftudp.client.calls import TIMEOUT_S
from raftudp.client.client_base import settings_of
from raftudp.diagnosis.places import NOWHERE, Places, Prompt
from raftudp.errors import NotDone
from raftudp_shell.parsing.arguments import YES, CommandCall, Node, WrongUsage
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.words import split
from raftudp_shell.printing.command_results import CommandResult, FailedCommand, LongResult
from raftudp_shell.printing.output import PIPE_WIDTH, Output
from raftudp_shell.printing.questions import Question
from raftudp_shell.running.lookups import Lookups
from raftudp_shell.running.servers import Servers
from raftudp_shell.running.value_files import AwaitingInput, ReadInput, ReleaseTerminal

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client
    from raftudp.client.inspection.json_fields import JsonObject
    from raftudp.operations.local.controls import Controls
    from raftudp.operations.local.process_manager import ProcessManager
    from raftudp_shell.printing.screen import Screen

_SHORT_FORMS = ("y", "ye")
_REFUSALS = ("", "n", "no")
_CONFIRMATION = Question("type yes to continue: ", "yes", *_SHORT_FORMS)
_WHOLE_WORD = Question("type the whole word yes, or press Enter to cancel: ", "yes")


def _say_nothing(_line: object) -> None:
    """Does nothing."""


class CommandContext(NamedTuple):
    """The context of all commands: the cluster, and the way to talk to the user."""

    command_tree: Node
    client: Client
    servers: Servers
    lookups: Lookups
    processes: ProcessManager | None = None
    """The manager of the replicas' processes under `raftudp up`; None elsewhere."""
    places: Places = NOWHERE
    say: Callable[[str], None] = _say_nothing
    """The function that prints a note on standard error at once, before the command's result."""
    ask: Callable[[Question], str] | None = None
    """The function that asks the user a question and returns the answer. None if no question can be
    asked, as in a script or with `--json`.
    """
    read_input: ReadInput | None = None
    """The function that returns standard input as a binary stream, for the file name `-`. None if
    standard input is not available, because commands are read from it.
    """
    show: Callable[[CommandResult | LongResult], None] = _say_nothing
    """The function with which a command prints a result before it returns."""
    take_screen: Callable[[], AbstractContextManager[Screen]] | None = None
    """A function that returns a context manager, which provides the whole terminal as a `Screen`.
    None without a terminal, or with `--json`.
    """
    width: Callable[[], int] = lambda: PIPE_WIDTH
    """The function that returns the width of the output in characters, for laying out tables."""
    is_terminal: bool = False
    """Whether results are printed at a terminal."""
    timeout_s: float = TIMEOUT_S
    """How long a command waits for each answer from the cluster, in seconds (--timeout)."""
    program: Sequence[str] = ()
    """The program name and connection options to put before a suggested command, if the user ran
    `raftudp COMMAND`. Empty if commands are suggested as they are typed at the prompt.
    """
    words: tuple[str, ...] = ()
    """The name of the running command as the user chose it: `get` or `submit read`."""
    controls: Controls | None = None
    """The object that kills, pauses and cuts off servers under `raftudp up`; None elsewhere. The
    live web page of `raftudp up` uses the same object.
    """
    shows_routine: bool = True
    """Whether the command may print notes that are not warnings: see `Output.shows_routine`."""
    release_terminal: ReleaseTerminal = nullcontext
    awaiting_input: AwaitingInput = nullcontext
    """The function that hides the progress message while a pipe or a terminal is read."""

    def with_client(self, client: Client) -> CommandContext:
        """Return a copy of this context that uses `client`, with that client's settings and without
        the server names learned so far.
        """
        servers = Servers(client, {}, None)
        places, timeout_s = settings_of(client)
        if self.places.prompt is Prompt.SHELL:
            places = places._replace(prompt=Prompt.SHELL, programs=self.places.programs)
        return self._replace(
            client=client,
            servers=servers,
            lookups=Lookups(client, servers),
            places=places,
            timeout_s=timeout_s,
        )

    def in_terminal(self) -> str:
        """Return the `raftudp` invocation, with options, that reaches this cluster from another
        terminal.
        """
        from raftudp.diagnosis.commands import kubectl_command

        places = self.places
        if places.known_in_pod is not None:
            return kubectl_command(places.namespace, "exec", "-i", places.pod, "--", "raftudp")

        program = "raftudp" if places.programs is None else f"{places.programs}/raftudp"
        words = [program]
        if places.servers_option:
            words += ["--servers", places.servers_option]
            if places.key_file is not None:
                words += ["--key-file", places.key_file]
        return shlex.join(words)

    def to_copy(self, line: str) -> str:
        """Format the shell command `line` as a suggestion that the user can copy. If the user ran
        `raftudp COMMAND`, the program name and connection options are put before it. Otherwise it
        is unchanged.
        """
        if not self.program:
            return line

        texts = [word.text for word in split(line).words]
        return shlex.join([*self.program, *texts])

    def confirm(self, warning: str, command: str | None, *, is_given: bool) -> None:
        """Show `warning`, and raise an error unless the user confirms.

        Nothing is shown or asked if `is_given` says that the user gave --yes. If no question can be
        asked, the error offers `command` with --yes or, if `command` is None, says to add that
        option.
        """
        if is_given:
            return

        offered = None if command is None else self.to_copy(command)
        require_confirmation(warning, self.say, self.ask, offered)


class CommandCode(NamedTuple):
    """The functions that implement one command."""

    run: Callable[..., CommandResult]
    """Runs the command. It gets the `CommandContext`, the arguments, and the given options as
    keywords; a flag is a `bool`. It can raise `RaftudpError` and `WrongUsage`.
    """
    failed_fields: Callable[[FailedCommand], JsonObject] = lambda _failed: {}
    """Returns the JSON fields after an error, besides `error` itself."""
    command_to_check: Callable[[CommandCall], str | None] = lambda _call: "status"
    """Returns the command that shows the outcome of an interrupted change, or None if the call
    changes nothing.
    """


def context_of(
    client: Client, output: Output, servers: Servers | None = None, *, with_start: bool = False
) -> CommandContext:
    """Create a non-interactive `CommandContext` for a client. `with_start` adds the commands of
    `raftudp up`.
    """
    servers = servers or Servers(client, {}, None)
    return CommandContext(
        command_tree(with_start=with_start),
        client,
        servers,
        Lookups(client, servers),
        say=output.note,
        show=output.show,
        width=output.width,
    )


def require_confirmation(
    warning: str,
    say: Callable[[str], None],
    ask: Callable[[Question], str] | None,
    command: str | None = None,
) -> None:
    """Show the warning, and raise an error unless the user types yes."""
    if ask is None:
        how = f" with the command:\n{command} {YES}" if command else f", add {YES} to the command"
        raise WrongUsage(
            f"{warning}\nNothing was changed: no confirmation can be typed here. To confirm it{how}"
        )

    say(warning)
    answer = ask(_CONFIRMATION).strip().lower()
    if answer in _SHORT_FORMS:
        answer = ask(_WHOLE_WORD).strip().lower()

    if answer in _REFUSALS:
        raise NotDone("nothing was changed")
    if not _WHOLE_WORD.accepts(answer):
        raise NotDone("nothing was changed: only the answer 'yes' confirms it")
