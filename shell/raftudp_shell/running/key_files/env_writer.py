"""Writes `.env` files that shells, systemd, Compose, python-dotenv and Node read in the same way.

Where no spelling works for all of them, the one for shells and for `import` is used, with a
warning. A shell that reads the file never expands or runs a part of a value.
"""

import re
from typing import Final

from raftudp_shell.parsing.texts import text_of, visible
from raftudp_shell.running.key_files.env_ambiguities import VARIABLE_NAME, looks_like_path
from raftudp_shell.running.key_files.file_warnings import FileWarnings

_PLAIN = re.compile(r"[\w./:@%+,-]+", re.ASCII)
_SPECIAL = re.compile(r'["\\$`]')
"""Matches a character that needs a backslash inside double quotes in a `.env` file."""
_NOT_TEXT = re.compile("[\0\r\udc80-\udcff]")
"""Matches the characters that a `.env` file can hold only as escape sequences: NUL, which no
environment variable can contain; CR, which readers change to LF; and the surrogates that stand for
bytes that are not valid UTF-8.
"""
_ESCAPE = re.compile(r"\\.")
_CODES: Final = {r"\t": r"\x09", r"\n": r"\x0a", r"\r": r"\x0d"}

_NO_NAME: Final = (
    "other programs skip or refuse a name unless it has only letters, digits and _, and begins"
    " with no digit."
)
_STRIP_PREFIX: Final = "If the keys have a prefix, run `export PREFIX --strip-prefix`."
_OTHER_NAMES: Final = "Export nested keys with a longer prefix, or use --format json."
_ESCAPED_BYTES: Final = (
    "the value has a carriage return or binary data, which other programs may not read from a .env"
    " file. `import` reads it."
)
_ESCAPED_CHARACTERS: Final = (
    "the value needs backslashes before special characters, which Node, python-dotenv and"
    " Compose may keep. Shells, systemd and `import` read it."
)
_DOUBLE_BACKSLASH: Final = "python-dotenv reads \\\\ in the value as one backslash."
_VARIABLE: Final = "python-dotenv replaces ${...} in the value, unless you give interpolate=False."
_AFTER_BACKSLASH: Final = '# The value above ends in "\\".\n'
"""The comment line that is written after a value that ends in a backslash. Node's dotenv takes the
end of `"a\\\\"` for an escaped quote, and would read the next keys as a part of this value. The
quote in the middle of this comment prevents that.
"""


def line_of(key: bytes, value: bytes, warnings: FileWarnings, *, is_stripped: bool) -> str:
    """Format a key and value as a `NAME=VALUE` entry that ends with a newline. A value with line
    breaks takes several lines. `is_stripped` means that `--strip-prefix` was given.
    """
    name = text_of(key)
    if not VARIABLE_NAME.fullmatch(name):
        advice = _OTHER_NAMES if is_stripped else _STRIP_PREFIX
        warnings.add(f"{_NO_NAME} {advice}", name)

    written, problem = _written(text_of(value))
    if problem is not None:
        warnings.add(problem, name)

    comment = _AFTER_BACKSLASH if value.endswith(b"\\") else ""
    return f"{_written_name(name)}={written}\n{comment}"


def _written_name(name: str) -> str:
    """Return a variable name with the quotes and escapes that it needs in a `.env` file."""
    # A name stays on one line, because no other program knows quotes around it.
    return _written(name)[0] if name.isprintable() else _escaped(name)


def _written(text: str) -> tuple[str, str | None]:
    """Return the text as it is written in a `.env` file, and a warning if some programs misread
    that form, or else None.
    """
    if _PLAIN.fullmatch(text):
        return text, None
    if _NOT_TEXT.search(text):
        return _escaped(text), _ESCAPED_BYTES

    # For python-dotenv and Compose, \' does not end the value: they would read on in the next keys.
    if "'" not in text and not text.endswith("\\"):
        if "\\\\" in text:
            problem = _DOUBLE_BACKSLASH
        elif "${" in text:
            problem = _VARIABLE
        else:
            problem = None
        return f"'{text}'", problem

    inner, escapes = _SPECIAL.subn(r"\\\g<0>", text)
    problem = _ESCAPED_CHARACTERS if escapes else None
    return f'"{inner}"', problem


def _escaped(text: str) -> str:
    """Return the text in double quotes, with the escape sequences of `--escapes`."""
    inner = visible(_SPECIAL.sub(r"\\\g<0>", text))
    if looks_like_path(inner):  # `import` refuses "C:\repo"
        inner = _ESCAPE.sub(lambda match: _CODES.get(match[0], match[0]), inner)
    return f'"{inner}"'
