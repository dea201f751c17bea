"""Reads `.env` files in the dialects of shells, systemd, Compose, python-dotenv and Node.

If the dialects disagree and the file does not show which is meant, there is a warning or an error.
The usual dotenv libraries can't be used, because they support no binary values and expand
variables. This reader takes `\\xHH` in double quotes as a byte, and leaves `$NAME` unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from raftudp_shell.parsing.texts import bytes_of, unescaped
from raftudp_shell.running.key_files.file_warnings import FileWarnings, shown_name
from raftudp_shell.running.key_files.other_formats import other_format
from raftudp_shell.running.key_files.text_window import TextWindow

_SINGLE: Final = r"'[^']*'"
_DOUBLE: Final = r'"[^"\\]*(?:\\.[^"\\]*)*"'
_EXPORT: Final = r"(?:(?:export|declare[ \t]+-x)[ \t]+)?"
_LINE_END: Final = r"[ \t]*(?:#[^\n]*)?(?=\n|\Z)"

_NEXT_ENTRY = re.compile(r"^\ufeff*(?!\ufeff)[^\S\n]*(?=[^\s#;])", re.MULTILINE)
"""Finds the next line that is neither empty nor a comment. Files that were joined with `cat` can
each begin with a byte-order mark. systemd has comments that begin with `;`.
"""
_NAME = re.compile(rf"""{_EXPORT}({_SINGLE}|{_DOUBLE}|[^\s='"#]+)[ \t]*=""", re.DOTALL)
_NAME_ALONE = re.compile(rf"{_EXPORT}([A-Za-z_][A-Za-z0-9_]*){_LINE_END}")
_BEGINS_WITH_QUOTE = re.compile(r"""[ \t]*(['"])""")
_REST_OF_LINE = re.compile(r"[^\n]*")
_COMMENT = re.compile(r"[ \t]#.*")


def _whole_value(pattern: str) -> re.Pattern[str]:
    return re.compile(rf"[ \t]*({pattern}){_LINE_END}", re.DOTALL)


_SIMPLE_VALUE = re.compile(r"""[^\n'"`\\#$]*(?=\n)""")
"""Matches the rest of a line if it has no quote, backtick, backslash, `#` or `$`, and so is a value
that needs no unquoting.
"""
_IN_SINGLE_QUOTES = _whole_value(_SINGLE)
_IN_DOUBLE_QUOTES = _whole_value(_DOUBLE)
_IN_BACKTICKS = _whole_value(r"`[^`]*`")
_WITH_ESCAPED_QUOTE = _whole_value(r"'[^'\\]*(?:\\.[^'\\]*)*'")
"""Matches a single-quoted value in which a backslash escapes an apostrophe, as in `'it\\'s'`.
python-dotenv and Compose use this form.
"""
_WITH_JOINED_QUOTE = _whole_value(rf"""{_SINGLE}(?:(?:\\'|"'")+{_SINGLE})*(?:\\'|"'")*""")
"""Matches a single-quoted value that contains apostrophes in shell style: the quote is closed
before the apostrophe and reopened after it, as in `'it'\\''s'` or `'it'"'"'s'`.
"""
_JOINED_PART = re.compile(r"""'([^']*)'|\\'|"'\"""")
_ESCAPE = re.compile(
    r"""\\(["\\$`])|(\\\n)|\\(?:[nrt']|x[\da-fA-F]{2}|u[\da-fA-F]{4}|U[\da-fA-F]{8})"""
)
_BACKSLASH_AND_NEXT = re.compile(r"\\(.)", re.DOTALL)
_WINDOWS_PATH = re.compile(r"(?:[A-Za-z]:|\.\.?|%\w+%|\\\\[\w.-]+)\\(?!\\)")
_DRIVE = re.compile(r"\b[A-Za-z]:\\")
_VARIABLE = re.compile(r"\$(?:[{(]|[A-Z_]{2})")
_FOREIGN_ESCAPE = re.compile(r"""\\(?:[ !"#$&',:;<=>`]|u[\da-fA-F]{4})""")
"""Matches an escape of a `.properties` file or of a shell. Those that are usual in a regular
expression or a name, such as `\\.` and `\\N`, are left out.
"""

_NO_ENTRY: Final = "NAME=VALUE is expected. A value with several lines needs quotes"
_NO_VALUE: Final = "left out, because the line has no = and no value."
_BACKTICKS: Final = "the backticks are read as quotes, as Node does. No command is run."
_LAST_BACKSLASH: Final = (
    "the backslash at the end of the line is kept, and the next line is another key. To continue"
    " the value there, indent that line."
)
_PATH_WITH_ESCAPES: Final = (
    "in double quotes, \\t is read as a tab and \\n as a line end. If the value is a path or a"
    " pattern, put it in single quotes."
)
_NOT_REPLACED: Final = "the value is stored as it is written: $NAME and $(...) are not replaced."
_KEPT_BACKSLASHES: Final = (
    "the backslashes are stored too. If they are escapes of a shell or of a .properties file, write"
    " the value without them."
)
_BASH_QUOTES: Final = "$'...' of bash is stored as it is written. Use double quotes in its place."


def read_env(
    window: TextWindow,
    add: Callable[[bytes, bytes], None],
    was_added: Callable[[bytes], bool],
    warnings: FileWarnings,
) -> None:
    """Parse a `.env` file, and call `add` with each key and value. Raises ValueError, with the line
    number, for an invalid entry.
    """
    has_keys = False
    alone: dict[str, int] = {}
    """Maps each name that has appeared only without `=` and a value to its first line number."""

    while _has_entry(window):
        text = window.text
        start = window.position
        if bare := _NAME_ALONE.match(text, start):
            if not was_added(bytes_of(bare[1])):  # shell scripts have `export A` after `A=1`
                alone.setdefault(bare[1], window.line())
            _end_entry(window, bare.end())
            continue

        found = _NAME.match(text, start)
        if found is None:
            # The error does not quote the line, which may be a part of a secret.
            reason = other_format(_rest_of_line(text, start)) or _NO_ENTRY
            raise ValueError(f"line {window.line()}: {reason}")

        name = found[1]
        try:
            name = _name_of(name)
            value, end, problems = _value_at(text, found.end())
            add(bytes_of(name), bytes_of(value))
        except ValueError as error:
            raise ValueError(f"line {window.line()}, key {shown_name(name)}: {error}") from None

        _end_entry(window, end)
        has_keys = True
        alone.pop(name, None)
        for problem in problems:
            warnings.add(problem, name)

    if alone and not has_keys:  # a list of words is no .env file
        raise ValueError(f"line {min(alone.values())}: {_NO_ENTRY}")
    for name in alone:
        warnings.add(_NO_VALUE, name)


def _has_entry(window: TextWindow) -> bool:
    """Advance to the next line that is neither empty nor a comment. Returns False at the end."""
    while not (entry := _NEXT_ENTRY.search(window.text, window.position)):
        if window.has_end:
            return False
        window.position = max(window.position, window.text.rfind("\n") + 1)
        if window.is_filled:
            raise window.too_long()
        window.fill()
    window.position = entry.end()
    window.fill()
    return True


def _end_entry(window: TextWindow, end: int) -> None:
    if end == len(window.text) and not window.has_end:
        raise window.too_long()
    window.position = end


def _rest_of_line(text: str, start: int) -> str:
    match = _REST_OF_LINE.match(text, start)
    return match[0] if match else ""


def _name_of(word: str) -> str:
    if word.startswith('"'):
        return _in_double_quotes(word[1:-1])
    return word[1:-1] if word.startswith("'") else word


def _value_at(text: str, start: int) -> tuple[str, int, list[str]]:
    """Parse the value at index `start`. Returns the value, the index of its end, and warnings."""
    if value := _SIMPLE_VALUE.match(text, start):
        return value[0].strip(" \t"), value.end(), []
    # The exact text comes first, so that 'C:\temp\' ends at its second quote, as in a shell.
    if value := _IN_SINGLE_QUOTES.match(text, start):
        return value[1][1:-1], value.end(), []
    if value := _IN_DOUBLE_QUOTES.match(text, start):
        inner = value[1][1:-1]
        return _in_double_quotes(inner), value.end(), _double_quotes_problems(inner)
    if value := _WITH_ESCAPED_QUOTE.match(text, start):
        return re.sub(r"\\([\\'])", r"\1", value[1][1:-1]), value.end(), []
    if value := _WITH_JOINED_QUOTE.match(text, start):
        joined = _JOINED_PART.sub(lambda part: "'" if part[1] is None else part[1], value[1])
        return joined, value.end(), []
    if value := _IN_BACKTICKS.match(text, start):
        return value[1][1:-1], value.end(), [_BACKTICKS]
    if quote := _BEGINS_WITH_QUOTE.match(text, start):
        advice = ". Put a path that ends in a backslash in single quotes"
        is_path = _rest_of_line(text, start).rstrip().endswith('\\"')
        raise ValueError(
            f"the quote {quote[1]} is not closed, or text follows it{advice if is_path else ''}"
        )
    return _plain_value_at(text, start)


def _plain_value_at(text: str, start: int) -> tuple[str, int, list[str]]:
    """Parse an unquoted value. Returns the value, the index of its end, and warnings.

    Shells and systemd continue a value after a backslash at the end of the line. python-dotenv and
    Node don't, so `DIR=C:\\temp\\` is usual in their files.
    """
    parts: list[str] = []
    problems: list[str] = []
    while True:
        line = _rest_of_line(text, start)
        end = start + len(line)
        part = _COMMENT.sub("", line)
        following = _rest_of_line(text, end + 1) if line.endswith("\\") and part == line else ""
        if not following.strip() or following.lstrip().startswith("#"):
            break

        is_indented = following[0] in " \t"
        if _NAME.match(following) and not is_indented and not line.endswith((" \\", "\t\\")):
            problems.append(_LAST_BACKSLASH)
            break
        parts.append(line[:-1])
        start = end + 1

    value = "".join([*parts, part]).strip(" \t")
    if value.startswith("$'") and value.endswith("'"):
        return value, end, [_BASH_QUOTES]

    if _has_foreign_escape(value):
        problems.append(_KEPT_BACKSLASHES)
    if _VARIABLE.search(value):
        problems.append(_NOT_REPLACED)
    return value, end, problems


def _has_foreign_escape(value: str) -> bool:
    """Whether an unquoted value has an escape of another format, and is no path of Windows."""
    if _WINDOWS_PATH.match(value) or _DRIVE.search(value):
        return False

    without_pairs = value.replace("\\\\", "")
    return _FOREIGN_ESCAPE.search(without_pairs) is not None


def _in_double_quotes(inner: str) -> str:
    """Read a value in double quotes. A backslash at the end of a line joins the lines. Unknown
    sequences, such as `\\d`, stay.
    """
    return _ESCAPE.sub(lambda match: match[1] or ("" if match[2] else unescaped(match[0])), inner)


def _double_quotes_problems(inner: str) -> list[str]:
    """Return a warning if a double-quoted value looks like a path or pattern whose backslashes are
    read as escapes, or has a variable that is not replaced.
    """
    escaped = set(_BACKSLASH_AND_NEXT.findall(inner))
    has_unknown = bool(escaped - set("nrtxuU\"'\\$`\n"))
    if escaped & set("nrt") and (has_unknown or _WINDOWS_PATH.match(inner)):
        return [_PATH_WITH_ESCAPES]
    return [_NOT_REPLACED] if _VARIABLE.search(_BACKSLASH_AND_NEXT.sub("", inner)) else []
