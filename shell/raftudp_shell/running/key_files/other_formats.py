"""Recognises formats that `import` does not read, so that its error can name them."""

import re
from typing import Final

_LINE_CHARACTERS_READ: Final = 1_000
_TO_JSON: Final = 'Convert it to JSON, such as {"NAME": "VALUE"}'
_SECTION: Final = r"\[\[?(?!(?:true|false|null)\])[A-Za-z_][\w .:/\"-]*\]\]?\s*(?:[#;].*)?$"
_FORMATS: Final = (
    (
        _SECTION,
        (
            "this looks like INI or TOML, which is not read. Remove the [section] lines, and write"
            " NAME=VALUE on each line"
        ),
    ),
    (r"[{\[]|//|/\*", "this looks like JSON with comments. Remove the comments"),
    (r"```", "this is a code fence of Markdown. Remove the lines with ```"),
    (r"<[?!A-Za-z]", f"this looks like XML or HTML, which is not read. {_TO_JSON}"),
    (
        r"""---\s*$|- |(?:[\w./-]+|"[^"]*"|'[^']*'):(?:\s|$)""",
        f"this looks like YAML, which is not read. {_TO_JSON}, for example with `yq -o json`",
    ),
    (
        r"""(?:[\w./-]+|"[^"]*")[,;\t]""",
        f"this looks like CSV, which is not read. {_TO_JSON}, or to NAME=VALUE on each line",
    ),
)
"""Pairs of a regular expression and an error message, for formats that `import` does not read. The
first expression that matches the unreadable line chooses the message.
"""
_BINARY_FORMATS: Final = (
    (rb"\x1f\x8b", "it is compressed; unpack it first with `gunzip`"),
    (rb"BZh\d1AY&SY", "it is compressed; unpack it first with `bunzip2`"),
    (rb"\xfd7zXZ\0", "it is compressed; unpack it first with `unxz`"),
    (rb"\x28\xb5\x2f\xfd", "it is compressed; unpack it first with `unzstd`"),
    (rb"PK\x03\x04", "it is a ZIP archive or a spreadsheet; unpack it, or convert it to JSON"),
    (rb"(?:REDIS|VALKEY)\d+[\xf0-\xff]", f"it is a dump of Redis, which is not read. {_TO_JSON}"),
    (rb"\0{8}.{8}\xed\xda\x0c\xed", "it is a snapshot of etcd; load it with `raftudp restore`"),
)
"""Pairs of the first bytes of a binary format and an error message."""


def binary_format(start: bytes) -> str | None:
    """Return an error message that names the binary format of a file that begins with `start`.
    Returns None if no format is recognised.
    """
    for pattern, advice in _BINARY_FORMATS:
        if re.match(pattern, start, re.DOTALL):
            return advice
    return None


def looks_binary(start: bytes) -> bool:
    """Whether a file that begins with `start` has more NUL bytes in a row than text has, even in
    UTF-32.
    """
    return bytes(4) in start


def other_format(line: str) -> str | None:
    """Return an error message that names the unsupported format that `line` suggests, such as YAML.
    Returns None if no format is recognised.
    """
    start = line[:_LINE_CHARACTERS_READ]
    for pattern, advice in _FORMATS:
        if re.match(pattern, start):
            return advice
    return None


def is_section(line: str) -> bool:
    """Whether this is `[section]` of an INI or TOML file, which begins like a list in JSON."""
    return re.match(_SECTION, line[:_LINE_CHARACTERS_READ]) is not None
