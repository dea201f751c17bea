"""The command `raftudp`, and the list of its subcommands."""

import os
import sys
from difflib import get_close_matches
from importlib import import_module
from typing import Final, NamedTuple, NoReturn

import click

from raftudp.cli.misspelt_settings import misspelt_settings
from raftudp.common.program import SETTINGS, run
from raftudp.common.start import loading, start_collecting
from raftudp.common.working_directory import is_due_to_deleted_directory
from raftudp.version import __version__
from raftudp_shell.parsing.arguments import HELP_WORD
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.other_tools import about_other_tool


class Subcommand(NamedTuple):
    """What `raftudp` knows about a subcommand without importing it."""

    place: str
    """The click command, as `MODULE:NAME`."""
    summary: str
    """The subcommand's line in `raftudp --help`, which would be slow if it imported them all."""
    tells_misspelt_settings: bool = False
    """Whether the subcommand warns of misspelt environment variables in its own way. `serve` writes
    to its log, and `backup` must keep the warnings out of its data.
    """


COMMANDS: Final = {
    "access": Subcommand(
        "raftudp.cli.access:access", "Manage tokens and users, for HTTP and for etcd's API."
    ),
    "backup": Subcommand(
        "raftudp.cli.backup:backup_command",
        "Save the data of a cluster to a file.",
        tells_misspelt_settings=True,
    ),
    "benchmark": Subcommand(
        "raftudp.cli.benchmark:benchmark", "Measure how fast a running cluster is."
    ),
    "completion": Subcommand(
        "raftudp.cli.completion:completion", "Print a script that completes commands and keys."
    ),
    "disruption-budget": Subcommand(
        "raftudp.cli.disruption_budget:disruption_budget",
        "Create the disruption budget of a cluster on Kubernetes.",
    ),
    "etcd": Subcommand(
        "raftudp.cli.etcd:etcd", "Serve etcd's v3 API, for programs that were written for etcd."
    ),
    "http": Subcommand(
        "raftudp.cli.http:http", "Run an HTTP gateway, for browsers and other languages."
    ),
    "init": Subcommand("raftudp.cli.init:init", "Create a cluster."),
    "inspect": Subcommand(
        "raftudp.cli.inspect:inspect_command", "Show and check a data directory or a backup."
    ),
    "keygen": Subcommand("raftudp.cli.keygen:keygen", "Create the key of a cluster."),
    "lock": Subcommand("raftudp.cli.lock:lock_command", "Run a command while holding a lock."),
    "logs": Subcommand(
        "raftudp.cli.logs:logs", "Print the logs of servers as one text, in order of time."
    ),
    "offsite-backup": Subcommand(
        "raftudp.cli.offsite_backup:offsite_backup", "Make a backup, and upload it with restic."
    ),
    "expect-backups": Subcommand(
        "raftudp.cli.expect_backups:expect_backups", "Record that a regular backup job is set up."
    ),
    "recover": Subcommand(
        "raftudp.cli.recover:recover", "Continue with one replica's data after a lost quorum."
    ),
    "restore": Subcommand("raftudp.cli.restore:restore_command", "Load a backup into a cluster."),
    "rotate-backups": Subcommand(
        "raftudp.cli.rotate_backups:rotate_backups", "Delete the old files of a nightly backup job."
    ),
    "serve": Subcommand(
        "raftudp.cli.serve:serve",
        "Run one replica, until SIGTERM or Ctrl-C stops it.",
        tells_misspelt_settings=True,
    ),
    "setup": Subcommand("raftudp.cli.setup:setup", "Set up a replica as a service of systemd."),
    "shell": Subcommand(
        "raftudp_shell.program.shell_program:main", "Open the shell on a running cluster."
    ),
    "simulate": Subcommand(
        "raftudp.cli.simulate:simulate", "Test simulated clusters under faults."
    ),
    "skip": Subcommand(
        "raftudp.cli.skip:skip", "Skip a command that your state machine has no memory for."
    ),
    "sync-secrets": Subcommand(
        "raftudp.cli.sync_secrets:sync_secrets",
        "Keep the Secrets for clients on Kubernetes up to date.",
    ),
    "timeline": Subcommand(
        "raftudp.cli.timeline:timeline", "Show elections and failures as a web page, from the logs."
    ),
    "up": Subcommand("raftudp.cli.up:up", "Start a cluster on this machine and open the shell."),
}

TASKS: Final = {
    "Get started": ("up", "shell", "help", "completion"),
    "Use keys and locks": ("get", "put", "del", "ls", "watch", "export", "import", "lock"),
    "Check a cluster": ("status", "why", "logs", "timeline"),
    "Run replicas and gateways": ("setup", "keygen", "serve", "init", "http", "etcd", "access"),
    "Back up and repair": ("backup", "offsite-backup", "restore", "recover", "inspect", "skip"),
    "Test and measure": ("benchmark", "simulate"),
    "Called by the manifests": (
        "expect-backups",
        "rotate-backups",
        "sync-secrets",
        "disruption-budget",
    ),
}
"""Maps each section heading of `raftudp --help` to the commands listed under it. Names that are not
in `COMMANDS` are commands of the shell.
"""


class Commands(click.Group):
    """A click group that imports subcommands on demand, so that a replica does not load the
    simulator.
    """

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002  # click's signature
        """The names of the subcommands."""
        return sorted(COMMANDS)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002  # likewise
        """List the subcommands and the most used commands of the shell, by task."""
        for task, names in TASKS.items():
            with formatter.section(task):
                formatter.write_dl([(name, self._summary(name)) for name in names])

    def _summary(self, name: str) -> str:
        if name in COMMANDS:
            return COMMANDS[name].summary
        if name == HELP_WORD:
            return "List all commands of the shell."
        text = command_tree(with_start=False).children[name].commands()[0].help
        return f"{text[0].upper()}{text[1:]}."

    def invoke(self, ctx: click.Context) -> object:
        """Run the subcommand. An error that a deleted working directory has caused says so."""
        try:
            return super().invoke(ctx)
        except click.ClickException as error:
            if not is_due_to_deleted_directory(error):
                raise

            # click's own exit has no link to the error, in which `run_guarded` finds the cause.
            error.show()
            sys.exit(error.exit_code)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Return the subcommand and its arguments. For a misspelt name, the error suggests a
        similar command.
        """
        if args[0] not in COMMANDS and not args[0].startswith("-") and not ctx.resilient_parsing:
            root = command_tree(with_start=False)
            near = get_close_matches(args[0], [*COMMANDS, *root.children], n=1)
            if other := about_other_tool(args, root.children):
                ctx.fail(other)
            if near:
                ctx.fail(f"{args[0]!r} is unknown. Did you mean {near[0]!r}?")
        return super().resolve_command(ctx, args)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:  # noqa: ARG002  # likewise
        """The subcommand of that name; None if there is none."""
        if cmd_name not in COMMANDS:
            return None
        module, _, attribute = COMMANDS[cmd_name].place.partition(":")
        with loading():
            command = getattr(import_module(module), attribute)
        assert isinstance(command, click.Command)
        command.short_help = COMMANDS[cmd_name].summary
        return command


@click.group(cls=Commands, context_settings=SETTINGS)
@click.version_option(__version__, prog_name="raftudp")
@click.pass_context
def main(context: click.Context) -> None:
    """A replicated key/value store: Raft over UDP.

    To try it, run `raftudp up`: it starts a cluster on this machine and opens a shell. `raftudp
    COMMAND --help` explains a command.
    """
    start_collecting()

    name = context.invoked_subcommand
    assert name is not None, "click calls this function only for a subcommand"
    if not COMMANDS[name].tells_misspelt_settings:
        for warning in misspelt_settings(os.environ):
            click.echo(f"Warning: {warning}", err=True)


def program() -> NoReturn:
    """Run the program `raftudp`."""
    run(main, "raftudp")
