"""`help` and `?`. Their texts come from the table of commands, and from the methods' docstrings."""

from collections.abc import Sequence
from textwrap import wrap

from rich.cells import cell_len
from rich.padding import Padding
from rich.text import Text

from raftudp_shell.parsing.arguments import (
    LEADER,
    ArgumentKind,
    HelpWanted,
    LinePosition,
    Node,
    ShellCommand,
    WrongUsage,
    locate,
)
from raftudp_shell.parsing.command_table import AFTER_LOSS, FAULTS
from raftudp_shell.parsing.texts import visible
from raftudp_shell.printing.command_results import CommandResult, TextPart
from raftudp_shell.printing.rendering import labelled
from raftudp_shell.running.context import CommandCode, CommandContext

HELP_WIDTH_MINIMUM = 24
"""Minimum number of columns for the descriptions beside the commands in help. With less room, each
description is printed below its command.
"""
_OVERVIEW_WIDTH = 80
_GAP = 2
_FIRST = ("status", "store", "stop", "submit")
"""The basic commands, with which the overview begins."""
_ENTER = "<Enter>"
_HINTS = ("At the prompt, words can be shortened, Tab completes, and '?' explains.",)


def run(context: CommandContext, *words: str) -> CommandResult:
    """Run `help [WORD...]`, which explains a command, or lists all commands."""
    return about(locate(context.command_tree, words).node, context.width())


def about(node: Node, width: int) -> CommandResult:
    """Return the help for the commands at and below `node`. If there is only one, its arguments and
    options are listed too.
    """
    if not node.path:
        return _overview(node, width)

    commands = node.commands()
    rows = [(command.usage, command.description) for command in commands]
    if len(commands) == 1:
        rows += [(argument.name, argument.help) for argument in commands[0].arguments]
        rows += [(option.usage, option.help) for option in commands[0].options]

    lines: list[str] = []
    paragraphs = [] if node.docstring is None else node.docstring.split("\n\n")
    for paragraph in filter(None, paragraphs):
        text = " ".join(paragraph.split())
        if text.startswith("Example: ") and node.command and node.command.example:
            text = f"Example: {node.command.example}"
        lines += ["", *wrap(text, min(width, _OVERVIEW_WIDTH), break_on_hyphens=False)]
    return _result(width, rows, lines)


def _overview(root: Node, width: int) -> CommandResult:
    """Return the overview of commands that `help` prints. The text fits a terminal of 24 lines and
    80 columns, and so omits some commands; the JSON describes all.
    """
    commands = [command for command in root.commands() if not command.alias_of]
    described = [command for command in commands if command.is_in_overview]
    described.sort(key=_overview_rank)
    rows = [_overview_row(command) for command in described]
    objects = [{"usage": command.usage, "help": command.description} for command in commands]

    others = [one for one in commands if not one.is_in_overview and one.has_low_priority]
    more = dict.fromkeys(one.words[0] for one in others if one not in FAULTS)
    notes = [*wrap(f"More: {', '.join(more)}.", _OVERVIEW_WIDTH, break_on_hyphens=False), *_HINTS]
    if remedies := [one.words[0] for one in commands if one in AFTER_LOSS]:
        notes.insert(0, f"After a loss of data: {', '.join(remedies)}.")
    if faults := [one.words[0] for one in commands if one in FAULTS]:
        notes.insert(0, f"To try failures: {', '.join(faults)}.")
    return _result(width, rows, notes)._replace(objects=objects)


def _overview_rank(command: ShellCommand) -> int:
    if command.words[0] in _FIRST:
        return _FIRST.index(command.words[0])
    return len(_FIRST)


def _overview_row(command: ShellCommand) -> tuple[str, str]:
    """Return a command's row in the overview, with its short name first: `get, submit read KEY`."""
    if len(command.words) == 1 or not command.other_names:
        return command.usage, command.description
    short, *others = command.other_names
    arguments = (argument.usage for argument in command.arguments)
    options = [f"[{one.usage}]" for one in command.options if one.is_in_usage and not one.replaces]
    usage = " ".join([f"{short},", *command.words, *arguments, *options])
    return usage, command._replace(other_names=tuple(others)).description


def at(context: CommandContext, wanted: HelpWanted) -> CommandResult:
    """Return the help that lists what can be typed in place of a `?`. Raises `WrongUsage` if
    nothing fits.
    """
    width = context.width()
    position = wanted.position
    node = position.node
    if not node.path and not wanted.typed:
        return _overview(node, width)

    rows: list[tuple[str, str]] = []
    for word, child in node.children.items():
        if word.startswith(wanted.typed.lower()):
            rows += [(command.usage, command.description) for command in child.commands()]

    argument = position.argument
    if argument is not None and argument.kind is ArgumentKind.SERVER:
        names = context.lookups.names()
        known = [(name, "a server") for name in names if name.startswith(wanted.typed)]
        is_leader_missing = LEADER.startswith(wanted.typed) and LEADER not in dict(known)
        if is_leader_missing and (known or wanted.typed):
            known.append((LEADER, "the current leader"))
        rows += known or [(argument.name, argument.help)]
    elif argument is not None and not wanted.typed:
        rows.append((argument.name, argument.help))

    if position.pending is not None and position.pending.value is not None:
        rows.append((position.pending.value, position.pending.help))
    if not wanted.typed:
        rows += [(option.usage, option.help) for option in position.further_options]
    if node.command is not None and not wanted.typed and _is_enough(position):
        enough = "run the command" if position.values or position.options else node.command.help
        rows.append((_ENTER, enough))

    if not rows:
        raise WrongUsage(f"nothing here begins with '{wanted.typed}'")
    notes = ("", f"Usage: {node.command.usage}") if node.command is not None else ()
    return _result(width, rows, notes)


def _is_enough(position: LinePosition) -> bool:
    """Whether the command is complete with the words that are there."""
    argument = position.argument
    is_given = argument is not None and argument.repeated and bool(position.values)
    return position.pending is None and (argument is None or argument.optional or is_given)


def _result(width: int, rows: Sequence[tuple[str, str]], notes: Sequence[str]) -> CommandResult:
    """Lay out the rows of help in two columns. If they don't fit, the description is below the
    command.
    """
    parts: list[TextPart] = []
    usage_width = max(cell_len(usage) for usage, _ in rows)
    if usage_width + _GAP + HELP_WIDTH_MINIMUM <= width:
        parts.append(labelled(rows))
    else:
        for usage, text in rows:
            parts.append(Text(visible(usage), style="bold"))
            parts.append(Padding(Text(text), (0, 0, 0, _GAP)))

    objects = [{"usage": usage, "help": text} for usage, text in rows]
    return CommandResult([*parts, *map(Text, notes)], objects)


HELP = CommandCode(run)
