"""The names and signatures that this version offers.

At a release, `python -m tests.suites.released.names` adds them to the records.
"""

from __future__ import annotations

import ast
import asyncio
import inspect
import json
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import click

import raftudp
import raftudp_shell
from raftudp.cli.main import main
from raftudp.core.consensus.trace import Action
from raftudp.formats.wire.all_decoders import ANSWERS, MESSAGES, REQUESTS
from raftudp.server.runtime.log.telemetry import snake_case
from raftudp.server.runtime.status import health
from raftudp.simulation.planted_bugs.all_bugs import (
    EARLIER_NAMES,
    all_planted_bugs,
    find_planted_bug,
)
from raftudp_shell.parsing.arguments import Node
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.program.shell_program import main as shell
from raftudp_shell.shell import Shell

RECORD = Path(__file__).with_name("released_names.json")
SIGNATURES = RECORD.with_name("released_signatures.json")
PUBLIC = {name: getattr(raftudp, name) for name in raftudp.__all__}
PUBLIC["raftudp_shell.shell.Shell"] = Shell
PROTOCOLS = re.compile("__(init|new|a?(enter|exit|iter|next)|bool|len|getitem)__")
MADE_BY_CLIENTS = re.compile(r"(Async)?(Held|Lease|Lock|Mirror|Watch)\.__init__")
"""Programs get these objects from a client. Their constructors take internal ones."""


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


def all_options() -> Iterator[str]:
    """The options of all programs, their choices, and their environment variables."""
    for name, command in COMMANDS.items():
        for option in command.params:
            if isinstance(option, click.Option):
                yield from (f"{name} {flag}" for flag in option.opts + option.secondary_opts)
                for choice in getattr(option.type, "choices", ()):
                    yield f"{name} {option.opts[0]}={choice}"
                variables = option.envvar or ()
                for variable in (variables,) if isinstance(variables, str) else variables:
                    yield from (variable, f"{name} ${variable}")


def variables_in_source() -> Iterator[str]:
    """Also the environment variables that no option has."""
    for package in (raftudp, raftudp_shell):
        for path in Path(package.__path__[0]).rglob("*.py"):
            yield from re.findall(r'"(RAFTUDP_\w*[A-Z])"', path.read_text())


def members() -> Iterator[tuple[str, object]]:
    """The exported objects, and what their classes offer."""
    for name, exported in PUBLIC.items():
        yield name, exported
        for base in reversed(getattr(exported, "__mro__", ())):
            if base.__module__.startswith("raftudp"):
                for member in (*vars(base), *inspect.get_annotations(base)):
                    if not member.startswith("_") or PROTOCOLS.fullmatch(member):
                        yield f"{name}.{member}", getattr(exported, member, None)


def tuples() -> Iterator[str]:
    """Each exported tuple with all its fields. Programs unpack them, so none can be added."""
    for name, member in members():
        if fields := getattr(member, "_fields", ()):
            yield f"{name}({', '.join(fields)})"


def bases() -> Iterator[str]:
    """What `except` and `isinstance` find for each exported class."""
    for name, exported in PUBLIC.items():
        for base in getattr(exported, "__mro__", ())[1:-1]:
            if base.__name__ in PUBLIC or base.__module__ in ("builtins", "cmd"):
                yield f"{name}({base.__name__})"


def parameters(function: Callable[..., object]) -> list[str]:
    """Each has its position, unless it is only a keyword, and its default: `2:ttl=None`."""
    # In Python 3.11, only asyncio knows a plain function that is marked as returning a coroutine.
    asked = inspect if sys.version_info >= (3, 12) else asyncio
    found = ["async"] if asked.iscoroutinefunction(function) else []
    for position, one in enumerate(inspect.signature(function).parameters.values()):
        if one.kind in (one.VAR_POSITIONAL, one.VAR_KEYWORD):
            found.append("*=" if one.kind is one.VAR_POSITIONAL else "**=")
            continue
        text = one.name if one.kind is one.KEYWORD_ONLY else f"{position}:{one.name}"
        if one.default is not one.empty:
            is_plain = one.default is None or type(one.default) in (bool, int, float, str, bytes)
            text += f"={one.default!r}" if is_plain else "=..."
        found.append(text)
    return found


def signatures() -> dict[str, list[str]]:
    """The parameters of the exported functions, methods and constructors."""
    found = {}
    for name, member in members():
        if inspect.isfunction(member) or inspect.ismethod(member):
            # `typing` gives protocols a constructor.
            if member.__module__ != "typing" and not MADE_BY_CLIENTS.fullmatch(name):
                found[name] = parameters(member)
    return found


def shell_commands(node: Node) -> Iterator[str]:
    """The complete commands of the shell, and their options."""
    if node.command is not None:
        name = " ".join(node.path)
        yield name
        yield from (f"{name} {option.name}" for option in node.command.options)
    for child in node.children.values():
        yield from shell_commands(child)


def log_events() -> Iterator[str]:
    """The log events whose names occur literally in the runtime."""
    for path in Path(raftudp.__file__).parent.glob("server/runtime/**/*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call):
                called = ast.unparse(node.func).rpartition(".")[2]
                if called in {"log_event", "_log_limited", "NewsLine"} and len(node.args) > 1:
                    event = node.args[1]
                    if isinstance(event, ast.Constant):
                        yield event.value


def message_labels() -> Iterator[str]:
    """The labels of messages in metrics."""
    for table in (MESSAGES, REQUESTS, ANSWERS):
        yield from (health.message_label(kind) for kind, _ in table.values())


CURRENT: dict[str, set[str]] = {
    "exports": set(PUBLIC),
    "members": {name for name, _ in members() if name not in PUBLIC},
    "tuples": set(tuples()),
    "bases": set(bases()),
    "commands": set(COMMANDS),
    "variables": set(variables_in_source()),
    "options": set(all_options()),
    "shell_commands": set(shell_commands(command_tree(with_start=True))),
    "metrics": set(health.DESCRIPTIONS),
    "message_labels": set(message_labels()),
    "roles": set(health.ROLES),
    "states": set(health.STATES),
    "log_events": set(log_events()),
    "trace_events": {snake_case(action) for action in Action},
    "planted_bugs": {plant.name for plant in all_planted_bugs()}
    | set(filter(find_planted_bug, EARLIER_NAMES)),
}


def record() -> None:
    """Add the names of this version to those of earlier releases."""
    known = json.loads(RECORD.read_text())
    names = {kind: sorted({*known.get(kind, ()), *found}) for kind, found in CURRENT.items()}
    RECORD.write_text(json.dumps(names, indent=2) + "\n")
    lines = (f'  "{name}": {json.dumps(one)}' for name, one in sorted(signatures().items()))
    SIGNATURES.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    record()
