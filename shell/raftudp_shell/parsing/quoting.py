"""Finds mistakes with quotes, and writes the line that the user probably means."""

from collections.abc import Callable
from typing import Final

from raftudp_shell.parsing.arguments import ArgumentKind, CommandCall, Node, WrongUsage, locate
from raftudp_shell.parsing.words import QUOTES, has_inner_quotes, in_quotes, quoted, split

_SHOWN_CHARACTERS_MAXIMUM: Final = 1_000


def check_quotes(call: CommandCall, line: str, to_copy: Callable[[str], str] = str) -> str | None:
    """Raise `WrongUsage` if parsing would remove quotes inside a word, as in `"say "hi""`. This
    applies to all commands. `to_copy` adapts the suggested correction to the place where the user
    types it.

    If every affected value is a valid JSON object or array after the removal, a warning is returned
    instead, because scripts join quoted parts to build JSON.
    """
    has_parts = any(one.kind is ArgumentKind.PART for one in call.command.arguments)
    corrected, results = _with_quotes_kept(line, has_parts=has_parts)
    if not results:
        return None

    advice = "To keep them, put the other kind of quotes around the text"
    if (shown := _shown(to_copy(corrected))) is not None:
        advice += shown

    if all(map(_is_json, results)):
        return f"Warning: the quotes inside the text are removed. {advice}"
    message = f"the line was not run: the quotes inside the text would be removed. {advice}"
    raise WrongUsage(message, call.command.full_words, call.values, as_json=call.as_json)


def advice_for_spaces(root: Node, error: WrongUsage, line: str | None) -> str | None:
    """Return the quoting advice to append to `error` if a value was split into several words.
    Returns None for other errors, and if the corrected line is too long to show.

    `line` is None if a shell such as bash has already split the command.
    """
    if not error.surplus:
        return None

    command = locate(root, error.words).node.commands()[0]
    kinds = [argument.kind for argument in command.arguments]
    if line is not None and kinds.count(ArgumentKind.VALUE) == 1:
        value_texts = error.values[-error.surplus - 1 :]
        corrected = _with_value_quoted(line, value_texts, error.surplus)
        if corrected is not None:
            return _shown(corrected)

    return """, and JSON in single quotes: '{"a": 1}'"""


def _with_value_quoted(line: str, value_texts: tuple[str, ...], surplus: int) -> str | None:
    """Put the words `value_texts` of a line in one pair of quotes. The value has `surplus` words
    after its first. Returns None if the line does not have these words in a row.
    """
    words = split(line).words
    texts = tuple(word.text for word in words)
    for first in reversed(range(len(words) - surplus)):
        if texts[first : first + len(value_texts)] != value_texts:
            continue

        last_word = words[first + surplus]
        start = words[first].start
        end = last_word.start + len(last_word.raw)

        value = line[start:end]
        if value.startswith(QUOTES) and value.endswith(value[0]):
            value = value[1:-1]
        return f"{line[:start]}{quoted(value)}{line[end:]}"
    return None


def _with_quotes_kept(line: str, *, has_parts: bool) -> tuple[str, list[str]]:
    """Quote a line again so that the quotes inside its words are kept.

    Returns the corrected line, and the values that lose quotes in the original line. With
    `has_parts`, each word is a part of a transaction, which is split into words itself.
    """
    results: list[str] = []
    for word in reversed(split(line).words):
        if has_inner_quotes(word) and has_parts:
            text = _with_one_value(word.raw[1:-1])
            found = [_last_word(word.text)]
        elif has_inner_quotes(word):
            text = word.raw[1:-1]
            found = [word.text]
        elif has_parts:
            text, found = _with_quotes_kept(word.text, has_parts=False)
        else:
            continue

        if found:
            results += found
            end = word.start + len(word.raw)
            line = f"{line[: word.start]}{in_quotes(text)}{line[end:]}"
    return line, results


def _last_word(part: str) -> str:
    words = split(part).words
    return words[-1].text if words else ""


def _with_one_value(part: str) -> str:
    """Quote everything after the key in a transaction part, such as `write KEY a b`, as one
    word.
    """
    words = split(part).words
    if len(words) <= 3:
        return part

    value_start = words[2].start
    return part[:value_start] + quoted(part[value_start:])


def _is_json(text: str) -> bool:
    import json

    try:
        return isinstance(json.loads(text), dict | list)
    except ValueError, RecursionError:
        return False


def _shown(line: str) -> str | None:
    """Return the end of a message that shows a corrected line, or None if the line is too long."""
    if len(line) > _SHOWN_CHARACTERS_MAXIMUM:
        return None
    return f":\n{line.strip()}"
