"""The subcommands of `raftudp`: the purpose and the synopsis of each. `--help` has the rest.

The formatting of click is not used, because it differs between its versions.
"""

import inspect
import re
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
        *("init", "recover", "backup", "offsite-backup", "expect-backups", "rotate-backups"),
        *("restore", "inspect", "skip", "logs"),
    ),
    "Test and measure": ("benchmark", "simulate", "timeline"),
    "Helpers on Kubernetes": ("sync-secrets", "disruption-budget"),
}
SYNOPSIS_COLUMNS = 100


def command_named(name: str) -> click.Command:
    return lease_run if name == "lease run" else main.get_command(click.Context(main), name)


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


def usage(option: click.Option) -> str:
    return "|".join(option.opts) + ("" if option.is_flag else f" {value_name(option)}")


def synopsis_items(command: click.Command) -> Iterator[str]:
    """The options, and then the arguments. Optional ones are in brackets."""
    for one in command.params:
        if isinstance(one, click.Option) and not one.hidden:
            is_required = one.required or "[required]" in one.help
            item = usage(one) if is_required else f"[{usage(one)}]"
            yield f"{item}..." if one.multiple else item
    for one in command.params:
        if isinstance(one, click.Argument):
            yield value_name(one) if one.required or one.metavar else f"[{value_name(one)}]"


def synopsis(name: str, command: click.Command) -> str:
    """A code block whose lines break only between options."""
    lines = [f"raftudp {name}"]
    for item in synopsis_items(command):
        if len(f"{lines[-1]} {item}") > SYNOPSIS_COLUMNS:
            lines.append(f"    {item}")
        else:
            lines[-1] += f" {item}"
    return "\n".join(("```text", *lines, "```"))


def described(name: str, command: click.Command) -> Iterator[str]:
    """The paragraphs on one command, and on its subcommands."""
    yield f"### raftudp {name}"
    yield markdown(command.help).partition("\n\n")[0]
    if name == "serve":
        yield f"Its options are the [settings of a replica]({SETTINGS.name})."
    elif isinstance(command, click.Group):
        for word, subcommand in command.commands.items():
            yield from described(f"{name} {word}", subcommand)
    else:
        yield synopsis(name, command)


def parts() -> dict[str, str]:
    missing = set(COMMANDS).difference(*SECTIONS.values())
    assert not missing, f"add {missing} to SECTIONS"
    add_common_options = together(json_option, key_file_option, some_servers_option)
    common = [
        (f"`{usage(option)}`", markdown(option.help), f"`{option.envvar}`")
        for option in add_common_options(click.Command("common")).params
    ]
    paragraphs = []
    for title, names in SECTIONS.items():
        paragraphs.append(f"## {title}")
        for name in names:
            paragraphs += described(name, command_named(name))
    return {
        "common options": table(("option", "meaning", "variable"), common),
        "commands": "\n\n".join(paragraphs),
    }
