"""The table of a replica's settings, from the options of `raftudp serve`."""

import re

import click

from raftudp.cli.serve import serve
from raftudp.server.runtime.configuration import DEFAULTS
from tests.suites.repository.generated import ROOT, table

PAGE = ROOT / "raftudp/docs/reference/settings.md"


def row(option: click.Option) -> tuple[str, ...]:
    (name,) = option.opts
    usage = name if option.is_flag else f"{name} {option.metavar}"
    meaning = re.sub(r"\[[^\]]*\]$", "", option.help or "")  # the default or the variable
    meaning = re.sub(r"(?<= )--[\w-]+", r"`\g<0>`", meaning)
    return f"`{usage}`", DEFAULTS.get(option.name or "", ""), meaning


def parts() -> dict[str, str]:
    rows = [row(option) for option in serve.params if isinstance(option, click.Option)]
    return {"settings": table(("option", "default", "meaning"), rows)}
