"""Splits a line into words, and remembers how each word was typed.

Spaces separate words. If a word begins with a quote, all quotes in that word work as in a POSIX
shell. In all other words, quotes and backslashes are ordinary characters, so that JSON, regular
expressions and Windows paths need no quotes. There are two exceptions: `\\ ` is a space that does
not end the word, and `\\"` or `\\'` at the start of a word is a literal quote.
"""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

QUOTES: Final = ("'", '"')
_SPACE = r"[ \t\r\n]*"
_IN_QUOTES = r"""[^"\\]*(?:\\.[^"\\]*)*"""
"""Matches the text between double quotes."""
_PLAIN_WORD = r"(?:[^ \t\r\n\\]+|\\[ \t]?)*"
_QUOTED_WORD = rf"""(?s)(?:[^ \t\r\n'"\\]+|\\[^\r\n]?|'[^']*'|"{_IN_QUOTES}")*"""
_QUOTED = rf"""(?s)'([^']*)'|"({_IN_QUOTES})"|\\([ \t'"])|\\[^\r\n]?"""
_REST: Final = {"'": "[^']*'", '"': f'(?s){_IN_QUOTES}"'}
"""For each kind of quote, the pattern for the rest of a quoted part, with the closing quote."""
_ESCAPED = r'\\(["\\])'
_ESCAPED_SPACE = r"\\([ \t])"
_ESCAPED_SPACE_OR_QUOTE = r"\\([ \t'\"])"
_BETWEEN_QUOTES = r"""(?:[^'"\\]|\\[^' ])*"""
_INNER_QUOTES = (
    rf"""(?s)"{_IN_QUOTES}"(?:{_BETWEEN_QUOTES}"{_IN_QUOTES}")+"""
    rf"""|'[^']*'(?:{_BETWEEN_QUOTES}'[^']*')+"""
)
_NEEDS_QUOTES = re.compile(r"""\?$|\\?['"]|.*[ \t\r\n]|.*\\$|$""", re.DOTALL)


class Word(NamedTuple):
    """One word of a line."""

    text: str
    """The word's text after its quoting and escaping are removed."""
    raw: str
    """The word as it was typed."""
    start: int
    """The position of `raw` in the line, in characters."""


class Words(NamedTuple):
    """The words of a line."""

    words: tuple[Word, ...]
    problem: str | None
    """Why the last word is unfinished (a quote is not closed), or None."""


def words_of(texts: Iterable[str]) -> Words:
    """Build `Words` from strings that are already split, such as the arguments of a program. Each
    string becomes one word.
    """
    words = tuple(Word(text, raw=quoted(text), start=0) for text in texts)
    return Words(words, problem=None)


def split(line: str) -> Words:
    """Split a line into words. An unclosed quote raises no error: the last word is kept, and
    `problem` of the result is set.
    """
    words: list[Word] = []
    start = _end_of(_SPACE, line, 0)
    while start < len(line):
        end = _end_of_word(line, start)
        if line[end : end + 1] in QUOTES:
            problem = f"the quote {line[end]} is not closed"
            if "\n" in line[end:]:
                problem += "; the lines after it were not run"
            last = _unfinished(line[start:], line[end], start)
            return Words((*words, last), problem)

        raw = line[start:end]
        words.append(Word(_meaning(raw), raw, start))
        start = _end_of(_SPACE, line, end)
    return Words(tuple(words), problem=None)


def open_quote(line: str, quote: str | None = None) -> str | None:
    """Return the quote character that is still open at the end of `line`, or None. An open quote
    continues the word on the next line. `quote` is the quote that earlier lines left open.
    """
    end = 0
    if quote is not None:
        rest = re.match(_REST[quote], line)
        if rest is None:
            return quote
        end = _end_of(_QUOTED_WORD, line, rest.end())
        if line[end : end + 1] in QUOTES:
            return line[end]

    while (start := _end_of(_SPACE, line, end)) < len(line):
        end = _end_of_word(line, start)
        if line[end : end + 1] in QUOTES:
            return line[end]
    return None


def has_inner_quotes(word: Word) -> bool:
    """Whether a quoted word contains further quotes of the same kind, which parsing removes. The
    usual ways to write an apostrophe, such as that of `shlex.quote`, do not count.
    """
    return word.raw[0] in QUOTES and re.fullmatch(_INNER_QUOTES, word.raw) is not None


def quoted(text: str) -> str:
    """The text as one word of a line, in quotes if necessary."""
    return in_quotes(text) if _NEEDS_QUOTES.match(text) else text


def in_quotes(text: str) -> str:
    """The text as one word in quotes."""
    return f"'{text}'" if "'" not in text else in_double_quotes(text)


def in_double_quotes(text: str) -> str:
    """The text as one word in double quotes."""
    return '"{}"'.format(text.replace("\\", "\\\\").replace('"', '\\"'))


def _end_of_word(line: str, start: int) -> int:
    """The end of the word at `start`. An unclosed quote is not part of it."""
    is_quoted = line[start : start + 1] in QUOTES
    pattern = _QUOTED_WORD if is_quoted else _PLAIN_WORD
    return _end_of(pattern, line, start)


def _end_of(pattern: str, line: str, start: int) -> int:
    """Return the index at which `pattern`, matched at `start`, ends. The pattern must always
    match.
    """
    match = re.compile(pattern).match(line, start)
    assert match is not None
    return match.end()


def _meaning(raw: str) -> str:
    """Remove the quoting and escaping from a typed word. Regular expressions keep this fast for a
    value of a megabyte.
    """
    if raw[0] in QUOTES:
        return re.sub(_QUOTED, _unquoted, raw)
    if raw.startswith(("\\'", '\\"')):
        return re.sub(_ESCAPED_SPACE_OR_QUOTE, r"\1", raw)
    return re.sub(_ESCAPED_SPACE, r"\1", raw)


def _unquoted(match: re.Match[str]) -> str:
    single, double, escaped = match.groups()
    if double is not None:
        return re.sub(_ESCAPED, r"\1", double)
    if single is not None:
        return single
    if escaped is not None:
        return escaped
    return match[0]


def _unfinished(raw: str, quote: str, start: int) -> Word:
    """Build the last `Word` of a line whose `quote` is still open, as if the quote were closed."""
    closed = raw
    if quote == '"':
        backslashes = len(raw) - len(raw.rstrip("\\"))
        closed = raw[: len(raw) - backslashes % 2]
    return Word(_meaning(closed + quote), raw, start)
