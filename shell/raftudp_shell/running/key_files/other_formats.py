"""Recognises formats that `import` does not read, so that its error can name them."""

import re
from typing import Final

_LINE_CHARACTERS_READ: Final = 1_000
_TO_JSON: Final = 'Convert it to JSON, such as {"NAME": "VALUE"}'
_FORMATS: Final = (
    (
        r"\[\[?(?!(?:true|false|null)\])[A-Za-z_][\w .:/\"-]*\]\]?\s*(?:[#;].*)?$",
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


def other_format(line: str) -> str | None:
    """Return an error message that names the unsupported format that `line` suggests, such as YAML.
    Returns None if no format is recognised.
    """
    start = line[:_LINE_CHARACTERS_READ]
    return next((advice for pattern, advice in _FORMATS if re.match(pattern, start)), None)


def is_section(line: str) -> bool:
    """Whether this is `[section]` of an INI or TOML file, which begins like a list in JSON."""
    return re.match(_FORMATS[0][0], line[:_LINE_CHARACTERS_READ]) is not None
