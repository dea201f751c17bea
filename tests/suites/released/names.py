"""The commands of this version, with their options and environment variables."""

import re
from collections.abc import Iterator
from pathlib import Path

import click

import raftudp
import raftudp_shell
from raftudp.cli.main import main
from raftudp_shell.parsing.arguments import Node
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.program.shell_program import main as shell


def commands(name: str, command: click.Command) -> Iterator[tuple[str, click.Command]]:
    """A command and all those below it, with their complete names."""
    yield name, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for word in command.list_commands(context):
            below = command.get_command(context, word)
            assert below is not None
            yield from commands(f"{name} {word}", below)


COMMANDS = dict([*commands("raftudp", main), *commands("raftudp-shell", shell)])
GROUPS = {name for name, command in COMMANDS.items() if isinstance(command, click.Group)}


def _shell_commands(name: str, node: Node) -> Iterator[tuple[str, set[str]]]:
    options = node.command.options if node.command else ()
    yield name, {"--escapes", *(option.name for option in options)}

    synonyms = {word: node.children[meant] for word, meant in node.synonyms.items()}
    for word, child in (synonyms | node.unlisted | node.children).items():
        yield from _shell_commands(f"{name} {word}", child)


def options_by_command() -> dict[str, set[str]]:
    """The shell's commands are there as subcommands of `raftudp`, with the options of the shell."""
    found = {
        name: {
            "--help",
            *(flag for one in command.params for flag in one.opts + one.secondary_opts),
        }
        for name, command in COMMANDS.items()
    }

    for name, options in _shell_commands("raftudp", command_tree(with_start=True)):
        found[name] = found.get(name, set()) | options | found["raftudp shell"]

    return found


def variables() -> set[str]:
    """Those of the options, and those that the source names in a string of their own."""
    found = {one.envvar for command in COMMANDS.values() for one in command.params if one.envvar}

    for package in (raftudp, raftudp_shell):
        for path in Path(package.__path__[0]).rglob("*.py"):
            found.update(re.findall(r'"(RAFTUDP_\w*[A-Z])"', path.read_text()))

    return found
