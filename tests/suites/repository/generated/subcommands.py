"""The subcommands of `raftudp`, from their help texts.

The formatting of click is not used, because it differs between its versions.
"""

from __future__ import annotations

import inspect
import re
from collections import defaultdict
from collections.abc import Iterator

import click

from raftudp.cli.lease_run import lease_run
from raftudp.cli.main import COMMANDS, main
from raftudp.common.program import json_option, key_file_option, some_servers_option, together
from tests.suites.repository.generated import ROOT, table

PAGE = ROOT / "raftudp/docs/reference/commands.md"
SETTINGS = ROOT / "raftudp/docs/reference/settings.md"
SECTIONS = {
    "Use a cluster": ("up", "shell", "lock", "lease run", "completion"),
    "Run replicas and gateways": ("keygen", "serve", "setup", "http", "etcd", "access"),
    "Administer a cluster": (
        *("init", "recover", "backup", "offsite-backup", "expect-backups"),
        *("restore", "inspect", "skip", "logs"),
    ),
    "Test and measure": ("benchmark", "simulate", "timeline"),
    "Helpers on Kubernetes": ("sync-secrets", "disruption-budget"),
}
HEADER = ("option", "meaning", "variable")
Row = tuple[str, str, str]


def command_named(name: str) -> click.Command:
    return lease_run if name == "lease run" else main.get_command(click.Context(main), name)


def link(name: str) -> str:
    return f"[`{name}`](#raftudp-{name.replace(' ', '-')})"


def markdown(text: str) -> str:
    """A help text with its options and variables as code."""
    code = r"`[^`]*`|(?<![\w-])--?[a-z][\w-]*|\b[A-Z]+_[A-Z_]+\b"
    return re.sub(code, lambda found: f"`{found[0].strip('`')}`", inspect.cleandoc(text))


def value_name(parameter: click.Parameter) -> str:
    if parameter.metavar:
        return parameter.metavar
    if isinstance(parameter.type, click.Choice):
        return "|".join(parameter.type.choices)
    if isinstance(parameter, click.Argument):
        return parameter.name.upper() + ("..." if parameter.nargs < 0 else "")
    return "N" if parameter.type.name.endswith("range") else parameter.type.name.upper()


def row(option: click.Option) -> Row:
    usage = ", ".join(option.opts) + ("" if option.is_flag else f" {value_name(option)}")
    text = re.sub(r"\[default: (.*)\]", r"Default: \1.", option.help)
    text = text.replace("[required]", "Required.") + (" Required." if option.required else "")
    if getattr(option.type, "max", None):
        low = "Up" if option.type.min_open else f"From {option.type.min:.10g}"
        text += f" {low} to {option.type.max:.10g}."
    if option.show_default and option.default is not None:
        text += f" Default: `{str(option.default).removesuffix('.0')}`."
    return f"`{usage}`", markdown(text), f"`{option.envvar}`" if option.envvar else ""


def rows(command: click.Command) -> dict[str, Row]:
    options = [one for one in command.params if isinstance(one, click.Option) and not one.hidden]
    return {option.opts[0]: row(option) for option in options}


def described(name: str, command: click.Command, places: dict[Row, str]) -> Iterator[str]:
    """The paragraphs on one command. `places` says where earlier options are, and gets its own."""
    yield f"### raftudp {name}"
    if arguments := [one for one in command.params if isinstance(one, click.Argument)]:
        names = [
            value_name(one) if one.required or one.metavar else f"[{value_name(one)}]"
            for one in arguments
        ]
        yield f"`raftudp {name} [OPTIONS] {' '.join(names)}`"
    yield markdown(command.help)
    if name == "serve":
        yield f"Its options are the [settings of a replica]({SETTINGS.name})."
        return
    own, shared = [], defaultdict(list)
    for option, cells in rows(command).items():
        if cells in places:
            shared[places[cells]].append(f"`{option}`")
        else:
            own.append(cells)
            places[cells] = f"As for {link(name)}"
    if own:
        columns = 3 if any(variable for *_, variable in own) else 2
        yield table(HEADER[:columns], (cells[:columns] for cells in own))
    if shared:
        yield "\n".join(f"{place}: {', '.join(options)}." for place, options in shared.items())
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from described(f"{name} {word}", subcommand, places)


def parts() -> dict[str, str]:
    missing = set(COMMANDS).difference(*SECTIONS.values())
    assert not missing, f"add {missing} to SECTIONS"
    add_common_options = together(json_option, key_file_option, some_servers_option)
    common = rows(add_common_options(click.Command("common"))).values()
    places = dict.fromkeys(common, "[Common options](#common-options)")
    overview, paragraphs = [], []
    for title, names in SECTIONS.items():
        paragraphs.append(f"## {title}")
        for name in names:
            command = command_named(name)
            first_sentence = re.split(r"[.:;](?:\s|$)", markdown(command.help))[0]
            overview.append((link(name), first_sentence))
            paragraphs += described(name, command, places)
    return {
        "overview": table(("command", "purpose"), overview),
        "common options": table(HEADER, common),
        "commands": "\n\n".join(paragraphs),
    }
