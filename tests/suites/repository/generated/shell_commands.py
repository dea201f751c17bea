"""The commands of the shell and their options, from the table that its `help` uses."""

import re

from raftudp_shell.parsing.arguments import ShellCommand
from raftudp_shell.parsing.command_table import command_tree
from tests.suites.repository.generated import ROOT, table

PAGE = ROOT / "raftudp/docs/reference/shell.md"
SECTIONS = {
    "keys": (
        *("submit", "increment", "expire", "watch"),
        *("history", "revert", "du", "export", "import"),
    ),
    "leases and locks": ("lease", "locks", "unlock"),
    "cluster": (
        *("status", "why", "servers", "members", "member"),
        *("leader", "stop", "store", "log", "compare"),
    ),
    "raftudp up": ("start", "kill", "pause", "resume", "cut", "heal", "forget", "recover", "init"),
    "others": ("queue", "call", "ask", "help", "exit"),
}
"""The first words of the commands in each table."""
FOR_UPGRADES = ("level",)
"""The page links to the manual on upgrades for these."""


def markdown(text: str) -> str:
    """A help text with its quoted commands and its options as code."""
    return re.sub(r"\B'([^']+)'\B|--[\w-]+", lambda found: f"`{found[1] or found[0]}`", text)


def row(command: ShellCommand) -> tuple[str, str]:
    """The synopsis under the shortest name, and the purpose. Only `help` explains the options."""
    names = (" ".join(command.words), *command.other_names)
    name, *others = sorted(names, key=len)
    options = [f"[{one.usage}]" for one in command.options if not one.is_in_usage]
    usage = " ".join((command._replace(words=(name,)).usage, *options))
    also = "; also " + ", ".join(f"`{other}`" for other in others) if others else ""
    return f"`{usage}`", markdown(command.help) + also


def parts() -> dict[str, str]:
    tree = command_tree(with_start=True)
    first_words = {command.full_words[0] for command in tree.commands()}
    missing = first_words.difference(FOR_UPGRADES, *SECTIONS.values())
    assert not missing, f"add {missing} to SECTIONS"
    return {
        name: table(
            ("command", "purpose"),
            (row(one) for word in words for one in tree.children[word].commands()),
        )
        for name, words in SECTIONS.items()
    }
