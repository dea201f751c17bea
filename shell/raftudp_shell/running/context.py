"""What every command gets to work with."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, NamedTuple

from raftudp.client.calls import TIMEOUT_S
from raftudp.client.client_base import settings_of
from raftudp.diagnosis.places import NOWHERE, Places, Prompt
from raftudp.errors import NotDone
from raftudp_shell.parsing.arguments import YES, Node, WrongUsage
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.words import split
from raftudp_shell.printing.command_results import CommandResult, LongResult
from raftudp_shell.printing.output import PIPE_WIDTH, Output
from raftudp_shell.running.lookups import Lookups
from raftudp_shell.running.servers import Servers
from raftudp_shell.running.value_files import ReadInput, ReleaseTerminal

if TYPE_CHECKING:
    from raftudp.client.blocking_client import Client
    from raftudp.operations.local.controls import Controls
    from raftudp.operations.local.process_manager import ProcessManager
    from raftudp_shell.printing.screen import Screen

_CONFIRMATION = "type yes to continue: "
_WHOLE_WORD = "type the whole word yes, or press Enter to cancel: "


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
    """Prints a note before the result."""
    ask: Callable[[str], str] | None = None
    """Asks the user a question. None if there is no terminal."""
    read_input: ReadInput | None = None
    """Reads a value from standard input. None if standard input has the commands."""
    show: Callable[[CommandResult | LongResult], None] = _say_nothing
    """Prints a result while the command continues."""
    take_screen: Callable[[], AbstractContextManager[Screen]] | None = None
    """Takes over the terminal in a block. None if there is no terminal."""
    width: Callable[[], int] = lambda: PIPE_WIDTH
    """The number of columns for tables."""
    is_terminal: bool = False
    """Whether results are printed at a terminal."""
    timeout_s: float = TIMEOUT_S
    """How long to wait for each answer."""
    program: Sequence[str] = ()
    """The words `raftudp` and its connection options, if the command was given as arguments of that
    program. Otherwise it is empty.
    """
    words: tuple[str, ...] = ()
    """The name of the running command as the user chose it: `get` or `submit read`."""
    controls: Controls | None = None
    """The fault controls under `raftudp up`; None elsewhere. The live page uses the same object."""

    def with_client(self, client: Client) -> CommandContext:
        """The context for a program's own client. It knows nothing of an earlier cluster."""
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
        """`raftudp` and its options, as they reach this cluster from another terminal."""
        from raftudp.diagnosis.commands import kubectl_command

        places = self.places
        if places.known_in_pod is not None:
            return kubectl_command(places.namespace, "exec", "-i", places.pod, "--", "raftudp")
        words = ["raftudp" if places.programs is None else f"{places.programs}/raftudp"]
        if places.servers_option:
            words += ["--servers", places.servers_option]
            words += [] if places.key_file is None else ["--key-file", places.key_file]
        return shlex.join(words)

    release_terminal: ReleaseTerminal = nullcontext

    def to_copy(self, line: str) -> str:
        """Convert a shell line to the form that works where the user typed the running command."""
        if not self.program:
            return line
        return shlex.join([*self.program, *(word.text for word in split(line).words)])

    def confirm(self, warning: str, command: str | None, *, is_given: bool) -> None:
        """Ask the user whether to run `command` in spite of the warning. Raises an error if not.

        `is_given`: the user gave --yes, as scripts do. Without `command`, the error says to add it.
        """
        if not is_given:
            require_confirmation(warning, self.say, self.ask, command and self.to_copy(command))


def context_of(
    client: Client, output: Output, servers: Servers | None = None, *, with_start: bool = False
) -> CommandContext:
    """The context for a client, without a terminal. `with_start`: under `raftudp up`."""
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
    ask: Callable[[str], str] | None,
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
    if answer in ("y", "ye"):
        answer = ask(_WHOLE_WORD).strip().lower()
    if answer in ("", "n", "no"):
        raise NotDone("nothing was changed")
    if answer != "yes":
        raise NotDone("nothing was changed: only the answer 'yes' confirms it")
