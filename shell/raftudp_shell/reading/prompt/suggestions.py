"""What the prompt suggests for an unfinished command: its remaining arguments, and completions."""

from collections.abc import Callable
from typing import Final

from prompt_toolkit.completion import Completion

from raftudp_shell.parsing.arguments import (
    COMMON_OPTIONS,
    OPTIONS_END,
    ArgumentKind,
    LinePosition,
    Node,
    WrongUsage,
    locate,
)
from raftudp_shell.parsing.words import split
from raftudp_shell.reading.line_completion import as_typed, complete, last_word
from raftudp_shell.running.lookups import Lookups

WordChoices = Callable[[str], list[str] | None]
"""A function that returns the completions of a line from its command's `complete_*` method, or None
if there is no such method.
"""
_HINTED_CHARACTERS_MAXIMUM: Final = 10_000
"""Maximum length of a line for which the remaining arguments are shown as a hint. This avoids
parsing a very long line after each keystroke.
"""


class Suggestions:
    """Hints and completions for the prompt. Each method takes the line up to the cursor."""

    def __init__(
        self,
        root: Node,
        lookups: Callable[[], Lookups],
        choices: WordChoices = lambda _: None,
        *,
        loses_keys: bool = False,
    ) -> None:
        """Create the suggestions for a tree of commands.

        `lookups` is called for each completion, because a program can replace the shell's client.
        `loses_keys` says that the cluster's data is lost when this shell exits.
        """
        self._root = root
        self._lookups = lookups
        self._choices = choices
        self._loses_keys = loses_keys

    def hint(self, line: str) -> str | None:
        """Return a hint with the subcommands, arguments and options that can still follow `line`,
        or None if there is no hint. The cluster is not queried.
        """
        if len(line) > _HINTED_CHARACTERS_MAXIMUM:
            return None

        words, problem = split(line)
        texts = [word.text for word in words]
        if problem or not words:
            return None

        position = self._locate(texts)
        if position is None:
            return None

        node = position.node
        is_in_word = line.endswith(words[-1].raw)
        is_in_name = is_in_word and len(texts) == len(node.path)
        if is_in_name and texts[-1].lower() != node.path[-1]:
            return None  # the meaning of an abbreviation changes with each letter

        if node.children:
            following = "|".join(node.children)
            parts = [f"[{following}]"] if node.command else [following]
        elif self._loses_keys and node.commands()[0].ends_shell:
            parts = ["(deletes all keys, because they are only in memory)"]
        else:
            parts = _remaining_usage(position, has_options=OPTIONS_END not in texts)

        if not parts:
            return None
        hint = " ".join(parts)
        return f" {hint}" if is_in_word else hint

    def is_in_value(self, line: str) -> bool:
        """Whether the last word is a value, in which there is nothing to complete."""
        before, word = last_word(line)
        position = self._locate(before)
        kind = position.argument.kind if position and position.argument else None
        if kind is ArgumentKind.PART:
            finished, _ = last_word(word.text)
            return len(finished) >= 2
        return kind is ArgumentKind.VALUE

    def completions(self, line: str) -> list[Completion]:
        """Return the completions of the last word, with their help texts. This may wait a second
        for the cluster.
        """
        lookups = self._lookups()
        before, word = last_word(line)
        if (choices := self._choices(line)) is None:
            start, texts = complete(self._root, line, lookups.names, lookups.keys, lookups.leases)
        else:
            start = word.start
            texts = [as_typed(text, word.raw) for text in choices]

        position = self._locate(before)
        if position is None:
            return []
        if position.argument and position.argument.kind is ArgumentKind.TOPIC:
            position = self._locate(list(position.values)) or position
        if position.node is self._root:
            texts.sort()

        labels = {name: (name, _help(node)) for name, node in position.node.children.items()}
        for option in (*position.further_options, *COMMON_OPTIONS):
            labels[option.name] = option.usage, option.help

        # As in a command, an abbreviation means the command's own option first.
        is_for_option = word.raw == OPTIONS_END or (word.raw.startswith("--") and not texts)
        if is_for_option and not position.node.is_added:
            unused = [option.name for option in COMMON_OPTIONS if option.name not in before]
            texts += [f"{name} " for name in unused if name.startswith(word.raw)]

        offset = start - len(line)
        found = []
        for text in texts:
            if split(text).words[0].text == f"{word.text}…":
                found.append(Completion(word.raw, offset, "...", "more keys; type further letters"))
            else:
                label, help_text = labels.get(text.strip(), (text.strip(), ""))
                found.append(Completion(text, offset, label, help_text))
        return found

    def _locate(self, texts: list[str]) -> LinePosition | None:
        try:
            return locate(self._root, texts, has_more_words=True)
        except WrongUsage:
            return None


def _remaining_usage(position: LinePosition, *, has_options: bool) -> list[str]:
    """Return the usage of each argument that can still follow and, with `has_options`, of each
    such option.
    """
    parts = []
    pending = position.pending
    if pending:
        parts.append(pending.value or "")
    if not (pending and pending.replaces):
        arguments = position.taken_arguments[len(position.values) :]
        parts += [argument.usage for argument in arguments]

    if has_options:
        options = position.further_options
        parts += [f"[{option.usage}]" for option in options if parts or not option.replaces]
    return parts


def _help(node: Node) -> str:
    following = ", ".join(node.children)
    if node.command is None:
        return following
    return f"{node.command.help}; {following}" if following else node.command.help
