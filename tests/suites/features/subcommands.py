"""Finds a subcommand of `raftudp` by its name."""

import click

from raftudp.cli.main import main


def subcommand(name: str) -> click.Command:
    command = main.get_command(click.Context(main), name)
    assert command is not None
    return command
