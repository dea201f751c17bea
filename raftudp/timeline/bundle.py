"""Joins a template, styles and scripts to one HTML page that loads no other file."""

import base64
import hashlib
from collections.abc import Sequence
from importlib import resources
from typing import Final, NamedTuple

SHARED: Final = (
    *("theme.css", "chart.css", "elements.js", "clock.js"),
    *("messages.js", "chart.js", "story.js"),
)
"""The style sheets and scripts in raftudp/timeline/web/ that `bundle` embeds in every page."""


class Bundle(NamedTuple):
    """A self-contained HTML page, with its Content-Security-Policy."""

    html: str
    policy: str
    """The page's Content-Security-Policy, which permits only its own script."""


def bundle(package: str, names: Sequence[str], **markup: str) -> Bundle:
    """Build a self-contained page from the template `web/page.html` of `package`. The page embeds
    the styles and scripts in `SHARED`, and the package's own files `names`.

    `@@NAME@@` in the template becomes `markup[NAME]`, which the caller must have escaped.
    """
    files = [(__package__, name) for name in SHARED]
    files += [(package, name) for name in names]
    style = _concatenated(files, ".css")
    script = _concatenated(files, ".js")

    digest = hashlib.sha256(script.encode()).digest()
    script_hash = base64.b64encode(digest).decode()
    policy = f"default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{script_hash}'"

    parts = {"POLICY": policy, "STYLE": style, "SCRIPT": script, **markup}
    pieces = _read(package, "page.html").split("@@")
    placeholders = pieces[1::2]
    pieces[1::2] = [parts[name] for name in placeholders]
    return Bundle("".join(pieces), policy)


def _concatenated(files: Sequence[tuple[str, str]], suffix: str) -> str:
    """Join the texts of the `files` that have this suffix. Each is a package and a name."""
    texts = [_read(package, name) for package, name in files if name.endswith(suffix)]
    return "\n".join(texts)


def _read(package: str, name: str) -> str:
    return (resources.files(package) / "web" / name).read_text("utf-8")
