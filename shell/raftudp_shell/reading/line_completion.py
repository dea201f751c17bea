"""Completes unfinished lines when the Tab key is pressed."""

from collections.abc import Callable, Iterable

from raftudp.client.locks.lock_progress import LOCK_PREFIX
from raftudp_shell.parsing import queue_words
from raftudp_shell.parsing.arguments import (
    LEADER,
    ArgumentKind,
    CommandOption,
    Node,
    WrongUsage,
    locate,
)
from raftudp_shell.parsing.words import Word, in_double_quotes, quoted, split
from raftudp_shell.running.commands import submit_transaction
from raftudp_shell.running.key_files.formats import FORMATS, IMPORT_FORMATS
from raftudp_shell.running.value_files import paths_beginning

NameLookup = Callable[[], Iterable[str]]
"""A function that returns the names of the servers, or the IDs of the leases."""
KeyLookup = Callable[[str], Iterable[str]]
"""A function that quickly returns some of the keys that begin with the given text."""


def complete(
    root: Node, line: str, names: NameLookup, keys: KeyLookup, leases: NameLookup = tuple
) -> tuple[int, list[str]]:
    """The position of the last word of `line`, and its possible completions, quoted if
    necessary.
    """
    before, word = last_word(line)
    choices = next_words(root, before, word.text, names, keys, leases=leases)
    return word.start, [as_typed(text, word.raw) for text in choices]


def last_word(line: str) -> tuple[list[str], Word]:
    """Split a line into its finished words and the word that is being typed, which is empty if the
    line ends with a space.
    """
    words = split(line).words
    if words and line.endswith(words[-1].raw):
        word = words[-1]
    else:
        word = Word(text="", raw="", start=len(line))

    finished = [other.text for other in words if other.start < word.start]
    return finished, word


def next_words(
    root: Node,
    before: list[str],
    typed: str,
    names: NameLookup,
    keys: KeyLookup,
    *,
    leases: NameLookup,
) -> list[str]:
    """The candidates that begin with `typed` and fit after the previous words."""
    try:
        position = locate(root, before, has_more_words=True)
        if position.argument is not None and position.argument.kind is ArgumentKind.TOPIC:
            position = locate(root, position.values)
    except WrongUsage:
        return []

    if position.node.children:
        return [name for name in position.node.children if name.startswith(typed.lower())]
    if position.pending is not None:
        return _option_values(position.pending, typed, leases)

    found: list[str] = []
    match position.argument and position.argument.kind:
        case ArgumentKind.SERVER:
            found = [name for name in names() if name.startswith(typed)]
            # Before the first letter, `leader` would keep Tab from completing what the names share.
            if typed and not found and LEADER.startswith(typed):
                found = [LEADER]
        case ArgumentKind.PART:
            return submit_transaction.complete(typed, keys)
        case ArgumentKind.KEY:
            found = [key for key in keys(typed) if key.startswith(typed)]
        case ArgumentKind.LOCK:
            prefix = LOCK_PREFIX.decode()
            found = [key.removeprefix(prefix) for key in keys(prefix + typed)]
        case ArgumentKind.QUEUE:
            found = queue_words.complete(position.values, typed, keys)
        case ArgumentKind.LEASE:
            found = [lease for lease in leases() if lease.startswith(typed)]
        case ArgumentKind.FILE:
            found = paths_beginning(typed)
        case _:
            pass

    if typed.startswith("-") or position.argument is None:
        options = (option.name for option in position.further_options)
        found += [name for name in options if name.startswith(typed)]
    return found


def _option_values(option: CommandOption, typed: str, leases: NameLookup) -> list[str]:
    """Return the values of `option` that begin with `typed`."""
    choices: Iterable[str]
    match option.value_kind:
        case ArgumentKind.FILE:
            return paths_beginning(typed)
        case ArgumentKind.LEASE:
            choices = leases()
        case ArgumentKind.EXPORT_FORMAT:
            choices = map(str, FORMATS)
        case ArgumentKind.IMPORT_FORMAT:
            choices = map(str, IMPORT_FORMATS)
        case _:
            choices = ()
    return [choice for choice in choices if choice.startswith(typed)]


def as_typed(text: str, raw: str) -> str:
    """Quote the completion `text` in the style of the typed word `raw`. A space is appended, unless
    `text` ends with `/` or is an unfinished part of a transaction.
    """
    if isinstance(text, submit_transaction.Unfinished):
        return in_double_quotes(text)[:-1]
    end = "" if text.endswith("/") else " "  # in a folder, a name is still to be added
    if raw.startswith('"'):
        return in_double_quotes(text) + end
    if raw.startswith("'") and "'" not in text:
        return f"'{text}'{end}"
    return quoted(text) + end
