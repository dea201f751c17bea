"""The links and the prose of a Markdown page."""

import re

LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")
"""A link on a page."""


def without_code(text: str) -> str:
    """The page without its code blocks, in which `#` starts a comment."""
    return re.sub(r"^ *```.*?^ *```$", "", text, flags=re.MULTILINE | re.DOTALL)
