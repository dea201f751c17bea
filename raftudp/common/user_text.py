"""Turns bytes that a user gives into text, whatever editor, spreadsheet or terminal wrote them.

UTF-8 is read with or without a byte-order mark, and UTF-16 with one. Other encodings can't be told
apart, so they are rejected unless the user names one. A line ends with LF, CR LF or CR.
"""

import codecs
import io
import re
import unicodedata
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple, Protocol

from raftudp.errors import TextError
from raftudp.limits import LINE_CHARACTERS_MAXIMUM

CHUNK_BYTES: Final = 65_536
_ERRORS: Final = "raftudp-undecodable"
"""The name under which `_escape` is registered as a codec error handler."""
_MARK_CHARACTER: Final = "\ufeff"
_INVISIBLE: Final = "\xa0\u200b\u2060\ufeff"
"""Invisible characters that often come with copied text: the non-breaking space, the zero-width
space, the word joiner and the byte-order mark.
"""

# `re` compiles these on first use. Most programs need few of them.
_UNDECODABLE: Final = "[\udc00-\udcff]"
_LINE_END: Final = r"\r\n|\r|\n"
_ESCAPE_SEQUENCE: Final = r"(?:\x1b\[|\x9b)[0-9;:?]*[ -/]*[@-~]|\x1b"
_NAMES: Final = {
    "\0": "a NUL character",
    "\xa0": "a non-breaking space",
    "\u202f": "a non-breaking space",
    "\u200b": "a zero-width space",
    "\ufeff": "a byte-order mark",
    **dict.fromkeys("“”„‘’‚«»", "a typographic quotation mark"),
    **dict.fromkeys("‐‑–—−", "a dash that is not the ASCII hyphen"),
}


class Chunks(Protocol):
    """Where bytes come from: a buffered binary stream."""

    def read1(self, size: int = -1, /) -> bytes:
        """Return up to `size` available bytes, waiting for at least one. Returns no bytes at the
        end of the stream.
        """


class Undecodable(NamedTuple):
    """Stands for a line that is not in the expected encoding."""

    cause: str
    text: str
    """The line, with a lone surrogate for each byte that is not decoded."""


def decode(data: bytes, encoding: str | None = None) -> str:
    """Decode a whole file; raises TextError, which names the line and the cause."""
    decoder, encoding = _decoder_for(data, encoding)
    text = decoder.decode(data, final=True)
    if re.search(_UNDECODABLE, text):
        for number, line in enumerate(re.split(_LINE_END, text), start=1):
            if cause := _cause(line, encoding):
                raise TextError(f"line {number}: {cause}")
    return text


def decode_chunks(chunks: Iterable[bytes], encoding: str | None = None) -> Iterator[str]:
    """Decode a file chunk by chunk, like `decode`, and convert all line ends to LF. No chunk may be
    empty. If there is a byte-order mark, the first chunk must contain all of it.
    """
    chunks = iter(chunks)
    data = next(chunks, b"")
    characters, encoding = _decoder_for(data, encoding)
    decoder = io.IncrementalNewlineDecoder(characters, translate=True)

    line = 1
    column = 0
    while True:
        text = decoder.decode(data, final=not data)
        fault = re.search(_UNDECODABLE, text)
        end = fault.start() if fault else len(text)

        line += text.count("\n", 0, end)
        line_start = text.rfind("\n", 0, end) + 1
        column = end - line_start + (0 if line_start else column)
        if fault:
            raise TextError(f"line {line}: {_cause(fault[0], encoding, column)}")

        yield text
        if not data:
            return
        data = next(chunks, b"")


def read_lines(stream: Chunks, encoding: str | None = None) -> Iterator[str | Undecodable]:
    """Yield each line as soon as it is complete, without its end.

    `encoding` is the user's choice, which a byte-order mark overrides. Raises TextError if the
    input looks like UTF-16 without a byte-order mark, or if a line is too long, and OSError.
    """
    data = stream.read1(CHUNK_BYTES)
    if len(data) == 1:  # the shortest command and its line end have two bytes
        data += stream.read1(CHUNK_BYTES)
    decoder, encoding = _decoder_for(data, encoding)

    pieces: list[str] = []
    """The pieces of the line that is not complete yet."""
    characters = 0
    """The number of characters in `pieces`."""
    ended_with_return = False

    while True:
        text = decoder.decode(data, final=not data)
        if text:
            if ended_with_return and text[0] == "\n":
                text = text[1:]
            ended_with_return = text.endswith("\r")

        first, *others = re.split(_LINE_END, text)
        characters += len(first)
        if characters > LINE_CHARACTERS_MAXIMUM:
            raise TextError(f"a line has more than {LINE_CHARACTERS_MAXIMUM:,} characters")
        pieces.append(first)
        for other in others:
            yield _checked("".join(pieces), encoding)
            pieces = [other]
            characters = len(other)

        if not data:
            break
        data = stream.read1(CHUNK_BYTES)

    if last := "".join(pieces):
        yield _checked(last, encoding)


def is_encoding(name: str) -> bool:
    """Whether this is the name of an encoding of text."""
    try:
        bytes(4).decode(name, _ERRORS)
    except (LookupError, ValueError):
        return False
    return True


def without_mark(text: str) -> str:
    """Remove the byte-order mark that decoding elsewhere left at the start."""
    return text.removeprefix(_MARK_CHARACTER)


def without_residue(text: str) -> str:
    """Remove line ends and invisible characters around a setting that was copied or read from a
    file; ordinary spaces stay.
    """
    return text.strip(f"\r\n{_INVISIBLE}")


def split_list(text: str) -> list[str]:
    """Split a list that was typed or pasted: commas, spaces and line ends separate its items."""
    words = text.translate(dict.fromkeys(map(ord, _INVISIBLE), " "))
    return re.sub(r"\s*=\s*", "=", words).replace(",", " ").split()


def unusual_characters(text: str) -> str:
    """Return a note for an error message that names the invisible or look-alike characters in
    `text`. Empty if there are none.
    """
    if text.isascii() and text.isprintable():
        return ""
    found: dict[str, None] = {}
    for match in re.finditer(_ESCAPE_SEQUENCE, text):
        is_colour = match[0].endswith("m")
        found["a colour code (escape sequence)" if is_colour else "an escape sequence"] = None
    for character in re.sub(_ESCAPE_SEQUENCE, "", text):
        if not character.isascii() or not character.isprintable():
            if name := _name_of(character):
                found[name] = None
    return f" (it contains {' and '.join(found)})" if found else ""


def _name_of(character: str) -> str | None:
    """The name of an invisible or look-alike character for an error message; None for other
    characters.
    """
    if name := _NAMES.get(character):
        return f"{name} (U+{ord(character):04X})"
    if character.isprintable() or character in "\t\r\n" or re.match(_UNDECODABLE, character):
        return None
    name = unicodedata.name(character, "a control character").lower()
    return f"{name} (U+{ord(character):04X})"


def _escape(error: UnicodeError) -> tuple[str, int]:
    """Replace each byte that can't be decoded by a lone surrogate, which no decoder returns."""
    if not isinstance(error, UnicodeDecodeError):
        raise error
    undecoded = error.object[error.start : error.end]
    return "".join(chr(0xDC00 + byte) for byte in undecoded), error.end


codecs.register_error(_ERRORS, _escape)


def _decoder_for(start: bytes, encoding: str | None) -> tuple[codecs.IncrementalDecoder, str]:
    """Choose the decoder by the byte-order mark, else by what the user names, else UTF-8."""
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        encoding = "utf-16"
    elif encoding is None or start.startswith(codecs.BOM_UTF8):
        encoding = "utf-8-sig"
        if 0 in start[:2]:
            raise TextError("it looks like UTF-16 without a byte-order mark")
    return codecs.getincrementaldecoder(encoding)(_ERRORS), encoding


def _checked(line: str, encoding: str) -> str | Undecodable:
    cause = _cause(line, encoding)
    return Undecodable(cause, line) if cause else line


def _cause(line: str, encoding: str, skipped: int = 0) -> str:
    """Describe the first undecodable byte in `line`; '' if there is none. `skipped` is the number
    of characters that precede `line` in the full line.
    """
    match = re.search(_UNDECODABLE, line)
    if match is None:
        return ""
    name = encoding.removesuffix("-sig").upper()
    number = skipped + match.start() + 1
    return f"character {number} is not {name} (byte 0x{ord(match[0]) - 0xDC00:02X})"
