"""Separates the arguments of `raftudp` and `raftudp-shell` into options and a command."""

from collections.abc import Container, Iterable, Sequence
from typing import Final, NamedTuple

from raftudp_shell.parsing.arguments import OPTIONS_END, CommandCall, WrongUsage, parse
from raftudp_shell.parsing.command_table import command_tree
from raftudp_shell.parsing.words import words_of

CONNECTION_OPTIONS: Final = ("--servers", "--key-file", "--marker", "--timeout")
"""The options for reaching the cluster. They can come before or after the command."""
_WITH_VALUE: Final = (*CONNECTION_OPTIONS, "--encoding", "-c")


class ProgramArguments(NamedTuple):
    """The options of the program, and the words of a command."""

    options: list[tuple[str, str | None]]
    """The name and value of each option. The value is None if none was given."""
    words: list[str]

    @property
    def lacks_value(self) -> bool:
        """Whether the last argument is an option that needs a value."""
        return any(value is None and name in _WITH_VALUE for name, value in self.options)

    def in_order(self) -> list[str]:
        """All arguments, with the options first."""
        options = [text for option in self.options for text in option if text is not None]
        return options if self.lacks_value else [*options, OPTIONS_END, *self.words]


def separate(
    arguments: Iterable[str], behind: Container[str] = CONNECTION_OPTIONS
) -> ProgramArguments:
    """Separate the program's options from the command. The options in `behind` belong to the
    program even if they follow the command's first word.
    """
    options: list[tuple[str, str | None]] = []
    words: list[str] = []
    remaining = iter(arguments)
    for text in remaining:
        name, equals, value = text.partition("=")
        if text == OPTIONS_END:
            if words:  # it ends the command's own options too
                words.append(text)
            words.extend(remaining)
        elif not text.startswith("-") or (words and name not in behind):
            words.append(text)
        elif name in _WITH_VALUE:
            given_value = value if equals else next(remaining, None)
            options.append((name, given_value))
        else:
            options.append((text, None))

    return ProgramArguments(options, words)


def call_in(words: Sequence[str]) -> CommandCall | None:
    """Parse `words` as a command. Returns None if they are not a valid command."""
    try:
        parsed = parse(command_tree(with_start=False), words_of(words))
    except WrongUsage:
        return None
    return parsed if isinstance(parsed, CommandCall) else None
