"""Converts between typed or printed text and stored bytes."""

import re
from collections.abc import Sequence
from typing import Final

from raftudp_shell.parsing.words import quoted

SUBMIT: Final = "submit"
"""The first word of the full names of `get`, `put` and the like."""
VALUE_CHARACTERS_SHOWN: Final = 300
"""Maximum number of a value's characters in a table. `get` and `--json` show the whole value."""
_ESCAPE_SEQUENCE: Final = rb"(?s)\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.?))"
_CHARACTERS: Final = {
    b"n": b"\n",
    b"t": b"\t",
    b"r": b"\r",
    **{character: character for character in (b"\\", b"'", b'"')},
}
_ESCAPES_HELP: Final = (
    r"known are \n, \t, \r, \\, \' and \", \xHH for a byte, \uHHHH and \UHHHHHHHH for a character"
)
_ORDINARY: Final = (
    "(?<=[^\x00-\xa0])[\u200c\u200d]"  # in Persian and Indian words, and in emoji
    "|(?<=\U0001f3f4)[\U000e0061-\U000e007a]+\U000e007f"  # the flags of England, Scotland and Wales
    "|[\xa0\u2000-\u200a\u202f\u205f\u3000]"  # spaces of French, Japanese and typographic text
)
"""Matches the Unicode characters that are printed unescaped although `str.isprintable` rejects
them, because they occur in ordinary text: zero-width joiners and non-joiners, the tag characters of
flag emoji, and special spaces.
"""


def bytes_of(typed: str) -> bytes:
    """Encode a typed word as UTF-8. Input bytes that were not valid UTF-8 are preserved."""
    return typed.encode("utf-8", "surrogateescape")


def text_of(stored: bytes) -> str:
    """The text for stored bytes: the inverse of `bytes_of`."""
    return stored.decode("utf-8", "surrogateescape")


def unescaped(typed: str) -> str:
    """The text with its escape sequences replaced (`--escapes`). Raises ValueError."""
    return text_of(re.sub(_ESCAPE_SEQUENCE, _unescaped_character, bytes_of(typed)))


def _unescaped_character(match: re.Match[bytes]) -> bytes:
    byte, short, long, other = match.groups()
    if byte is not None:
        return bytes([int(byte, 16)])

    code_point = short or long
    try:
        if code_point is None:
            return _CHARACTERS[other]
        return chr(int(code_point, 16)).encode()
    except KeyError, ValueError, OverflowError:
        wrong = text_of(match[0])
        raise ValueError(f"'{wrong}' is not an escape sequence: {_ESCAPES_HELP}") from None


def read_command(key: bytes, typed: Sequence[str] = (SUBMIT,)) -> str:
    """Return a command line that reads `key`, for the user to copy. It uses `submit read` if the
    user's command words `typed` include `submit`, and `get` otherwise.
    """
    read = "submit read" if SUBMIT in typed else "get"
    return f"{read} {typed_keys(key)}"


def typed_keys(*keys: bytes) -> str:
    """Format keys as the arguments of one command, quoted if necessary. If any key has unprintable
    characters, all keys are escaped and `--escapes` is appended.
    """
    texts = list(map(text_of, keys))
    if all(visible(text) == text for text in texts):
        return " ".join(map(quoted, texts))

    escaped = [visible(text.replace("\\", "\\\\")) for text in texts]
    return " ".join([*map(quoted, escaped), "--escapes"])


def visible(text: str) -> str:
    """Replace control characters, invisible characters and invalid bytes by the escape sequences
    that `unescaped` reads.
    """
    if text.isprintable():
        return text
    parts: list[str] = []
    end = 0
    for ordinary in re.finditer(_ORDINARY, text):
        parts += [*map(_visible_character, text[end : ordinary.start()]), ordinary[0]]
        end = ordinary.end()
    return "".join([*parts, *map(_visible_character, text[end:])])


def _visible_character(character: str) -> str:
    if character.isprintable():
        return character
    if "\udc80" <= character <= "\udcff":  # a byte that was no UTF-8, by "surrogateescape"
        return f"\\x{ord(character) - 0xDC00:02x}"
    if "\x80" <= character <= "\xff":
        return f"\\u{ord(character):04x}"
    return character.encode("unicode_escape").decode("ascii")


def visible_lines(text: str) -> str:
    """Escape unprintable characters as `visible` does, but keep line breaks."""
    return "\n".join(map(visible, text.split("\n")))


def counted(number: int) -> str:
    """Format a number of keys, such as "1 key" or "no keys"."""
    if not number:
        return "no keys"
    return "1 key" if number == 1 else f"{number:,} keys"


def revision_note(revision: int) -> str:
    """Return the note that states the revision of a list, an export or the start of a watch."""
    return f"keys at revision {revision}"


def shown_value(value: bytes) -> str:
    """A whole value as text. An empty value is ''."""
    return visible(text_of(value)) if value else "''"


def beginning_of(value: bytes) -> str:
    """Return a value as printable text. A long value is truncated, and followed by its size."""
    text = shown_value(value[: 4 * VALUE_CHARACTERS_SHOWN])
    if len(text) <= VALUE_CHARACTERS_SHOWN:
        return text
    return f"{text[:VALUE_CHARACTERS_SHOWN]}… ({len(value):,} bytes)"
