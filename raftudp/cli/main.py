"""The command `raftudp`, and the list of its subcommands."""

from __future__ import annotations

import os
from difflib import get_close_matches
from importlib import import_module
from typing import Final, NoReturn

import click

from raftudp.cli.misspelt_settings import misspelt_settings
from raftudp.common.program import SETTINGS, run
from raftudp.common.start import loading, start_collecting
from raftudp.version import VERSION_MESSAGE, __version__
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.other_tools import about_other_tool

COMMANDS: Final = {
    "access": "raftudp.cli.access:access",
    "backup": "raftudp.cli.backup:backup_command",
    "benchmark": "raftudp.cli.benchmark:benchmark",
    "completion": "raftudp.cli.completion:completion",
    "disruption-budget": "raftudp.cli.disruption_budget:disruption_budget",
    "etcd": "raftudp.cli.etcd:etcd",
    "http": "raftudp.cli.http:http",
    "init": "raftudp.cli.init:init",
    "inspect": "raftudp.cli.inspect:inspect_command",
    "keygen": "raftudp.cli.keygen:keygen",
    "lock": "raftudp.cli.lock:lock_command",
    "logs": "raftudp.cli.logs:logs",
    "offsite-backup": "raftudp.cli.offsite_backup:offsite_backup",
    "expect-backups": "raftudp.cli.expect_backups:expect_backups",
    "recover": "raftudp.cli.recover:recover",
    "restore": "raftudp.cli.restore:restore_command",
    "serve": "raftudp.cli.serve:serve",
    "setup": "raftudp.cli.setup:setup",
    "shell": "raftudp_shell.program.shell_program:main",
    "simulate": "raftudp.cli.simulate:simulate",
    "skip": "raftudp.cli.skip:skip",
    "sync-secrets": "raftudp.cli.sync_secrets:sync_secrets",
    "timeline": "raftudp.cli.timeline:timeline",
    "up": "raftudp.cli.up:up",
}

TASKS: Final = {
    "Get started": ("up", "shell", "help", "completion"),
    "Use keys and locks": ("get", "put", "del", "ls", "watch", "export", "import", "lock"),
    "Check a cluster": ("status", "why", "logs", "timeline"),
    "Run replicas and gateways": ("setup", "keygen", "serve", "init", "http", "etcd", "access"),
    "Back up and repair": ("backup", "offsite-backup", "restore", "recover", "inspect", "skip"),
    "Test and measure": ("benchmark", "simulate"),
    "Called by the manifests": ("expect-backups", "sync-secrets", "disruption-budget"),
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

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the subcommands and the most used commands of the shell, by task."""
        for task, names in TASKS.items():
            width = formatter.width - max(map(len, names)) - 4  # the indent and the gap
            with formatter.section(task):
                formatter.write_dl([(name, self._summary(ctx, name, width)) for name in names])

    def _summary(self, ctx: click.Context, name: str, width: int) -> str:
        if command := self.get_command(ctx, name):
            return command.get_short_help_str(width)
        if name == "help":
            return "List all commands of the shell."
        text = command_tree(with_start=False).children[name].commands()[0].help
        return f"{text[0].upper()}{text[1:]}."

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
        module, _, attribute = COMMANDS[cmd_name].partition(":")
        with loading():
            command = getattr(import_module(module), attribute)
        assert isinstance(command, click.Command)
        return command


@click.group(cls=Commands, context_settings=SETTINGS)
@click.version_option(__version__, prog_name="raftudp", message=VERSION_MESSAGE)
@click.pass_context
def main(context: click.Context) -> None:
    """A replicated key/value store: Raft over UDP.

    To try it, run `raftudp up`: it starts a cluster on this machine and opens a shell. `raftudp
    COMMAND --help` explains a command.
    """
    start_collecting()
    if context.invoked_subcommand != "serve":  # `serve` writes these warnings to its log
        for warning in misspelt_settings(os.environ):
            click.echo(f"Warning: {warning}", err=True)


def program() -> NoReturn:
    """Run the program `raftudp`."""
    run(main, "raftudp")
